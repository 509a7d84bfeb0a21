import { type Dirent, lstatSync, readlinkSync } from 'node:fs';

import { CAPTURE_INDEX, type CaptureIndex, STAND_INS } from '#contract/environments/capture.ts';
import { pathIn } from '#contract/environments/machine-paths.ts';
import { ifPossible } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { encodeListing, MAX_FILE_SET_ENTRIES, sortEntries } from '#runtime/files/file-set.ts';
import { linkProblem, pathProblem } from '#runtime/files/relative-path.ts';

import type { SystemTree } from '../installed/system-tree.ts';
import { bytesObject, type PackedObject } from '../pack/packed-object.ts';
import type { Packing } from '../pack/packing.ts';
import type { CaptureList } from './capture-list.ts';
import type { UserDisk } from './user-disk.ts';

/** Gives each folder that a trial has listed the names of all its present entries, so that it lists in a shard as it does here. */

const EMPTY = sha256Of(new Uint8Array());
const MODULE_FILE = /^[^.]+\.(py|pyc|([\w-]+\.)?so)$/;

export interface StandIns extends Pick<CaptureIndex, 'complete' | 'importable'> {
  /** By their absolute paths. */
  readonly entries: ReadonlyMap<string, 'file' | 'folder'>;
}

export const NO_STAND_INS: StandIns = { complete: [], importable: [], entries: new Map() };

function isImportable(entry: Dirent): boolean {
  return MODULE_FILE.test(entry.name) || (!entry.isFile() && !entry.name.includes('.') && entry.name !== '__pycache__');
}

/**
 * Adds the links of the listed folders to the tree, and returns the stand-ins for their other unsent entries. A folder whose names do not fit
 * a bundle is not complete, so a shard reports its listing.
 *
 * @param isCached the names are part of the cache's key, so those that Python's search for modules cannot find are left out
 */
export function selectStandIns(
  { listed, imported }: CaptureList,
  tree: SystemTree,
  { disk, sent, isCached }: { readonly disk: UserDisk; readonly sent: ReadonlySet<string>; readonly isCached: boolean },
): StandIns {
  const found = { complete: [] as string[], importable: [] as string[], entries: new Map<string, 'file' | 'folder'>() };
  // The stand-ins have folders of their own.
  let room = (MAX_FILE_SET_ENTRIES - tree.files.size - tree.links.size - tree.folders.size) / 2;
  const whole = new Set(isCached ? listed : [...listed, ...imported]);
  for (const folder of [...new Set([...listed, ...imported])].sort()) {
    const entries = folder === '/' || tree.folders.has(folder) ? disk.entriesIn(folder) : undefined;
    const unsent = (entries ?? [])
      .filter((entry) => whole.has(folder) || isImportable(entry))
      .map((entry) => ({ entry, location: pathIn(folder, entry.name) }))
      .filter(({ location }) => !tree.has(location) && !sent.has(location));
    if (entries === undefined || unsent.length > room) continue;
    if (unsent.some(({ location }) => location.includes('\ufffd') || pathProblem(STAND_INS + location) !== null)) continue;
    room -= unsent.length;
    for (const { entry, location } of unsent) {
      if (entry.isSymbolicLink()) tree.add(location);
      else found.entries.set(location, entry.isDirectory() ? 'folder' : 'file');
    }
    (whole.has(folder) ? found.complete : found.importable).push(folder);
  }
  return found;
}

/** The links among these paths whose targets a file set cannot hold, with those targets. */
export function restoredLinks(locations: Iterable<string>, workdir: string): CaptureIndex['links'] {
  return [...locations].sort().flatMap((location): CaptureIndex['links'] => {
    const target = ifPossible(() => readlinkSync(location));
    const name = location.slice(location.startsWith(`${workdir}/`) ? workdir.length + 1 : 1);
    return target === undefined || target.length > 1024 || linkProblem(name, target) === null ? [] : [[location, target]];
  });
}

/** The last part of the bundle of captured files. */
export function packStandIns(
  { times }: Packing,
  { entries, complete, importable }: StandIns,
  rest: Pick<CaptureIndex, 'absent' | 'links'>,
): PackedObject {
  const index = Buffer.from(JSON.stringify({ complete, importable, ...rest } satisfies CaptureIndex));
  const file = (path: string, size: number, sha256: string): Entry => ({ type: 'file', path, size, sha256, executable: false });
  const listed = [file(CAPTURE_INDEX, index.length, sha256Of(index))];
  for (const [location, type] of entries) {
    const path = STAND_INS + location;
    listed.push(type === 'file' ? file(path, 0, EMPTY) : { type, path });
    if (type === 'folder') times.set(path, ifPossible(() => lstatSync(location).mtimeMs) ?? 0);
  }
  return bytesObject(Buffer.concat([encodeListing(sortEntries(listed)), index]));
}
