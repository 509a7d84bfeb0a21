import { isUtf8 } from 'node:buffer';

import { parse } from 'csv-parse/sync';

import { isNumber, isQuantity } from '#contract/csv.ts';
import { isRecord } from '#contract/json-value.ts';
import { parseSpelled, spelledText } from '#contract/spelled-json.ts';

import { labelledFields, labelledNumbers, textRecords, VALUE_FIELD, withFields } from './text-records.ts';

/** Reads the text of a result as records. Values keep the text that the program wrote, so no number is rounded. */

export type ResultRecord = ReadonlyMap<string, string>;

/** The only field of a record that stands for a damaged one. It has the reason. */
export const DAMAGE_FIELD = '\0';

/** A spreadsheet's cell holds no more. */
const MAX_VALUE_LENGTH = 32_767;

export const MAX_FIELDS = 1_000;
const MAX_SHARED_CELLS = 1_000_000;
const MAX_NAME_LENGTH = 500;
/** A result with more lines of invalid JSON is not read as JSON, because each failed parse is slow. */
const MAX_DAMAGED_LINES = 10_000;

/** The columns of a printed table. `header` is null if it has none. */
export interface Shape {
  readonly delimiter: string;
  readonly width: number;
  readonly header: readonly string[] | null;
}

export interface Reading {
  /** Takes the shape of each printed table, or null for a single line that could be a row. */
  readonly onShape?: (shape: Shape | null) => void;
  /** The shape on which the tables of all shards agree. */
  readonly shape?: Shape | undefined;
  /** Takes a description of what the records lack. */
  readonly onLoss: (loss: string) => void;
  /** Whether a text with this header may be read as a table, although no file name says that it is one. */
  readonly acceptsHeader: (names: readonly string[]) => boolean;
  /** The columns for the labels of a text's numbers. Null if they name none. */
  readonly columnsOfLabels: (labels: readonly string[]) => readonly string[] | null;
}

const damaged = (reason: string): ResultRecord => new Map([[DAMAGE_FIELD, reason]]);

/** The result has no place in a table. The message says why. */
export class UnreadResult extends Error {}

/** Undefined if the text is not JSON. Python's `json` writes NaN and Infinity without quotes. */
function parseJson(text: string): unknown {
  try {
    const strict = text.replaceAll(/"[^"\\]*(?:\\.[^"\\]*)*"?|(NaN|-?Infinity)/gs, (token, word?: string) => (word ? `"${word}"` : token));
    return parseSpelled(strict);
  } catch {
    return undefined;
  }
}

/** Nested objects become names with dots. An array stays JSON. */
function flatten(object: object, prefix = '', record = new Map<string, string>()): ResultRecord {
  for (const [key, value] of Object.entries(object) as [string, unknown][]) {
    if (prefix.length + key.length > MAX_NAME_LENGTH) throw new UnreadResult(`a field's name has more than ${MAX_NAME_LENGTH} characters`);
    if (isRecord(value)) flatten(value, `${prefix}${key}.`, record);
    else if (record.has(prefix + key)) throw new UnreadResult(`two fields of a record have the name ${prefix}${key}`);
    else record.set(prefix + key, value === null ? '' : spelledText(value));
  }
  return record;
}

function objectsOf(value: unknown): object[] | null {
  if (isRecord(value)) return [value];
  return Array.isArray(value) && value.every(isRecord) ? value : null;
}

/** For each line that opens brackets, the later line that closes them. */
function closingLines(lines: readonly string[]): Map<number, number> {
  const ends = new Map<number, number>();
  const open: number[] = [];
  for (const [n, line] of lines.entries()) {
    for (const token of line.match(/"[^"\\]*(?:\\.[^"\\]*)*"?|[{}[\]]/g) ?? []) {
      if (token === '{' || token === '[') open.push(n);
      else if (token === '}' || token === ']') ends.set(open.pop() ?? n, n);
    }
  }
  return ends;
}

/** Whether a line among JSON records is a damaged record or other data, as opposed to a message. A result often follows the last record. */
function isData(line: string, isAfterRecords: boolean): boolean {
  if (isAfterRecords && /[\d,;\t:=]/.test(line)) return true;
  return (
    /^\s*\{|\{\s*"|"\s*:.*[,}]\s*$/.test(line.slice(0, MAX_NAME_LENGTH)) ||
    line.split(/[,;\t]|^\s*\[|\]$/).some((cell) => isNumber(cell.trim().slice(0, 50)))
  );
}

/** Whether a JSON object starts the line, or directly follows other output such as a progress bar. A message may quote one. */
function startsRecord(line: string, next = ''): boolean {
  const start = line.trim() === '{' ? `{${next.trim()}` : line.trim();
  return /^\{\s*"|[^\s=:([]\{"[^"]*":/.test(start.slice(0, MAX_NAME_LENGTH));
}

/** Objects and arrays of objects that fill whole lines. `isNamed`: the file has a JSON extension, so every other line is damaged. */
function jsonRecords(text: string, isNamed: boolean, report: Reading['onLoss']): ResultRecord[] | null {
  const whole = parseJson(text);
  if (whole !== undefined) return objectsOf(whole)?.map((object) => flatten(object)) ?? null;
  const lines = text.trimEnd().split('\n');
  const ends = closingLines(lines);
  const records: ResultRecord[] = [];
  const others: { readonly number: number; readonly line: string }[] = [];
  let lastRecord = 0;
  for (let n = 0, tried = -1, failures = 0, damagedUntil = -1; n < lines.length; n++) {
    const line = lines[n] ?? '';
    const isStart = /^\s*(\{|\[\s*([{\]]|$))/.test(line);
    // Inside a damaged value only single lines are tried, so that no text is parsed more than twice.
    const end = isStart && n > tried ? (tried = ends.get(n) ?? n) : n;
    const objects = isStart ? objectsOf(parseJson(lines.slice(n, end + 1).join('\n'))) : null;
    if (objects !== null) lastRecord = n = end;
    else if (isStart && ++failures > MAX_DAMAGED_LINES) return null;
    else if (n <= damagedUntil) continue;
    else if (isNamed ? line.trim() !== '' : startsRecord(line, lines[n + 1])) {
      records.push(damaged(`line ${n + 1} is not a JSON record`));
      damagedUntil = isStart ? (ends.get(n) ?? n) : n;
    } else if (line.trim() !== '') others.push({ number: n + 1, line });
    for (const object of objects ?? []) records.push(flatten(object));
  }
  const endsInText = others.at(-1)?.number === lines.length;
  const startsAsJson = /^\s*[{[]/.test(text) || /^\{"/m.test(text);
  const isDamaged = (record: ResultRecord): boolean => record.has(DAMAGE_FIELD);
  if (endsInText && !isNamed && records.every((record) => record.size === 0 || (isDamaged(record) && !startsAsJson))) return null;
  // The numbers that follow a single record, such as its settings, belong to it.
  const [only] = records.length === 1 ? records.filter((record) => !isDamaged(record)) : [];
  const after = only === undefined ? [] : others.filter(({ number }) => number > lastRecord);
  const fields = labelledFields(after.map(({ line }) => line));
  const result = after.slice(-1).find(({ line }) => isQuantity(line.trim()));
  if (result !== undefined) fields.set(fields.has(VALUE_FIELD) ? `${VALUE_FIELD}_2` : VALUE_FIELD, result.line.trim());
  const joined = new Set(after.filter((other) => other === result || labelledNumbers(other.line) !== null));
  const isMostlyText = endsInText && 2 * others.reduce((sum, { line }) => sum + line.length, 0) > text.length;
  const [first, ...more] = others
    .filter((other) => !joined.has(other))
    .filter(({ line, number }) => isMostlyText || isData(line, number > lastRecord));
  if (first !== undefined)
    report(
      `line ${first.number}${more.length === 0 ? ' is not a JSON record, and is' : ` and ${more.length} more are not JSON records, and are`} left out`,
    );
  return only === undefined ? records : [withFields(only, fields)];
}

/** Commas come last, as they also occur in numbers and text. */
const DELIMITERS = ['\t', ';', ','];

function rowsOf(text: string, delimiter: string, mayBeRagged: boolean): string[][] {
  try {
    return parse(text, { delimiter, skip_empty_lines: true, relax_quotes: true, relax_column_count: mayBeRagged, record_delimiter: '\n' });
  } catch {
    return [];
  }
}

/** Numbers name columns only if they form a series, such as years, and their row differs in kind from the others. A doubtful row is data. */
function isHeader(first: readonly string[], others: readonly (readonly string[])[]): boolean {
  const numbers = first.filter(isQuantity);
  if (numbers.length === 0) return true;
  if (others.length === 0 || numbers.length === first.length) return false;
  const isWholeColumn = (n: number, test: (cell: string) => boolean): boolean => others.every((row) => test(row[n] ?? ''));
  const isYear = (cell: string): boolean => /^(19|20)\d\d$/.test(cell);
  const step = Number(numbers[1]) - Number(numbers[0]);
  const isSeries = [1, 5, 10].includes(Math.abs(step)) && numbers.every((cell, n) => Number(cell) === Number(numbers[0]) + n * step);
  // pandas numbers unnamed columns from 0, after an empty cell for the index.
  if ((isSeries || first.length === 2) && first[0] === '' && first[1] === '0') return true;
  if (isSeries && numbers.every(isYear) && (Math.abs(step) === 1 || numbers.length > 2))
    return first.some((cell, n) => isYear(cell) && !isWholeColumn(n, isYear));
  return isSeries && /^(?!(n\/?a|nan|inf|null|none)$)\p{L}/iu.test(first[0] ?? '') && isWholeColumn(0, isNumber);
}

/** Whether the cells of a line are a sentence that its commas have split, such as `Loading data, please wait`. */
function isSentence(cells: readonly string[]): boolean {
  return cells.slice(1).every((cell) => /^ +\S/.test(cell)) && !cells.some((cell) => isQuantity(cell.trim()));
}

/** A sentence with as many cells as the header is a row, such as `Bo, n/a`, unless it starts like this. */
const STATUS_WORD = /^(all )?(done|finished|completed?|warning|note)\b/i;

/** Names as a program writes them, such as `n,loss`. */
const PLAIN_HEADER = /^\p{L}[\p{L}\p{N}_.()%/-]*([,;\t]\p{L}[\p{L}\p{N}_.()%/-]*)+$/u;

/** If the text has a table, that table without the messages before it, and the labelled numbers around it. */
function printedTable(text: string): { table: string; fields: ReadonlyMap<string, string> } {
  const all = text.split('\n');
  const hasLabel = (line: string): boolean => /[:=]/.test(line) && labelledNumbers(line) !== null;
  const cellsOf = (line: string): string[] => line.split(/[,;\t]/);
  const at = all.findIndex((line) => !hasLabel(line) && !isSentence(cellsOf(line)));
  const header = all[at] ?? '';
  // `lr=1,25` is a row if the header has two cells.
  const isRow = (line: string, n: number): boolean => n > at && !/[:=,;] /.test(line) && cellsOf(line).length === cellsOf(header).length;
  const beside = all.filter((line, n) => n !== at && !isRow(line, n));
  const rows = all.filter((line, n) => n > at && (!hasLabel(line) || isRow(line, n)));
  // A line with a label could be a part of a quoted cell.
  const hasOpenQuote = beside.some(hasLabel) && all.some((line) => line.split('"').length % 2 === 0);
  const { length } = cellsOf(header);
  const hasRow = (test: (cell: string) => boolean): boolean => rows.map(cellsOf).some((row) => row.length === length && row.some(test));
  const startsTable = all.slice(0, at).every(hasLabel) ? hasRow(Boolean) : !cellsOf(header).some(isQuantity) && hasRow(isQuantity);
  if (length < 2 || !startsTable || hasOpenQuote) return { table: text, fields: new Map() };
  const mayRepeat = !cellsOf(header).some(isQuantity) && hasRow(isQuantity);
  const fields = labelledFields(beside);
  // A last number that a message separates from the rows is no cut row.
  const [message = '', last = ''] = rows.filter((row) => row.trim() !== '').slice(-2);
  if (isQuantity(last.trim()) && isSentence(cellsOf(message)) && cellsOf(last).length === 1)
    fields.set(fields.has(VALUE_FIELD) ? `${VALUE_FIELD}_2` : VALUE_FIELD, rows.splice(rows.lastIndexOf(last), 1).join().trim());
  return { table: [header, ...rows.filter((row) => !mayRepeat || row !== header)].join('\n'), fields };
}

/** Whether rows that no file name declares as a table look like one, as opposed to messages. */
function looksLikeTable(first: readonly string[], others: readonly (readonly string[])[], isPlain: boolean): boolean {
  if (first.length === 1)
    return (
      /^(?!(start|begin|ready|done|ok|hello)$)([a-z_][a-z\d_]*(?<!ing|[^e]ed)|elapsed)$/.test(first[0] ?? '') &&
      others.every(([cell = '']) => isNumber(cell))
    );
  if (first.some((cell) => /=|: |:[\d.]+$/.test(cell.replace(/\([^()]*\)$/, '')))) return false;
  // Printed tuples and lists.
  if (/^[([]/.test(first[0] ?? '') && /^[^([]*[)\]]$/.test(first.at(-1) ?? '')) return false;
  // A status line that has a number with a comma, before another such number.
  if (/\p{L} -?\d+,\d/u.test(first.join()) && others.every((row) => isQuantity(row.join()))) return false;
  if (isPlain && 2 * others.filter((row) => row.length > 1 || row.some(isQuantity)).length >= others.length) return true;
  const whole = others.filter(({ length }) => length === first.length);
  return whole.length === others.length || (2 * whole.length >= others.length && whole.every((row) => row.some(isQuantity)));
}

/** Whether another header follows an empty line. */
function hasSecondTable(text: string, delimiter: string): boolean {
  const [first, ...others] = text
    .trim()
    .split(/\n{2,}/)
    .map((block) => block.split('\n', 1).join().split(delimiter));
  return others.some((cells) => cells.length > 1 && !isSentence(cells) && !cells.some(isQuantity) && cells.join() !== first?.join());
}

/** A single line is a row, or a header, only of the table that other shards print. */
function lineRecords(line: string, { shape, onShape }: Reading): ResultRecord[] | null {
  if (!/[,;\t]/.test(line) || isSentence(line.split(/[,;\t]/)) || labelledNumbers(line) !== null) return null;
  onShape?.(null);
  const cells = (shape && rowsOf(line, shape.delimiter, false)[0]?.map((cell) => cell.trim())) ?? [];
  if (cells.length !== shape?.width) return null;
  if (cells.join() === shape.header?.join()) return [];
  return [new Map(columnNames(shape.header, cells.length).map((name, n) => [name, cells[n] ?? '']))];
}

function columnNames(header: readonly string[] | null | undefined, width: number): string[] {
  const names = new Set<string>();
  for (let n = 0; n < width; n++) {
    let name = header?.[n] || (width === 1 ? VALUE_FIELD : `${VALUE_FIELD}_${n + 1}`);
    while (names.has(name)) name += `_${n + 1}`;
    names.add(name);
  }
  return [...names];
}

/** `reading` is null if the file's name says that it is a table. */
function csvRecords(whole: string, reading: Reading | null): ResultRecord[] | null {
  const isNamed = reading === null;
  const { table: text, fields } = isNamed ? { table: whole, fields: new Map<string, string>() } : printedTable(whole);
  if (!isNamed && !text.includes('\n')) return lineRecords(text, reading);
  let rows: string[][] = [];
  let used = ',';
  for (const mayBeRagged of isNamed ? [false] : [false, true]) {
    for (const delimiter of DELIMITERS) {
      if ((rows[0]?.length ?? 0) > 1 || (delimiter !== ',' && !text.includes(delimiter))) continue;
      const read = rowsOf(text, delimiter, mayBeRagged);
      if ((read[0]?.length ?? 0) <= Number(mayBeRagged)) continue;
      rows = read;
      used = delimiter;
    }
  }
  const sentences = rows.map((row) => !isNamed && row.length > 1 && isSentence(row));
  rows = rows.map((row) => row.map((cell) => cell.trim()));
  const [first, ...others] = rows;
  if (first === undefined || (!isNamed && !looksLikeTable(first, others, PLAIN_HEADER.test(text.slice(0, text.indexOf('\n'))))))
    return null;
  // A header with spaces after its delimiters has rows with them too.
  if (sentences[0] && /^\p{Lu}.*,\p{Ll}/u.test(first.join()) && !/\n.*[,;] /.test(text)) return null;
  // In a line such as `accuracy: 91,5%`, a comma separates no cells.
  if (!isNamed && !isHeader(first, others) && text.split('\n').some((line) => line.includes(',') && labelledNumbers(line) !== null))
    return null;
  const hasNumbers = others.some((row) => row.some(isQuantity));
  if (first.length + fields.size > MAX_FIELDS) throw new UnreadResult(`a table has at most ${MAX_FIELDS} fields of results`);
  if (rows.length * fields.size > MAX_SHARED_CELLS) throw new UnreadResult('the labelled numbers and the rows give too many cells');
  const hasHeader = isHeader(first, others);
  if (!isNamed && ((hasNumbers && hasSecondTable(text, used)) || (hasHeader && !reading.acceptsHeader(first)))) return null;
  if (first.length > 1) reading?.onShape?.({ delimiter: used, width: first.length, header: hasHeader ? first : null });
  const names = new Set(
    columnNames(hasHeader ? first : reading?.shape?.width === first.length ? reading.shape.header : null, first.length),
  );
  return (hasHeader ? others : rows).flatMap((row, at) => {
    const isWhole = row.length === names.size;
    const isMessage = isWhole ? STATUS_WORD.test(row[0] ?? '') : /^\p{Ll}/u.test(row[1] ?? '');
    const isProse = isMessage && sentences[at + Number(hasHeader)] === true && !sentences[0] && (hasNumbers || !isWhole);
    if (isProse || (!isWhole && row.length === 1 && !row.some(isQuantity))) return [];
    return isWhole
      ? withFields(new Map(Array.from(names, (name, n) => [name, row[n] ?? ''])), fields)
      : damaged(`row ${at + 1} has ${row.length} of ${names.size} columns`);
  });
}

/** `name` is the path of a declared output, and empty for a standard output. @throws UnreadResult */
export function recordsOf(bytes: Uint8Array, name: string, reading: Reading): ResultRecord[] {
  const { onLoss, columnsOfLabels } = reading;
  const what = name === '' ? 'the result' : name;
  if (bytes.includes(0)) throw new UnreadResult(`${what} is not UTF-8 text`);
  // Not `trim`: a tab at either end may belong to an empty cell.
  const lines = new TextDecoder().decode(bytes).replaceAll('\r\n', '\n');
  const text = lines.trim();
  if (text === '') return [];
  const reportHere = (loss: string): void => onLoss(`${what}: ${loss}`);
  if (!isUtf8(bytes)) reportHere('bytes that are not UTF-8 were replaced');
  const isTable = /\.[ct]sv$/i.test(name);
  const isJson = /^[{[]/.test(text) && /[}\]]$/.test(text) && !isTable;
  const records =
    (isTable ? null : jsonRecords(lines, /\.(nd)?jsonl?$/i.test(name), reportHere)) ??
    (isJson ? null : csvRecords(text.includes('\n') ? lines : text, isTable ? null : reading));
  if (records !== null)
    return records.map((record) => (record.has(DAMAGE_FIELD) ? damaged(`${what}: ${record.get(DAMAGE_FIELD)}`) : record));
  if (isTable) throw new UnreadResult(`the rows of ${what} do not have the same columns`);
  const read = textRecords(text, MAX_VALUE_LENGTH, columnsOfLabels);
  if (read === null) throw new UnreadResult(`${what} is neither JSON nor CSV, and too long for one cell`);
  return read;
}
