import { combinedRows, type Factor, factorBesideFiles } from '#contract/jobs/spec/shard-product.ts';
import type { ShardTable, TableRow } from '#contract/jobs/shard-table.ts';

import type { PackedObject } from './packed-object.ts';
import type { Packing } from './packing.ts';
import { TableWriter } from './table-writer.ts';

interface Submitted {
  readonly table: ShardTable | undefined;
  readonly rows: readonly TableRow[];
  readonly kept?: ReadonlySet<TableRow>;
}

const contentsOf = (row: TableRow | undefined): string =>
  JSON.stringify(Object.fromEntries(Object.entries({ ...row, data: row?.data?.sha256 }).sort(([a], [b]) => (a < b ? -1 : 1))));

/**
 * The table of a retry or of "Run again". It is given a row for each present file, combines it with the earlier job's other sources, and
 * puts the rows that stay as they were submitted between them.
 */
export class RepeatedTable extends TableWriter {
  isChanged = false;
  readonly #submitted: Submitted;
  readonly #others: Factor;

  constructor(packing: Packing, submitted: Submitted) {
    super(packing, 'input files');
    this.#submitted = submitted;
    this.#others = factorBesideFiles(submitted.rows, submitted.table?.columns ?? []);
  }

  override add(file: TableRow): void {
    this.#addKept();
    const { rows, table } = this.#submitted;
    for (const row of combinedRows(file, [this.#others])) {
      this.isChanged ||= contentsOf(row) !== contentsOf(rows[this.count]);
      super.add(row.data ? { ...row, data: { ...row.data, pack: (table?.packs.length ?? 0) + row.data.pack } } : row);
    }
  }

  override async finish(noun: 'file' | 'folder', _: readonly string[], given: readonly PackedObject[]): Promise<ShardTable> {
    this.#addKept();
    const { packs = [], sources, csv } = this.#submitted.table ?? {};
    const table = await super.finish(sources ? 'combination' : noun, this.#others.columns, [...packs, ...given]);
    return { ...table, ...(sources && { sources }), ...(csv && { csv }) };
  }

  #addKept(): void {
    const { rows, kept } = this.#submitted;
    for (let row = rows[this.count]; row && kept?.has(row); row = rows[this.count]) super.add(row);
  }
}
