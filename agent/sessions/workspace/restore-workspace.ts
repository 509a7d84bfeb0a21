import { lutimes, mkdir, mkdtemp, symlink } from 'node:fs/promises';
import path from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';

import { requireRoom } from '#agent/bundle/disk-room.ts';
import { objectBytes } from '#agent/bundle/fetch-object.ts';
import { FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import { type Transfer, TransferError } from '#agent/bundle/transfer.ts';
import type { Layer } from '#agent/drivers/driver.ts';
import { planLayers } from '#agent/drivers/process/working-directory.ts';
import { secondsOf } from '#agent/sandbox/process-tree.ts';
import { isCapturedRoot } from '#contract/environments/capture.ts';
import { type Conflict, mergeChanges } from '#contract/exec/merge-changes.ts';
import { ABSENT, ChangeList, filesOf, FOLDER, MAX_CHANGE_LIST_BYTES, versionOf, type WorkspaceOrder } from '#contract/exec/workspace.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { totalSize } from '#runtime/chunks/object-batch.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { stageContents } from '#runtime/files/stage-contents.ts';
import { diskOf } from '#runtime/os/disk-space.ts';
import { rename } from '#runtime/os/rename.ts';

const NO_CHANGES: ChangeList = { changes: [], parts: [] };

export interface RestoredWorkspace {
  /** The version of each path in the job's inputs. */
  readonly inputs: ReadonlyMap<string, string>;
  /** The saved changes, merged with those inputs. */
  readonly work: ChangeList;
  readonly conflicts: readonly Conflict[];
  /** The large files whose last contents never reached the grid. */
  readonly unsaved: readonly string[];
  /** What the changes add to the inputs, and what they delete of them, with the contents of a folder first. */
  readonly layer: Layer;
  readonly deleted: readonly string[];
  readonly home: { readonly folder: string; readonly list: ChangeList } | undefined;
}

/** Downloads a workspace into the attempt's folder. The attempt fails without it, because its first save would replace it. */
export async function restoreWorkspace(
  { start, keepsHome }: WorkspaceOrder,
  layers: readonly Layer[],
  { folder, transfer, now }: { readonly folder: string; readonly transfer: Transfer; readonly now: () => number },
): Promise<RestoredWorkspace> {
  function open(object: ObjectRef | undefined): AsyncGenerator<Uint8Array> {
    const body = start.find(({ sha256 }) => sha256 === object?.sha256);
    if (body === undefined) throw new TransferError('the saved files of the session lack one of their parts');
    return objectBytes(body, transfer);
  }

  async function readList(object: ObjectRef | undefined): Promise<ChangeList> {
    if (object === undefined) return NO_CHANGES;
    return ChangeList.parse(JSON.parse(gunzipSync(await buffer(open(object)), { maxOutputLength: MAX_CHANGE_LIST_BYTES }).toString()));
  }

  async function extract({ changes, parts }: ChangeList, root: string, mode: number): Promise<void> {
    const files = filesOf(changes);
    await requireRoom(totalSize(files), () => diskOf(folder));
    const staged = await stageContents(files, (n) => open(parts[n]), await mkdtemp(`${root}-`), mode);
    // All folders come first and all links last, so that nothing is created through a link.
    const folders = changes.flatMap(({ path: name, after }) => (after ? parentsOf(after.type === 'folder' ? `${name}/` : name) : []));
    for (const name of new Set(['', ...folders])) await mkdir(path.join(root, name), { mode });
    for (const [name, location] of staged) await rename(location, path.join(root, name));
    for (const { path: name, time } of files) await lutimes(path.join(root, name), secondsOf(time), secondsOf(time));
    for (const { path: name, after } of changes) if (after?.type === 'link') await symlink(after.target, path.join(root, name));
  }

  const saved = await readList(start[0]);
  const visible = layers.filter(({ entries }) => !isCapturedRoot(entries));
  const inputs = versionsOf(visible);
  const children = Map.groupBy(inputs.keys(), (name) => path.posix.dirname(name));
  const { changes, conflicts } = mergeChanges(saved.changes, {
    versionAt: (name) => inputs.get(name) ?? ABSENT,
    childrenOf: (name) => children.get(name) ?? [],
  });
  const work = { changes, parts: saved.parts };
  const root = path.join(folder, 'restored');
  await extract(work, root, 0o755);
  const home = keepsHome ? { folder: path.join(folder, 'home'), list: await readList(saved.home) } : undefined;
  // Programs such as ssh refuse a key that others may read.
  if (home !== undefined) await extract(home.list, home.folder, 0o700);

  const entries = changes.flatMap(({ path: name, after }) => (after ? { ...after, path: name } : []));
  const times = new Map(filesOf(changes).map((file) => [file.path, file.time]));
  const startedAt = 1_000 * now();
  const timeOf = (name: string): number => times.get(name) ?? startedAt;
  const layer = { folder: root, entries, snapshot: await FileSnapshot.take(root, entries), isOwn: true, timeOf };
  const planned = planLayers([...visible, layer]).entries;
  const deleted = changes.flatMap(({ path: name, after }) => (after === undefined && planned.has(name) ? name : [])).reverse();
  const unsaved = [...(saved.postponed ?? []), ...(home?.list.postponed ?? []).map((name) => `~/${name}`)];
  return { inputs, work, conflicts, unsaved, layer, deleted, home };
}

function versionsOf(layers: readonly Layer[]): Map<string, string> {
  const entries = new Map(layers.flatMap((layer) => layer.entries.map((entry) => [entry.path, entry] as const)));
  return new Map(
    Array.from(planLayers(layers).entries, ([name, { kind }]) => [name, kind === 'folder' ? FOLDER : versionOf(entries.get(name))]),
  );
}
