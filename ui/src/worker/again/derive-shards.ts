import type { ShardTable, TableRow } from '#contract/jobs/shard-table.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { planPacks } from '#sdk/client/pack/file-shards.ts';
import type { PackedObject } from '#sdk/client/pack/packed-object.ts';
import type { Packing } from '#sdk/client/pack/packing.ts';
import { RepeatedTable } from '#sdk/client/pack/repeated-table.ts';
import { TableWriter } from '#sdk/client/pack/table-writer.ts';

import { type FileContents, rowsIn } from './file-contents.ts';

/**
 * "Run again": compares the shards of the new job with those of the earlier job, and writes the table of the shards that are to run.
 *
 * For example, the earlier job had a shard for each of a.txt and b.txt, and the user adds c.txt and an edited b.txt. Then a.txt is
 * `unchanged`, b.txt is `changed` and c.txt is `new`. With the selection `changed`, the table has rows for b.txt and c.txt.
 *
 * A row of a shard table finds its file as a range of a pack, which is an object with the contents of one or more files.
 */

export type Status = 'new' | 'changed' | 'unchanged';
/** The names of files or shards, by how they compare with the earlier job. */
export type Changes = Record<Status | 'removed', string[]>;
/** Which shards run: all, the new and the changed ones, or only the new ones. */
export type Selection = 'all' | 'changed' | 'new';

/** The file of one shard, or with `extract` the file set of its folder. */
export type ShardInput = ObjectRef & Pick<TableRow, 'executable' | 'mode' | 'extract'> & { readonly path: string };

const SELECTED_STATUSES: Readonly<Record<Selection, readonly Status[]>> = {
  all: ['new', 'changed', 'unchanged'],
  changed: ['new', 'changed'],
  new: ['new'],
};

export const noChanges = (): Changes => ({ new: [], changed: [], unchanged: [], removed: [] });

/** Writes one table, with `tableOfFiles` or `tableOfRows`. Both throw GridError BAD_SPEC if no shard is selected. */
export class ShardSelector {
  /** Once the table is written: how each shard compares, whether or not it is selected. */
  readonly changes = noChanges();
  readonly #packing: Packing;
  readonly #earlierRows: readonly TableRow[];
  readonly #selection: Selection;

  constructor(packing: Packing, earlierRows: readonly TableRow[], selection: Selection) {
    this.#packing = packing;
    this.#earlierRows = earlierRows;
    this.#selection = selection;
  }

  /** For a job with a shard per file or folder. An input that the earlier job had stays in its pack, so it is not uploaded again. */
  async tableOfFiles(inputs: readonly ShardInput[], contents: FileContents, earlier?: ShardTable): Promise<ShardTable> {
    const selected = this.#selectFiles(inputs);
    await packNewFiles(selected, contents);

    const submitted = earlier?.placeFiles === true ? { table: earlier, rows: this.#earlierRows } : { table: undefined, rows: [] };
    const table = new RepeatedTable(this.#packing, submitted);
    const packs: PackedObject[] = [];
    const packIndexes = new Map<string, number>();
    const folderOf = (path = ''): string => path.slice(0, path.lastIndexOf('/') + 1);
    const folderModes = new Map(this.#earlierRows.map((row) => [folderOf(row.path), row.folderModes]));
    for (const { path, executable, mode, extract, sha256, size } of selected) {
      const { pack, offset } = contents.placeOf({ sha256, size });
      let packIndex = packIndexes.get(pack.sha256);
      if (packIndex === undefined) {
        packIndex = packs.length;
        packIndexes.set(pack.sha256, packIndex);
        packs.push(contents.object(pack));
      }
      table.add({
        path,
        ...(executable && { executable }),
        mode,
        folderModes: folderModes.get(folderOf(path)),
        extract,
        ...(size > 0 && { data: { pack: packIndex, offset, size, sha256 } }),
      });
    }
    if (table.count === 0) throw noneSelected(this.#selection);
    return { ...(await table.finish('file', [], packs)), placeFiles: true };
  }

  /**
   * For a job with a shard per row of a CSV or JSONL file. Rows have no names, so an edited row counts as one new and one removed row.
   *
   * @param fullTable the table of all rows. It must be the last of the packing's `parts`, where the returned table replaces it.
   */
  async tableOfRows(fullTable: ShardTable, earlierColumns: readonly string[]): Promise<ShardTable> {
    // Rows may be equal, and each earlier row matches only one new row.
    const unmatched = Map.groupBy(this.#earlierRows, (row) => contentKeyOf(row, earlierColumns));
    const [fullTableObject, ...packs] = this.#packing.parts.pop()?.objects ?? [];
    const table = new TableWriter(this.#packing, 'rows');
    for await (const row of fullTableObject ? rowsIn(fullTableObject.open()) : []) {
      const match = unmatched.get(contentKeyOf(row, fullTable.columns))?.pop();
      const status = match === undefined ? 'new' : 'unchanged';
      this.changes[status].push(`line ${row.line}`);
      if (this.#isSelected(status)) table.add(row);
    }
    this.changes.removed = [...unmatched.values()].flat().map(({ path, line }) => path ?? `the earlier line ${line}`);
    if (table.count === 0) throw noneSelected(this.#selection);
    return { ...fullTable, ...(await table.finish('row', fullTable.columns, packs)) };
  }

  /** Matches the inputs with the earlier rows by path, records the changes, and returns the inputs that are to run. */
  #selectFiles(inputs: readonly ShardInput[]): ShardInput[] {
    const unmatched = new Map<string, TableRow>();
    for (const row of this.#earlierRows) if (row.path !== undefined) unmatched.set(row.path, row);
    const selected: ShardInput[] = [];
    for (const input of inputs) {
      const status = statusOfFile(input, unmatched.get(input.path));
      unmatched.delete(input.path);
      this.changes[status].push(input.path);
      if (this.#isSelected(status)) selected.push(input);
    }
    this.changes.removed = [...unmatched.keys()];
    return selected;
  }

  #isSelected(status: Status): boolean {
    return SELECTED_STATUSES[this.#selection].includes(status);
  }
}

function statusOfFile({ sha256, size }: ShardInput, earlierRow: TableRow | undefined): Status {
  if (earlierRow === undefined) return 'new';
  // The row of an empty file has no `data`.
  const isEqual = size === 0 ? earlierRow.data === undefined : earlierRow.data?.sha256 === sha256;
  return isEqual ? 'unchanged' : 'changed';
}

/** Equal for rows with the same contents, whatever their line numbers and the order of their columns. */
function contentKeyOf({ text, data, values = [] }: TableRow, columns: readonly string[]): string {
  return text?.trimEnd() ?? data?.sha256 ?? JSON.stringify(values.map((value, n) => `${columns[n]}\0${value}`).sort());
}

/** Joins the inputs that are in no pack yet, and records their places in `contents`. A file that stays alone is its own pack. */
async function packNewFiles(inputs: readonly ShardInput[], contents: FileContents): Promise<void> {
  const unpacked = inputs.filter(({ sha256 }) => !contents.places.has(sha256));
  for (const members of planPacks(unpacked).filter(({ length }) => length > 1)) {
    const pack = await contents.join(members);
    let offset = 0;
    for (const { sha256, size } of members) {
      contents.places.set(sha256, { pack, offset });
      offset += size;
    }
  }
}

export function noneSelected(selection: Selection): GridError {
  const message = `no shard is ${selection === 'new' ? 'new' : 'new or changed'}`;
  return new GridError('BAD_SPEC', message, { fix: 'add files, or choose all in “Shards to run”' });
}
