import { quotedCell } from '#contract/csv.ts';
import { FILE_NAMES } from '#contract/jobs/shard-table.ts';
import { spelledText } from '#contract/spelled-json.ts';
import { GridError } from '#runtime/errors.ts';
import { path, readChunks } from '#runtime/files/file-platform.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';

import { columnNameOf, linesOf, usedWidthOf } from '../pack/csv-layout.ts';
import { checkWidth, checkRecord, type CsvRecord, delimiterOf, headerOf, readRecords } from '../pack/csv-table.ts';
import { parseLine } from '../pack/jsonl-table.ts';
import type { Packing } from '../pack/packing.ts';
import { lineError, MAX_LINE_BYTES, readWhole, type RowSource, type WholeText } from '../pack/read-lines.ts';
import { readFileRows } from './file-rows.ts';
import type { InputRow } from './input-row.ts';

/** Reads the rows that a model is asked about. It keeps their text as it was written, so that the result differs only in added columns. */

export interface TableSource {
  readonly csv?: string | undefined;
  readonly jsonl?: string | undefined;
  readonly each?: readonly string[] | undefined;
}

export interface InputTable {
  /** The placeholders. */
  readonly names: readonly string[];
  /** The first of the `names`, which the result repeats. */
  readonly columns: readonly string[];
  /** The names that say where a row comes from, and have none of its contents. */
  readonly labels?: readonly string[];
  readonly rows: readonly InputRow[];
  /** Only for a CSV file. `head` ends with the header, without its line end. */
  readonly csv?: { readonly head: string; readonly delimiter: string; readonly lineEnd: string; readonly encoding: WholeText['encoding'] };
}

const LINE_END = /\r?\n$|\r$/;

/** `wanted` are the placeholders in use, which help to find a header. Warnings go to `packing`. @throws GridError BAD_SPEC, NOT_FOUND */
export async function readInputTable(packing: Packing, { csv, jsonl, each }: TableSource, wanted: readonly string[]): Promise<InputTable> {
  if (each !== undefined)
    return { names: [...FILE_NAMES, 'text'], columns: ['file'], labels: FILE_NAMES, rows: await readFileRows(packing, each) };
  const source = await sourceOf(packing, csv ?? jsonl ?? '', csv === undefined ? '--jsonl' : '--csv');
  const table = await (csv === undefined ? readJsonl(source) : readCsv(source, wanted));
  if (table.rows.length === 0) throw new GridError('BAD_SPEC', `${source.name} has no rows`, { fix: 'add the rows to ask about' });
  return table;
}

/** Reads a local file into memory. `flag` has named it. */
export async function sourceOf(packing: Packing, name: string, flag: string): Promise<RowSource> {
  const location = path.resolve(packing.folder, name);
  packing.locations.push(location);
  const bytes = await joinChunks(readChunks(location)).catch((error: unknown) =>
    Promise.reject(error instanceof GridError ? error : packing.unreadable(name, flag, error)),
  );
  return { name, bytes: [bytes], warn: (text) => void packing.warnings.push(text) };
}

async function readCsv(source: RowSource, wanted: readonly string[]): Promise<InputTable> {
  const silent = { ...source, warn() {} };
  const { lines, encoding } = await readWhole(source);
  const all: CsvRecord[] = [];
  for await (const some of readRecords(source, wanted, MAX_LINE_BYTES)) for (const record of some) all.push(record);
  // Spreadsheets export the empty rows below a table if those have a format.
  const [first, ...others] = all.slice(0, all.findLastIndex(({ cells }) => usedWidthOf(cells) > 0) + 1);
  if (first === undefined) return { names: [], columns: [], rows: [] };
  const cellNames = first.cells.map(columnNameOf);
  checkWidth(first, source);
  // Unlike a job's columns, these may share a name.
  const named = headerOf({ ...first, cells: cellNames.map((name, at) => (cellNames.indexOf(name) === at ? name : '')) }, silent, wanted);
  // The last columns may have no name. But in rows of unequal length, a value there may come from an unquoted delimiter.
  const isRegular = others.every(({ cells }) => cells.length === cellNames.length || usedWidthOf(cells) === 0);
  const usedWidth = (isRegular ? others : []).reduce((most, { cells }) => Math.max(most, usedWidthOf(cells)), usedWidthOf(cellNames));
  const header = { ...named, usedWidth };
  if (isRegular) for (const record of others) checkWidth(record, source);
  // An empty line is a row only in a table of one column.
  const records = others.filter(({ cells }) => header.usedWidth === 1 || cells.length > 1 || usedWidthOf(cells) > 0);
  const width = records.reduce((most, { cells }) => Math.max(most, cells.length), first.cells.length);
  const delimiter = delimiterOf(first);
  function textOf({ line, cells }: CsvRecord): string {
    const text = lines.slice(line - 1, line - 1 + linesOf(cells)).join('');
    // The only cell of a row may contain the new delimiter.
    const isBare = delimiter !== first?.delimiter && text.startsWith(cells[0] ?? '');
    return (
      (isBare ? cells.map((cell) => quotedCell(cell)).join(delimiter) : text.replace(LINE_END, '')) + delimiter.repeat(width - cells.length)
    );
  }
  const rows = records.map((record) => {
    const isEmpty = usedWidthOf(record.cells) === 0;
    if (!isEmpty) checkRecord(record, header, source.name);
    return { where: `line ${record.line}`, values: record.cells, text: textOf(record), isBlank: isEmpty && header.usedWidth > 1 };
  });
  const names = cellNames.slice(0, usedWidth);
  const lineEnd = LINE_END.exec(lines[first.line - 2 + linesOf(first.cells)] ?? '')?.[0] ?? '\n';
  const head = lines.slice(0, first.line - 1).join('') + textOf(first);
  return { names, columns: names, rows, csv: { head, delimiter, lineEnd, encoding } };
}

async function readJsonl(source: RowSource): Promise<InputTable> {
  const fields = new Set<string>();
  const rows = (await readWhole(source)).lines.flatMap((line, at) => {
    const text = line.trim();
    if (text === '') return [];
    const record = new Map(Object.entries(parseLine(text, true, source.name, at + 1)));
    if (!text.startsWith('{')) throw lineError(source.name, at + 1, 'is not a JSON object', 'write each row like {"text": "…"}');
    for (const name of record.keys()) fields.add(name);
    return { where: `line ${at + 1}`, values: Array.from(fields, (name) => cellOf(record.get(name))), text };
  });
  return { names: [...fields], columns: [...fields], rows };
}

/** The text of a value from `parseSpelled`. */
export function cellOf(value: unknown): string {
  return value === null || value === undefined ? '' : spelledText(value);
}
