import { parse } from 'csv-parse/sync';

import { resolverOf } from '#contract/jobs/placeholders.ts';
import { ifPossible } from '#runtime/errors.ts';

/** Finds the delimiter and the header of a CSV file from its first lines. */

export interface CsvLayout {
  readonly delimiter: string;
  /** The number of lines before the header. */
  readonly skip: number;
  /** The lines before the header that have text, apart from `sep=`. */
  readonly titles: readonly number[];
  /** The header has spaces around its names, so those around the values are padding too. */
  readonly isPadded: boolean;
}

/** The earlier one wins a tie. Commas come after semicolons, as they also occur in numbers and text. */
const DELIMITERS = ['\t', ';', ',', '|'];
const MAX_TITLE_ROWS = 20;

interface Row {
  /** From 0. */
  readonly line: number;
  readonly cells: readonly string[];
  /** The number of cells that have text, and the position after the last of them. */
  readonly filled: number;
  readonly extent: number;
  readonly followsBlank: boolean;
}

/** The number of lines that a record takes. */
export function linesOf(cells: readonly string[]): number {
  return cells.reduce((sum, cell) => sum + (cell.includes('\n') ? cell.split('\n').length - 1 : 0), 1);
}

export function usedWidthOf(cells: readonly string[]): number {
  return cells.findLastIndex((cell) => cell.trim() !== '') + 1;
}

export function columnNameOf(cell: string): string {
  return cell.replaceAll(/\s+/g, ' ').trim();
}

/** `wanted` are the job's placeholders: a row that has them as names is the header. Null if the lines have no text. */
export function layoutOf(lines: readonly string[], wanted: readonly string[]): CsvLayout | null {
  const declared = /^"?sep=(.)"?[\s,;]*$/i.exec(lines[0] ?? '')?.[1];
  const start = declared === undefined ? 0 : 1;
  const text = lines.slice(start).join('\n');
  const readings = (declared === undefined ? DELIMITERS : [declared]).flatMap((delimiter) => {
    const rows = rowsOf(text, delimiter);
    const { at, matches } = findHeader(rows, wanted);
    const header = rows[at];
    if (header === undefined) return [];
    const fitting = rows.slice(at).filter(({ cells, extent }) => cells.length >= header.extent && extent <= header.extent).length;
    // Any text reads as one column, so that is the last resort. So is `|`, which occurs in values.
    const isSplit = header.cells.length > 1 && (at === 0 || delimiter !== '|');
    const rank = [matches, Number(isSplit && (matches === 0 || fitting === rows.length - at)), fitting, header.filled, -at];
    return [{ delimiter, header, titles: rows.slice(0, at), rank }];
  });
  const [best] = readings.toSorted((a, b) => b.rank.map((value, n) => value - (a.rank[n] ?? 0)).find((gap) => gap !== 0) ?? 0);
  if (best === undefined) return null;
  const isPadded = hasPadding(best.header);
  return { delimiter: best.delimiter, skip: start + best.header.line, titles: best.titles.map(({ line }) => start + line + 1), isPadded };
}

function hasPadding({ cells }: Row): boolean {
  return cells.slice(1).some((cell) => cell.startsWith(' ') && cell.trim() !== '');
}

/** The rows that have text. Tolerant, because the sample may end inside a quoted value and the delimiter may be wrong. */
function rowsOf(text: string, delimiter: string): Row[] {
  const options = { delimiter, record_delimiter: '\n', relax_quotes: true, relax_column_count: true };
  const attempt = (sample: string): string[][] | null => {
    return ifPossible(() => parse(sample, options)) ?? null;
  };
  const rows: Row[] = [];
  let line = 0;
  let followsBlank = false;
  for (const cells of attempt(text) ?? attempt(`${text}"`) ?? []) {
    const filled = cells.filter((cell) => cell.trim() !== '').length;
    if (filled > 0) rows.push({ line, cells, filled, extent: usedWidthOf(cells), followsBlank });
    followsBlank = filled === 0;
    line += linesOf(cells);
  }
  return rows;
}

function findHeader(rows: readonly Row[], wanted: readonly string[]): { readonly at: number; readonly matches: number } {
  const candidates = rows.slice(0, MAX_TITLE_ROWS + 1);
  const matchesOf = candidates.map((row, at) => {
    const resolve = resolverOf(row.cells.map((cell) => columnNameOf(cell).replace(/^"(.*)"$/, '$1')));
    const matches = wanted.filter((name) => resolve(name) !== undefined).length;
    // One value may equal a placeholder by chance, so one match counts only below rows that look like titles.
    const isTitle = ({ filled }: Row): boolean => filled < row.filled || (filled === 1 && at === 1 && row.followsBlank);
    return matches > 1 || rows.slice(0, at).every(isTitle) ? matches : 0;
  });
  const matches = Math.max(0, ...matchesOf);
  if (matches > 0) {
    // A title may consist of one column's name. But a sentence further down may also start with that name and a comma.
    const first = matchesOf.indexOf(matches);
    const wide = candidates.findIndex((row, at) => matchesOf[at] === matches && row.filled > 1 && (at <= first + 1 || !hasPadding(row)));
    return { at: Math.max(first, wide), matches };
  }

  const byExtent = [...Map.groupBy(rows, ({ extent }) => extent)];
  const [[usual] = [0]] = byExtent.toSorted(([a, ofA], [b, ofB]) => ofB.length - ofA.length || b - a);
  const at = candidates.findIndex(({ extent }) => extent >= usual);
  const isBelowTitles = at > 0 && (rows[at]?.followsBlank === true || rows.slice(0, at).every(({ filled }) => filled === 1));
  return { at: isBelowTitles ? at : 0, matches };
}
