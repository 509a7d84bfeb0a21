import { type Dirent, lstatSync, readlinkSync } from 'node:fs';
import path from 'node:path';

import { CAPTURE_INDEX, type CaptureIndex, STAND_INS } from '#contract/environments/capture.ts';
import { ifPossible } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { encodeListing, MAX_FILE_SET_ENTRIES, sortEntries } from '#runtime/files/file-set.ts';
import { linkProblem, pathProblem } from '#runtime/files/relative-path.ts';
import { isSecretName, isSecretPath } from '#runtime/secrets/looks-secret.ts';

import type { SystemTree } from '../installed/system-tree.ts';
import { isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { REASONS } from '../pack/left-out.ts';
import { bytesObject, type PackedObject } from '../pack/packed-object.ts';
import { folderEntry, isFolder } from '../pack/walk-files.ts';
import { type CaptureList, listsProject, namesDownloads } from './capture-list.ts';
import { type FirstUpload, hasGridFiles, isRepeatable } from './first-upload.ts';

/** Gives a folder the names of all its present entries, so that it lists in a shard as it does here. */

const EMPTY = sha256Of(new Uint8Array());
/** For a folder that no trial has listed. */
const MAX_UNLISTED_NAMES = 1000;
const MODULE_FILE = /^[^.]+\.(py|pyc|([\w-]+\.)?so)$|\.(dist|egg)-info$/;

export interface StandIns extends Pick<CaptureIndex, 'complete' | 'importable'> {
  /** By their absolute paths. */
  readonly entries: ReadonlyMap<string, 'file' | 'folder' | 'link'>;
}

function isImportable(entry: Dirent): boolean {
  return MODULE_FILE.test(entry.name) || (!entry.isFile() && !entry.name.includes('.') && entry.name !== '__pycache__');
}

/** The path at which a shard has a local one. */
function inShard({ workdir, view }: FirstUpload, location: string): string {
  const name = view.workdir === workdir ? null : pathBelow(workdir, location);
  return name === null ? location : path.posix.join(view.workdir, name);
}

/**
 * The entries whose names would change the key of a cached job at most runs: the downloads, and the shards' own files. If nothing can
 * repair the job, it has those that its command may need.
 */
function changingPaths(first: FirstUpload): Set<string> {
  const { packing, job, workdir, disk, shardFiles } = first;
  const written = [...packing.written.keys()];
  if (isRepeatable(first)) return new Set(written);
  const isInRoot = (location: string): boolean => path.dirname(location) === workdir;
  const hasDownloads = written.some((location) => isInRoot(location) && !disk.isWrittenByCli(location));
  const isNamed = namesDownloads(workdir, job.run, hasDownloads);
  const isListed = listsProject(workdir, job.run);
  const own = shardFiles.map(({ location }) => location).filter((location) => !MODULE_FILE.test(path.basename(location)));
  return new Set([...written.filter((each) => !(isNamed && isInRoot(each))), ...own.filter((each) => !(isListed && isInRoot(each)))]);
}

/**
 * Returns the stand-ins for the unsent entries of the listed folders, and of those that a plain job has in part. It may add their links to
 * the tree. A folder whose names are too many is not complete, so a shard reports its listing.
 */
export function selectStandIns(
  first: FirstUpload,
  { listed, imported }: Pick<CaptureList, 'listed' | 'imported'> = { listed: [], imported: [] },
  tree?: SystemTree,
): StandIns {
  const { packing, job, spec, workdir, view, disk, sent, others, shardFiles, shardFolders } = first;
  const found = { complete: [] as string[], importable: [] as string[], entries: new Map<string, 'file' | 'folder' | 'link'>() };
  // Only a watched command is refused a stand-in, and a session would save one as an empty file.
  if (!packing.isChecked(job)) return found;
  // The stand-ins have folders of their own.
  let room = (MAX_FILE_SET_ENTRIES - (tree === undefined ? 0 : tree.files.size + tree.links.size + tree.folders.size)) / 2;
  // The names are part of the cache's key, so a cached job gets only those that it is known to need, if a repair can add the others.
  const isKeyed = spec.cache === true && !hasGridFiles(spec);
  const isCached = isKeyed && isRepeatable(first);
  const changing = isKeyed ? changingPaths(first) : new Set<string>();
  // A shard reports its listing of these.
  const changingFolders = new Set(Array.from(changing, (location) => path.dirname(location)));
  const own = new Set(isCached ? shardFiles.map(({ location }) => location) : []);
  const tried = new Set([...listed, ...imported].filter((folder) => folder === '/' || tree?.folders.has(folder)).sort());
  const whole = new Set(isKeyed ? listed : tried);
  const isBare = job.workdir === false || !isFolder(path.resolve(packing.folder, job.workdir ?? '.'));
  const folders = new Set([...(isBare || isCapturedInAdvance(job) ? [] : [workdir]), ...tried]);
  // A step gets such a file from its source.
  const isStale = (entry: Dirent, location: string): boolean =>
    entry.isFile() && packing.options.pipeline?.sourceOf(pathBelow(workdir, location) ?? '') !== undefined;
  // Downloads are named at any depth, so that a search of the project needs no repair because of an earlier run.
  const downloads = new Set<string>();
  for (const folder of folders) {
    if (downloads.has(folder) && !tried.has(folder) && found.entries.size > MAX_UNLISTED_NAMES) continue;
    const entries = disk.entriesIn(folder)?.map((entry) => ({ entry, location: path.join(folder, entry.name) }));
    if (entries === undefined) continue;
    const isGiven = (location: string): boolean => sent.has(location) || (others.has(location) && !shardFolders.has(location));
    for (const { entry, location } of isCapturedInAdvance(job) || pathBelow(workdir, folder) === null ? [] : entries) {
      if (!entry.isDirectory()) continue;
      if (spec.cache !== true && (downloads.has(folder) || packing.written.has(location))) downloads.add(location);
      if (isGiven(location) || shardFolders.has(location) || downloads.has(location)) folders.add(location);
    }
    const hasPython = entries.some(({ entry }) => entry.name.endsWith('.py')) || (folder === workdir && /python/.test(String(job.run)));
    if (isCached && !tried.has(folder) && !hasPython) continue;
    const omitsChanging = changingFolders.has(folder) && !whole.has(folder);
    const isOmitted = (entry: Dirent, location: string): boolean => isStale(entry, location) || (omitsChanging && changing.has(location));
    const all = entries.filter(({ entry, location }) => !tree?.has(location) && !isGiven(location) && !isOmitted(entry, location));
    const isWhole = whole.has(folder) || (!isCached && all.length <= MAX_UNLISTED_NAMES);
    const wanted = isWhole ? all : all.filter(({ entry, location }) => isImportable(entry) && (entry.isFile() || !own.has(location)));
    const isValid = (location: string): boolean =>
      !location.includes('\ufffd') && pathProblem(STAND_INS + inShard(first, location)) === null;
    // No module has such a name, so only another listing than Python's is reported.
    const unsent = wanted.filter(({ location }) => isValid(location));
    if (unsent.length > (tried.has(folder) ? room : Math.min(room, MAX_UNLISTED_NAMES))) continue;
    if (unsent.length < wanted.length && !isValid(path.join(folder, '__init__.py'))) continue;
    room -= unsent.length;
    // If only the project counts, nothing but a stand-in shows that a shard has followed a link out of it.
    const hasLinks = tried.has(folder) && view.scope !== 'project';
    for (const { entry, location } of unsent) {
      if (!entry.isSymbolicLink()) found.entries.set(location, entry.isDirectory() ? 'folder' : 'file');
      else if (hasLinks) tree?.add(location);
      else found.entries.set(location, 'link');
    }
    (isWhole && !omitsChanging && unsent.length === wanted.length ? found.complete : found.importable).push(folder);
  }
  return found;
}

/** The job's links whose targets a file set cannot hold, with those targets. These mean nothing unless a shard has this machine's paths. */
export function restoredLinks({ workdir, view, others }: FirstUpload, captured: Iterable<string> = []): CaptureIndex['links'] {
  const locations = view.workdir === workdir && process.platform === 'linux' ? new Set([...captured, ...others]) : [];
  return [...locations].sort().flatMap((location): CaptureIndex['links'] => {
    const target = ifPossible(() => readlinkSync(location));
    const name = location.slice(location.startsWith(`${workdir}/`) ? workdir.length + 1 : 1);
    return target === undefined || target.length > 1024 || linkProblem(name, target) === null ? [] : [[location, target]];
  });
}

/** Java, `ls -l` and searches look at each entry of a folder, without reading it. `found` are the secrets that trials have met. */
function attributesOfSecrets(
  { packing, workdir }: FirstUpload,
  entries: StandIns['entries'],
  found: ReadonlySet<string>,
): Pick<CaptureIndex, 'attributes'> {
  const withheld = new Set(packing.leftOut.flatMap(({ path: name, reason }) => (reason === REASONS.secret ? name : [])));
  const attributes = [...entries].flatMap(([location, type]): NonNullable<CaptureIndex['attributes']> => {
    const base = path.basename(location);
    const isCandidate = type === 'file' && (withheld.size > 0 || base.startsWith('.') || !location.startsWith(workdir + path.sep));
    const inProject = isCandidate ? pathBelow(workdir, location) : null;
    const name = inProject ?? location;
    const isSecret =
      inProject === null ? isCandidate && isSecretName(base) : withheld.has(name) || (base.startsWith('.') && isSecretPath(base));
    if (!isSecret && !found.has(location)) return [];
    const stats = ifPossible(() => lstatSync(location));
    // A stand-in would fail the test whether it can be executed.
    return stats === undefined || stats.mode & 0o111 ? [] : [[name, stats.size, Math.floor(stats.mtimeMs), stats.mode]];
  });
  return attributes.length === 0 ? {} : { attributes: attributes.slice(0, MAX_UNLISTED_NAMES) };
}

/** The last part of the bundle of captured files. */
export function packStandIns(
  first: FirstUpload,
  { entries, ...folders }: StandIns,
  { links: restored, ...given }: Pick<CaptureIndex, 'absent' | 'links' | 'changeTimes'>,
  withheld: readonly string[] = [],
): PackedObject {
  const [complete = [], importable = []] = [folders.complete, folders.importable].map((all) =>
    all.map((each) => inShard(first, each)).sort(),
  );
  // Windows could not unpack a bundle with these links.
  const unsentLinks = [...entries].flatMap(([location, type]): CaptureIndex['links'] =>
    type === 'link' ? [[inShard(first, location), STAND_INS]] : [],
  );
  const links = [...restored, ...unsentLinks];
  const index = Buffer.from(
    JSON.stringify({
      complete,
      importable,
      ...given,
      links,
      ...attributesOfSecrets(first, entries, new Set(withheld)),
    } satisfies CaptureIndex),
  );
  const file = (name: string, size: number, sha256: string): Entry => ({ type: 'file', path: name, size, sha256, executable: false });
  const listed = [file(CAPTURE_INDEX, index.length, sha256Of(index))];
  for (const [location, type] of entries) {
    const name = STAND_INS + inShard(first, location);
    if (type === 'file') listed.push(file(name, 0, EMPTY));
    if (type !== 'folder') continue;
    const { mode = 0o755, mtimeMs = 0 } = ifPossible(() => lstatSync(location)) ?? {};
    listed.push(folderEntry(name, mode));
    first.packing.times.set(name, mtimeMs);
  }
  return bytesObject(Buffer.concat([encodeListing(sortEntries(listed)), index]));
}
