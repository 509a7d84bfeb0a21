import { z } from 'zod';

import { MAX_SHARDS } from '../../primitives.ts';
import { indexAt, indexCount, IndexRanges } from '../index-ranges.ts';
import { combinationOf, gridSize, ParameterGrid } from '../parameter-grid.ts';
import { FILE_NAMES, MAX_COLUMNS, type SourceName, type TableRow } from '../shard-table.ts';

/** The product of several shard sources is a table with a row for each combination, in the order of nested loops. */

/** One of those loops. */
export interface Factor {
  readonly columns: readonly string[];
  readonly count: number;
  rowAt(index: number): TableRow | undefined;
}

export type SourceFactor = Factor & { readonly source: SourceName };

/** The sources that need no file. */
export const ValueSources = z.strictObject({ grid: ParameterGrid.optional(), array: IndexRanges.optional() });
export type ValueSources = z.infer<typeof ValueSources>;

export function valueFactors({ grid, array }: ValueSources = {}): SourceFactor[] {
  const factors: SourceFactor[] = [];
  if (grid !== undefined) {
    const columns = Object.keys(grid);
    const inOrder = (combination: ReadonlyMap<string, string>): string[] => columns.map((name) => combination.get(name) ?? '');
    factors.push({ source: 'grid', columns, count: gridSize(grid), rowAt: (n) => ({ values: inOrder(combinationOf(grid, n)) }) });
  }
  if (array !== undefined)
    factors.push({ source: 'array', columns: ['index'], count: indexCount(array), rowAt: (n) => ({ values: [indexAt(array, n)] }) });
  return factors;
}

export interface ProductProblem {
  readonly code: 'BAD_SPEC' | 'TOO_LARGE';
  readonly message: string;
  readonly path?: string;
  readonly fix: string;
}

/** Why these sources cannot be combined. `files` is the number of files of `each`, if the job has that source. */
export function productProblem(files: number | undefined, factors: readonly SourceFactor[]): ProductProblem | undefined {
  const all = [...(files === undefined ? [] : [{ source: 'each', columns: FILE_NAMES, count: files }]), ...factors];
  const owners = new Map<string, string>();
  for (const { source, columns } of all) {
    for (const name of columns) {
      const owner = owners.get(name.toLowerCase()) ?? source;
      owners.set(name.toLowerCase(), source);
      if (owner === source) continue;
      const fix = 'rename the column, field or parameter';
      return { code: 'BAD_SPEC', message: `{${name}} is defined by two sources: ${owner} and ${source}`, path: `shards.${source}`, fix };
    }
  }
  if (factors.flatMap(({ columns }) => columns).length > MAX_COLUMNS)
    return { code: 'TOO_LARGE', message: `the sources have more than ${MAX_COLUMNS} columns`, fix: 'remove unused columns' };
  if (all.reduce((product, { count }) => product * count, 1) <= MAX_SHARDS) return undefined;
  const sizes = all.map(({ source, count }) => `${count} (${source})`).join(' × ');
  const message = `the sources make ${sizes} shards; the limit of one job is ${MAX_SHARDS}`;
  return { code: 'TOO_LARGE', message, fix: 'give fewer values, or split the work into several jobs' };
}

/** The row combined with each combination of the factors. The last factor varies fastest. */
export function* combinedRows(row: TableRow, [factor, ...inner]: readonly Factor[]): Generator<TableRow> {
  if (factor === undefined) return yield row;
  for (let n = 0; n < factor.count; n++) {
    const own = factor.rowAt(n);
    const values = [...(row.values ?? []), ...(own?.values ?? [])];
    yield* combinedRows({ ...row, ...own, ...(values.length > 0 && { values }) }, inner);
  }
}

/** What the other sources add to each file, from the rows of a table with files. */
export function factorBesideFiles(rows: readonly TableRow[], columns: readonly string[]): Factor {
  const own = rows
    .filter(({ path }) => path === rows[0]?.path)
    .map(({ values, line, text }) => ({ ...(values && { values }), ...(line && { line }), ...(text && { text }) }));
  return { columns, count: Math.max(1, own.length), rowAt: (n) => own[n] };
}
