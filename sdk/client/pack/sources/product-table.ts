import { combinedRows, type Factor } from '#contract/jobs/spec/shard-product.ts';
import type { ShardTable, TableRow } from '#contract/jobs/shard-table.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import type { PackedObject } from '../packed-object.ts';
import type { Packing } from '../packing.ts';
import { TableWriter } from '../table-writer.ts';

/** Writes each row that it is given once for every combination of the factors. The rows of one file share its bytes. */
export class ProductTable extends TableWriter {
  readonly #factors: readonly Factor[];

  constructor(packing: Packing, name: string, factors: readonly Factor[]) {
    super(packing, name);
    this.#factors = factors;
  }

  override add(row: TableRow): void {
    for (const combined of combinedRows(row, this.#factors)) super.add(combined);
  }

  override finish(
    noun: 'row' | 'file' | 'folder',
    _: readonly string[],
    packs: readonly (PackedObject | ObjectRef)[],
  ): Promise<ShardTable> {
    return super.finish(
      this.#factors.some(({ count }) => count > 1) ? 'combination' : noun,
      this.#factors.flatMap(({ columns }) => columns),
      packs,
    );
  }
}
