import { csvCell } from '#contract/csv.ts';

/** Null and undefined are empty cells. */
export type CsvValue = string | number | boolean | null | undefined;
/** A cell's value by the heading of its column. */
export type CsvColumns<T> = Readonly<Record<string, (row: T) => CsvValue>>;

function cellOf(value: CsvValue): string {
  return typeof value === 'string' ? csvCell(value) : String(value ?? '');
}

/** RFC 4180 text. A string that a spreadsheet would evaluate as a formula gets a leading apostrophe. */
export function toCsv<T>(columns: CsvColumns<T>, rows: readonly T[]): string {
  const readers = Object.values(columns);
  const lines = [Object.keys(columns), ...rows.map((row) => readers.map((read) => read(row)))];
  return lines.map((cells) => `${cells.map(cellOf).join(',')}\r\n`).join('');
}

/** A time in milliseconds since 1970 as an ISO 8601 cell. */
export function csvTime(at: number | null | undefined): string | null {
  return at === null || at === undefined ? null : new Date(at).toISOString();
}
