import { CsvError, parse } from 'csv-parse';

import { quotedCell } from '#contract/csv.ts';
import { MAX_COLUMNS, MAX_ROW_BYTES } from '#contract/jobs/shard-table.ts';
import { GridError } from '#runtime/errors.ts';

import { counted, sizeText } from './amounts.ts';
import { columnNameOf, type CsvLayout, usedWidthOf, layoutOf, linesOf } from './csv-layout.ts';
import { CsvReview } from './csv-review.ts';
import type { Packing } from './packing.ts';
import { lineError, readLines, type RowSource } from './read-lines.ts';
import type { ReadRows, RowSink } from './table-writer.ts';

const SAMPLE_LINES = 200;
const MAX_NAME_LENGTH = 200;
const QUOTING = 'put quotes around a value that contains the delimiter or a quote, and double the quotes inside it';
const STRAY_QUOTE = 'has a stray or unclosed quote';
const PADDED_QUOTES = /^\s+"|^".*"\s+$/;

export interface CsvRecord {
  readonly line: number;
  readonly cells: readonly string[];
  readonly delimiter: string;
}

interface Header extends CsvRecord {
  readonly names: readonly string[];
  /** The position of each name among the cells. */
  readonly positions: readonly number[];
  /** The number of cells up to the last one that is not blank. */
  readonly usedWidth: number;
}

/** One shard for each row, with every column as a value. `wanted` are the job's placeholders, which help to find the header. */
export async function readCsv(packing: Packing, source: RowSource, wanted: readonly string[], table: RowSink): Promise<ReadRows> {
  const { name, warn } = source;
  let header: Header | undefined;
  let review: CsvReview | undefined;
  for await (const records of readRecords(source, wanted)) {
    for (const record of records) {
      const { line, cells } = record;
      if (usedWidthOf(cells) === 0) continue;
      if (header === undefined) {
        header = headerOf(record, source, wanted);
        review = new CsvReview(name, header.names, wanted);
        continue;
      }
      const values = checkRecord(record, header, name);
      table.add({ values: cells.slice(0, header.usedWidth), line });
      review?.add({ values, line });
    }
    packing.step = `reading ${name}: ${counted(table.count, 'row')}`;
    await packing.pause();
  }
  if (header === undefined || table.count === 0) {
    const message = header === undefined ? `${name} is empty` : `${name} has a header in line ${header.line}, but no rows`;
    throw new GridError('BAD_SPEC', message, { fix: 'write the column names in the first line, and one row for each shard below it' });
  }
  for (const text of review?.warnings() ?? []) warn(text);
  return { columns: columnsOf(header), packs: [], csv: { delimiter: delimiterOf(header), columns: header.usedWidth } };
}

/** Also names the columns that have no name, such as the index that pandas and R write. */
function columnsOf({ cells, names, usedWidth }: Header): string[] {
  const free = (name: string): string => (names.includes(name) ? free(`${name}_`) : name);
  return cells.slice(0, usedWidth).map((cell, at) => columnNameOf(cell) || free(`column ${at + 1}`));
}

/** The delimiter for more columns. A table of one column has shown none. */
export function delimiterOf({ cells, delimiter }: CsvRecord): string {
  return cells.length === 1 && delimiter === '\t' ? ',' : delimiter;
}

/** Returns the values of the named columns. @throws GridError BAD_SPEC if the record is not a row below this header */
export function checkRecord({ line, cells }: CsvRecord, header: Header, name: string): string[] {
  const { names, positions } = header;
  const usedWidth = usedWidthOf(cells);
  if (cells.length < header.usedWidth || usedWidth > header.usedWidth) {
    const problem = `has ${counted(Math.max(usedWidth, Math.min(cells.length, header.usedWidth)), 'field')}, but the header in line ${header.line} has ${header.usedWidth}`;
    throw lineError(name, line, problem, `give every row one field per column, and remove titles and notes; ${QUOTING}`);
  }
  const values = positions.map((at) => cells[at] ?? '');
  if (names.length > 1 && positions.every((at) => cells[at] === columnNameOf(header.cells[at] ?? ''))) {
    throw lineError(name, line, 'repeats the header', 'remove that line');
  }
  return values;
}

export function checkWidth({ line, cells }: CsvRecord, { name }: RowSource): void {
  const width = usedWidthOf(cells);
  if (width > MAX_COLUMNS) throw lineError(name, line, `has ${width} columns; the limit is ${MAX_COLUMNS}`, 'remove unused columns');
}

export function headerOf(record: CsvRecord, source: RowSource, wanted: readonly string[]): Header {
  checkWidth(record, source);
  const { line, cells } = record;
  const refuse = (problem: string, fix: string): GridError => lineError(source.name, line, problem, fix);
  const all = cells.map(columnNameOf);
  const names = all.filter((column) => column !== '');
  const usedWidth = usedWidthOf(cells);
  const addHeader = 'add a first line with the names of the columns';
  if (names.some((column) => column.length > MAX_NAME_LENGTH)) {
    throw refuse(`has a column name of more than ${MAX_NAME_LENGTH} characters`, addHeader);
  }
  if (names.every((column) => /^[-+]?[\d.,]+$/.test(column) && !wanted.includes(column))) {
    throw refuse('has only numbers, so it is not a header', addHeader);
  }
  const repeated = names.find((column, n) => names.indexOf(column) !== n);
  if (repeated !== undefined) throw refuse(`has two columns named "${repeated}"`, 'give each column its own name');
  return { ...record, names, positions: all.flatMap((column, at) => (column === '' ? [] : [at])), usedWidth };
}

/** Yields the records from the header on, in batches. */
export async function* readRecords(source: RowSource, wanted: readonly string[], maxRowBytes = MAX_ROW_BYTES): AsyncGenerator<CsvRecord[]> {
  const batches = readLines(source);
  try {
    let sample: string[] = [];
    let layout: CsvLayout | null = null;
    for (let isWhole = false; layout === null && !isWhole;) {
      const next = await batches.next();
      isWhole = next.done === true;
      sample = sample.concat(next.done === true ? [] : next.value);
      const end = sample.findIndex((line) => line.trim() !== '') + SAMPLE_LINES;
      const tooLong = sample.slice(0, end).findIndex((line) => line.length > maxRowBytes);
      if (tooLong >= 0) throw lineError(source.name, tooLong + 1, `is longer than ${sizeText(maxRowBytes)}`, 'write one row per line');
      if (isWhole || sample.length >= end) layout = layoutOf(sample.slice(0, end), wanted);
    }
    if (layout === null) return;
    if (layout.titles.length > 0) {
      source.warn(`the header of ${source.name} is in line ${layout.skip + 1}; the text above it was skipped as a title`);
    }
    const parser = recordParser(source.name, layout, maxRowBytes);
    // The parser holds a line back, which the first batch of a short file must have.
    const first = await parser(sample.slice(layout.skip));
    for await (const lines of batches) yield first.splice(0).concat(await parser(lines));
    yield first.concat(await parser(null));
  } finally {
    await batches.return(undefined);
  }
}

/** Returns a function that takes the next lines, or null at the end, and resolves to the records that they complete. */
function recordParser(
  name: string,
  { delimiter, skip, isPadded }: CsvLayout,
  maxRowBytes: number,
): (lines: readonly string[] | null) => Promise<CsvRecord[]> {
  const records: CsvRecord[] = [];
  let line = skip + 1;
  let lineWithBareQuote: number | undefined;
  let hasLineBreaks = false;
  const parser = parse({
    delimiter,
    record_delimiter: '\n',
    relax_column_count: true,
    trim: isPadded,
    max_record_size: maxRowBytes,
    // Free text has quotes that nobody has escaped, as in `5" disk`.
    relax_quotes: true,
    raw: true,
    on_record(given: unknown) {
      const { record: cells, raw } = given as { record: string[]; raw: string };
      const bare = cells.filter((cell) => cell.includes('"') && !raw.includes(quotedCell(cell)));
      if (bare.length > 0) lineWithBareQuote ??= line;
      hasLineBreaks ||= linesOf(cells) > 1;
      // In a file without quoting, a quote at the start of a value would take in the following rows.
      if (hasLineBreaks && lineWithBareQuote !== undefined) throw lineError(name, lineWithBareQuote, STRAY_QUOTE, QUOTING);
      if (delimiter === '\t' && isSeveralRows(raw, cells)) throw lineError(name, line, STRAY_QUOTE, QUOTING);
      if (bare.some((cell) => PADDED_QUOTES.test(cell))) throw lineError(name, line, STRAY_QUOTE, QUOTING);
      records.push({ line, cells, delimiter });
      line += linesOf(cells);
      return null;
    },
  });
  // In the parser's browser build, the callback of `end` receives no error.
  let failure: Error | undefined;
  parser.on('error', (error) => void (failure = error));
  return (lines) =>
    new Promise((resolve, reject) => {
      const done = (given?: Error | null): void => {
        const error = given ?? failure;
        if (error) reject(error instanceof CsvError ? lineError(name, line, problemOf(error, maxRowBytes), QUOTING) : error);
        else resolve(records.splice(0));
      };
      if (lines === null) parser.end(done);
      else parser.write(`${lines.join('\n')}\n`, done);
    });
}

/** Whether each line of a record with line breaks would be a whole row. Unlike commas, tabs are rare inside values. */
function isSeveralRows(raw: string, cells: readonly string[]): boolean {
  const lines = raw.replace(/\n$/, '').split('\n');
  return cells.length > 1 && lines.length > 1 && lines.every((line) => line.split('\t').length === cells.length);
}

function problemOf({ code, message }: CsvError, maxRowBytes: number): string {
  if (code === 'CSV_QUOTE_NOT_CLOSED') return 'has a quote that is never closed';
  if (code === 'CSV_MAX_RECORD_SIZE') return `starts a row of more than ${sizeText(maxRowBytes)}, or has a quote that is never closed`;
  return code.includes('QUOTE') ? STRAY_QUOTE : `is not valid CSV: ${message}`;
}
