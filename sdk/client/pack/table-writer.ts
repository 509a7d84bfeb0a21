import { MAX_ROW_BYTES, MAX_TABLE_BYTES, MAX_VALUE_BYTES, type ShardTable, type TableRow } from '#contract/jobs/shard-table.ts';
import { MAX_SHARDS, type ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { Spool } from '#runtime/files/spool.ts';

import { counted, sizeText } from './amounts.ts';
import type { PackedObject } from './packed-object.ts';
import type { Packing } from './packing.ts';
import { lineError } from './read-lines.ts';

const PASS_AS_FILES = 'put large values into files, and pass their names';
const SPLIT = 'give each shard more work, or split the input into several jobs';

/** Takes the rows of a source. `size` is their size in bytes so far. */
export type RowSink = Pick<TableWriter, 'add' | 'count' | 'size'>;

export interface ReadRows {
  readonly columns: readonly string[];
  readonly packs: readonly PackedObject[];
  /** Further names that the job could use as placeholders. */
  readonly fields?: readonly string[];
  readonly csv?: ShardTable['csv'];
}

/** Writes a shard table row by row to temporary storage, and enforces the limits that the coordinator would. */
export class TableWriter {
  count = 0;
  readonly #packing: Packing;
  readonly #name: string;
  readonly #spool: Spool;
  /** The table's number for each of the caller's packs. Packs are uploaded by number, so they are numbered in the order of the shards. */
  readonly #packNumbers = new Map<number, number>();

  /** `name` stands for the source of the rows in messages. */
  constructor(packing: Packing, name: string) {
    this.#packing = packing;
    this.#name = name;
    this.#spool = packing.spool();
  }

  get size(): number {
    return this.#spool.size;
  }

  add(row: TableRow): void {
    const refuse = (problem: string, fix: string): GridError => lineError(this.#name, row.line ?? this.count + 1, problem, fix);
    for (const value of row.values ?? []) {
      if (Buffer.byteLength(value) > MAX_VALUE_BYTES) throw refuse(`has a value longer than ${sizeText(MAX_VALUE_BYTES)}`, PASS_AS_FILES);
      if (value.includes('\0') || !value.isWellFormed()) {
        throw refuse('has a value with U+0000 or an unpaired surrogate, which no argument can hold', 'remove that character');
      }
    }
    const data = row.data && { ...row.data, pack: this.numberOf(row.data.pack) };
    const bytes = Buffer.from(`${JSON.stringify(data ? { ...row, data } : row)}\n`);
    if (bytes.length > MAX_ROW_BYTES) throw refuse(`has more than ${sizeText(MAX_ROW_BYTES)} of values`, PASS_AS_FILES);
    if (this.count === MAX_SHARDS) {
      throw new GridError('TOO_LARGE', `${this.#name} has more than ${counted(MAX_SHARDS, 'row')}, the limit of one job`, { fix: SPLIT });
    }
    if (this.size + bytes.length > MAX_TABLE_BYTES) {
      const message = `the rows of ${this.#name} take more than ${sizeText(MAX_TABLE_BYTES)}, the limit of one job`;
      throw new GridError('TOO_LARGE', message, { fix: SPLIT });
    }
    this.#spool.write(bytes);
    this.count += 1;
  }

  /** A pack gets the next number at its first use. */
  numberOf(pack: number): number {
    const number = this.#packNumbers.get(pack) ?? this.#packNumbers.size;
    this.#packNumbers.set(pack, number);
    return number;
  }

  /** Adds the table and its packs to the job. `noun` is what a row stands for. The grid already has a pack that is only a reference. */
  async finish(
    noun: 'row' | 'file' | 'folder' | 'combination',
    columns: readonly string[],
    given: readonly (PackedObject | ObjectRef)[],
  ): Promise<ShardTable> {
    const packs = [...this.#packNumbers.keys()].flatMap((index) => given[index] ?? []);
    const object = await this.#packing.hash(this.#spool);
    this.#packing.parts.push({
      label: this.#name,
      contents: counted(this.count, noun),
      objects: [object, ...packs.filter((pack) => 'ref' in pack)],
    });
    return { object: object.ref, count: this.count, columns: [...columns], packs: packs.map((pack) => ('ref' in pack ? pack.ref : pack)) };
  }
}
