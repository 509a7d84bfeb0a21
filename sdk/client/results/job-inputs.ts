import { followLinks } from '#contract/data/input-links.ts';
import { type ShardTable, TableRow } from '#contract/jobs/shard-table.ts';
import { nullIfNotFound } from '#runtime/errors.ts';
import { type Entry, foldersAbove } from '#runtime/files/file-entry.ts';
import { foldersOf, readFileSet } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { bytesOf, type GridClient } from '../grid-client.ts';
import { readLines } from '../pack/read-lines.ts';

export interface ShardInputs {
  /** The paths of the shared files, of the shards' inputs, and of the files in those that `of` has read. */
  readonly paths: ReadonlySet<string>;
  /**
   * Returns a function that gives the entry of a path in the working directory with which a shard started.
   *
   * @param root the folder that the job was submitted from. With it, a file behind the shard's links is also found at its real path.
   */
  of(shard: number, root?: string): Promise<(name: string) => Entry | undefined>;
}

function byPath(entries: readonly Entry[]): Map<string, Entry> {
  const folders = Array.from(foldersOf(entries), (path): Entry => ({ type: 'folder', path }));
  return new Map([...folders, ...entries].map((entry) => [entry.path, entry]));
}

/** The rows of a table whose shards have input files. Empty for any other. */
export async function fileRowsOf(
  client: GridClient,
  job: string,
  table: ShardTable | undefined,
  signal?: AbortSignal,
): Promise<TableRow[]> {
  const rows: TableRow[] = [];
  if (table?.placeFiles !== true) return rows;
  const bytes = bytesOf(await client.jobInput(job, table.object.sha256), signal);
  for await (const lines of readLines({ name: 'the shard table', bytes }))
    for (const line of lines) rows.push(TableRow.parse(JSON.parse(line)));
  return rows;
}

/** The files that a job was submitted with. A job that was deleted has none. */
export async function inputsOf(client: GridClient, job: string, signal?: AbortSignal): Promise<ShardInputs> {
  const { bundles = [], table } = (await client.jobFiles(job).catch(nullIfNotFound)) ?? {};
  const shared = new Map(bundles.flatMap(({ entries }) => [...byPath(entries)]));
  const rows = await fileRowsOf(client, job, table, signal);

  async function entriesOf(row: TableRow, { packs }: ShardTable): Promise<readonly Entry[]> {
    const { path = '', data, extract, executable = false, mode, folderModes } = row;
    if (extract !== true || data === undefined)
      return [
        ...foldersAbove(path, folderModes),
        { type: 'file', path, size: data?.size ?? 0, sha256: data?.sha256 ?? sha256Hex(new Uint8Array()), executable, mode },
      ];
    const response = await client.jobInput(job, packs[data.pack]?.sha256 ?? '', `bytes=${data.offset}-${data.offset + data.size - 1}`);
    return readFileSet(bytesOf(response, signal), ({ entries }) => entries);
  }

  const filesIn = (entries: Map<string, Entry>) => [...entries.values()].flatMap(({ type, path }) => (type === 'folder' ? [] : path));
  const paths = new Set([...filesIn(shared), ...rows.flatMap((row) => row.path ?? [])]);
  async function of(shard: number, root = ''): ReturnType<ShardInputs['of']> {
    const row = rows[shard];
    const placed = row && table ? await entriesOf(row, table) : [];
    const targets = new Map(row?.links);
    const behindLinks = (targets.size === 0 ? [] : placed).flatMap((entry) => {
      const real = followLinks(`${root}/${entry.path}`, (step) => targets.get(step));
      const isMoved = real?.startsWith(`${root}/`) === true && real !== `${root}/${entry.path}`;
      return isMoved ? { ...entry, path: real.slice(root.length + 1) } : [];
    });
    const own = byPath([...behindLinks, ...placed]);
    for (const name of filesIn(own)) paths.add(name);
    return (name) => own.get(name) ?? shared.get(name);
  }
  return { paths, of };
}
