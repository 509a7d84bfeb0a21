import { isDeepStrictEqual } from 'node:util';

import type { ShardTable, TableRow } from '#contract/jobs/shard-table.ts';

import type { PackedObject } from '../pack/packed-object.ts';
import type { Packing } from '../pack/packing.ts';
import { TableWriter } from '../pack/table-writer.ts';

interface Submitted extends Pick<ShardTable, 'packs'> {
  readonly rows: readonly TableRow[];
  readonly kept: ReadonlySet<TableRow>;
}

/** The table of a retry. It is given the rows of the present files, and puts those that stay as they were submitted between them. */
export class RetryTable extends TableWriter {
  isChanged = false;
  readonly #submitted: Submitted;

  constructor(packing: Packing, submitted: Submitted) {
    super(packing, 'input files');
    this.#submitted = submitted;
  }

  override add(row: TableRow): void {
    this.#addKept();
    const { rows, packs } = this.#submitted;
    const contentsOf = (of: TableRow | undefined): object => ({ ...of, data: of?.data?.sha256 });
    this.isChanged ||= !isDeepStrictEqual(contentsOf(row), contentsOf(rows[this.count]));
    super.add(row.data ? { ...row, data: { ...row.data, pack: packs.length + row.data.pack } } : row);
  }

  override finish(noun: 'file' | 'folder', columns: readonly string[], given: readonly PackedObject[]): Promise<ShardTable> {
    this.#addKept();
    return super.finish(noun, columns, [...this.#submitted.packs, ...given]);
  }

  #addKept(): void {
    const { rows, kept } = this.#submitted;
    for (let row = rows[this.count]; row && kept.has(row); row = rows[this.count]) super.add(row);
  }
}
