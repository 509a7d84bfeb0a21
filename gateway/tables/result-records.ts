import { parse } from 'csv-parse/sync';

import { isNumber } from '#contract/csv.ts';

/** Reads the text of a result as records. Values keep the text that the program wrote, so no number is rounded. */

export type ResultRecord = ReadonlyMap<string, string>;

/** The field of a result that is one value. */
const VALUE = 'result';

/** A spreadsheet's cell holds no more. */
const MAX_VALUE_LENGTH = 32_767;

export const MAX_FIELDS = 1_000;
const MAX_NAME_LENGTH = 500;

/** The result has no place in a table. The message says why. */
export class UnreadResult extends Error {}

/** The parts of JavaScript 2026 that keep the text of a JSON number. */
const Json = JSON as unknown as {
  parse(text: string, reviver: (key: string, value: unknown, context: { source?: string }) => unknown): unknown;
  rawJSON(text: string): object;
  isRawJSON(value: unknown): boolean;
};

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !Json.isRawJSON(value);
}

/** Undefined if the text is not JSON. Python's `json` writes NaN and Infinity without quotes. */
function parseJson(text: string): unknown {
  try {
    const strict = text.replaceAll(/"[^"\\]*(?:\\.[^"\\]*)*"?|(NaN|-?Infinity)/gs, (token, word?: string) => (word ? `"${word}"` : token));
    return Json.parse(strict, (_key, value, { source = '' }) => (typeof value === 'number' ? Json.rawJSON(source) : value));
  } catch {
    return undefined;
  }
}

/** Nested objects become names with dots. An array stays JSON. */
function flatten(object: object, prefix = '', record = new Map<string, string>()): ResultRecord {
  for (const [key, value] of Object.entries(object) as [string, unknown][]) {
    if (prefix.length + key.length > MAX_NAME_LENGTH) throw new UnreadResult(`a field's name has more than ${MAX_NAME_LENGTH} characters`);
    if (isObject(value)) flatten(value, `${prefix}${key}.`, record);
    else record.set(prefix + key, typeof value === 'string' ? value : value === null ? '' : JSON.stringify(value));
  }
  return record;
}

function objectsOf(value: unknown): object[] | null {
  if (isObject(value)) return [value];
  return Array.isArray(value) && value.every(isObject) ? value : null;
}

/** An object, an array of objects, or an object on each line. Messages before them are skipped. */
function jsonRecords(text: string): ResultRecord[] | null {
  if (!/[}\]]$/.test(text)) return null;
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  const trailing: object[] = [];
  for (const line of lines.toReversed()) {
    const value = line.startsWith('{') ? parseJson(line) : undefined;
    if (!isObject(value)) break;
    trailing.push(value);
  }
  const lastStart = lines.findLastIndex((line) => /^[{[]/.test(line));
  const objects =
    objectsOf(parseJson(text)) ??
    (trailing.length > 0 ? trailing.reverse() : lastStart > 0 ? objectsOf(parseJson(lines.slice(lastStart).join('\n'))) : null);
  return objects?.map((object) => flatten(object)) ?? null;
}

/** Commas come last, as they also occur in numbers and text. */
const DELIMITERS = ['\t', ';', ','];

function rowsOf(text: string, delimiter: string): string[][] {
  try {
    const rows = parse(text, { delimiter, skip_empty_lines: true, relax_quotes: true, record_delimiter: '\n' });
    return rows.map((row) => row.map((cell) => cell.trim()));
  } catch {
    return [];
  }
}

/** `isNamed`: the file's name says that it is a table. Other text must look like one: several lines with equal columns, or of numbers. */
function csvRecords(text: string, isNamed: boolean): ResultRecord[] | null {
  if (!isNamed && !text.includes('\n')) return null;
  let rows: string[][] = [];
  for (const delimiter of DELIMITERS) {
    const read = text.includes(delimiter) || delimiter === ',' ? rowsOf(text, delimiter) : [];
    if (read.length > 0 && (rows[0]?.length ?? 0) < 2) rows = read;
  }
  const [first, ...others] = rows;
  if (first === undefined || (!isNamed && first.length === 1 && !others.every(([cell = '']) => isNumber(cell)))) return null;
  if (first.length > MAX_FIELDS) throw new UnreadResult(`a table has at most ${MAX_FIELDS} fields of results`);
  const hasHeader = !first.some(isNumber);
  const names = new Set<string>();
  for (const [n, cell] of first.entries()) {
    let name = hasHeader && cell !== '' ? cell : first.length === 1 ? VALUE : `${VALUE}_${n + 1}`;
    while (names.has(name)) name += `_${n + 1}`;
    names.add(name);
  }
  return (hasHeader ? others : rows).map((row) => new Map(Array.from(names, (name, n) => [name, row[n] ?? ''])));
}

/** `name` is the path of a declared output, and empty for a standard output. @throws UnreadResult */
export function recordsOf(bytes: Uint8Array, name = ''): ResultRecord[] {
  const what = name === '' ? 'the result' : name;
  if (bytes.includes(0)) throw new UnreadResult(`${what} is not UTF-8 text`);
  // Not `trim`: a tab at either end may belong to an empty cell.
  const lines = new TextDecoder().decode(bytes).replaceAll('\r\n', '\n');
  const text = lines.trim();
  if (text === '') return [];
  const isTable = /\.[ct]sv$/i.test(name);
  const isJson = /^[{[]/.test(text) && /[}\]]$/.test(text) && !isTable;
  const records = (isTable ? null : jsonRecords(text)) ?? (isJson ? null : csvRecords(text.includes('\n') ? lines : text, isTable));
  if (records !== null) return records;
  if (isTable) throw new UnreadResult(`the rows of ${what} do not have the same columns`);
  if (text.length > MAX_VALUE_LENGTH) throw new UnreadResult(`${what} is neither JSON nor CSV, and too long for one cell`);
  return [new Map([[VALUE, text]])];
}
