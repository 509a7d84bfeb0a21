import { isDeepStrictEqual } from 'node:util';

import { combinedRows, type Factor, factorBesideFiles } from '#contract/jobs/spec/shard-product.ts';
import type { ShardTable, TableRow } from '#contract/jobs/shard-table.ts';

import type { PackedObject } from '../pack/packed-object.ts';
import type { Packing } from '../pack/packing.ts';
import { TableWriter } from '../pack/table-writer.ts';

interface Submitted {
  readonly table: ShardTable | undefined;
  readonly rows: readonly TableRow[];
  readonly kept: ReadonlySet<TableRow>;
}

/** The table of a retry. It is given the rows of the present files, and puts those that stay as they were submitted between them. */
export class RetryTable extends TableWriter {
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
    const contentsOf = (of: TableRow | undefined): object => ({ ...of, data: of?.data?.sha256 });
    for (const row of combinedRows(file, [this.#others])) {
      this.isChanged ||= !isDeepStrictEqual(contentsOf(row), contentsOf(rows[this.count]));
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
    for (let row = rows[this.count]; row && kept.has(row); row = rows[this.count]) super.add(row);
  }
}
