import { chmodSync, cpSync, linkSync, lstatSync, mkdirSync, rmdirSync, rmSync, type Stats, symlinkSync, unlinkSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import path from 'node:path';

import { type Conflict, mergeChanges, type Side, sortChanges } from '#contract/exec/merge-changes.ts';
import { ABSENT, type Change, filesOf, FOLDER, type Item, SessionChanges, UNSAVED, versionOf } from '#contract/exec/workspace.ts';
import { STAGING_PREFIX } from '#contract/jobs/results-layout.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { isGit, linkProblem, outputPathProblem, parentsOf } from '#runtime/files/relative-path.ts';
import { stageContents } from '#runtime/files/stage-contents.ts';
import { windowsNamesProblem } from '#runtime/files/windows-names.ts';
import { renameSync } from '#runtime/programs/rename-sync.js';

import type { GridClient } from '../grid-client.ts';
import { resumingOpener } from '../results/resume-output.ts';
import { rememberApplied } from './applied-record.ts';
import { keepGroup } from './keep-group.ts';
import { ProjectFiles } from './project-files.ts';

export interface ApplyOptions {
  /** Whether to change hidden files too, which other programs may run or trust. A function gets their outermost hidden paths. Default: no. */
  readonly hidden?: boolean | ((paths: readonly string[]) => Promise<boolean>) | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface AppliedChanges {
  readonly folder: string;
  /** The path of a folder ends with a slash. */
  readonly changes: readonly { readonly path: string; readonly action: 'added' | 'changed' | 'deleted' }[];
  readonly conflicts: readonly Conflict[];
  /** The hidden paths that were not allowed, the changes that are never applied, and those that could not be made. */
  readonly hidden: readonly string[];
  readonly refused: readonly { readonly path: string; readonly reason: string }[];
  readonly failed: readonly { readonly path: string; readonly reason: string }[];
  /** For a job whose results may leave out a written file: the folder that keeps the deleted and replaced files. */
  readonly formerVersions?: string | undefined;
  /** For a job: the files that its shards have left in temporary and hidden folders outside the project. Only a download has them. */
  readonly outside?: readonly string[];
}

/** The changes of a session or a job. */
export interface ChangeSource {
  readonly side: Side;
  readonly changes: readonly Change[];
  /** The permissions that items get, if the source knows them. */
  readonly modes?: ReadonlyMap<Item, number>;
  /** Provides the verified contents of the changes' files, by path. `staging` is a private folder for them. */
  stage(changes: readonly Change[], staging: string): Promise<ReadonlyMap<string, string>>;
  /** The deletions and replacements that must not be made while the changes of these paths are not. */
  unsafeChanges?(unapplied: readonly string[]): AppliedChanges['refused'];
  /** Gets the changes that the folder now has. */
  onApplied?(changes: readonly Change[]): void;
}

const outermost = (name: string, test: (part: string) => boolean): string | undefined =>
  parentsOf(`${name}/`).find((each) => test(path.posix.basename(each)));
const isBelow = (name: string, paths: Pick<Set<string>, 'has'>): boolean => parentsOf(`${name}/`).some((each) => paths.has(each));
const hiddenPartOf = (name: string): string | undefined => outermost(name, (part) => /^\p{Cf}*\./u.test(part));

/** A device chose the paths and the targets of links. */
function refusalOf({ path: name, after }: Change): AppliedChanges['refused'][number] | undefined {
  const git = outermost(name, isGit);
  if (git !== undefined) return { path: git, reason: 'it belongs to Git' };
  const reason =
    outputPathProblem(name) ??
    (process.platform === 'win32' ? windowsNamesProblem([name]) : null) ??
    (after?.type === 'link' ? linkProblem(name, after.target.replaceAll('\\', '/').replace(/^\w:/, '/')) : null) ??
    (after?.type === 'link' && after.target.split(/[\\/]/).some(isGit) ? 'the link leads into .git' : null);
  return reason === null ? undefined : { path: name, reason };
}

/** `applyFrom` for an ended session. @throws GridError CONFLICT if the job is no session or has not ended */
export async function applyChanges(
  client: Pick<GridClient, 'sessionChanges' | 'sessionPart'>,
  job: string,
  folder: string,
  options: ApplyOptions = {},
): Promise<AppliedChanges> {
  const { id, changes, parts, postponed = [] } = SessionChanges.parse(await client.sessionChanges(job));
  const openPart = resumingOpener((part, ended, range, headers) => client.sessionPart(job, part, ended, range, headers), options);
  async function* open(part: number): AsyncGenerator<Uint8Array> {
    yield* await openPart(part, parts[part]?.size ?? 0);
  }
  const source: ChangeSource = {
    side: 'session',
    changes,
    stage: (merged, staging) => stageContents(filesOf(merged), open, staging, 0o777),
    onApplied: (written) => rememberApplied(folder, id, written),
  };
  const applied = await applyFrom(source, folder, options);
  return { ...applied, failed: [...applied.failed, ...postponed.map((name) => ({ path: name, reason: UNSAVED }))] };
}

/**
 * Writes changes into a folder. Everything is downloaded and verified first. It replaces and deletes only the versions that the work
 * started with, and follows no link. A repeated call completes an interrupted one.
 *
 * @throws GridError BAD_REQUEST if the folder cannot be written
 */
export async function applyFrom(source: ChangeSource, folder: string, { hidden = false, signal }: ApplyOptions): Promise<AppliedChanges> {
  if (folder.split(/[\\/]/).some(isGit))
    throw new GridError('BAD_REQUEST', `${folder} belongs to Git`, { fix: 'use the project’s folder' });
  const { side, modes = new Map<Item, number>() } = source;
  // The submission has generated folders such as `.corpgrid-python`.
  const own = source.changes.filter((change) => !change.path.toLowerCase().startsWith('.corpgrid-'));
  const refused = new Map(own.flatMap((change) => refusalOf(change) ?? []).map((refusal) => [refusal.path, refusal]));
  const safe = own.filter((change) => refusalOf(change) === undefined);
  let staging: string | undefined;
  try {
    const local = await new ProjectFiles(folder).read(safe.map((change) => change.path));
    const merge = (given: readonly Change[]) => {
      const { changes, conflicts } = mergeChanges(given, local, side);
      return { changes: sortChanges([...changes, ...modeChanges(folder, local, given, modes)]), conflicts };
    };
    const parents = new Set(merge(safe).conflicts.map((conflict) => parentsOf(conflict.path).at(-1) ?? ''));
    // An earlier call may have written the other side of a conflict already.
    await local.read([...parents].flatMap((parent) => local.childrenOf(parent)).filter((name) => name.includes(`.${side}`)));
    const asked = [...new Set(merge(safe).changes.flatMap((change) => hiddenPartOf(change.path) ?? []))];
    const isAllowed = asked.length === 0 || (typeof hidden === 'boolean' ? hidden : await hidden(asked));
    const allowed = new Set(safe.filter((change) => isAllowed || hiddenPartOf(change.path) === undefined));
    const unsafe = source.unsafeChanges?.(source.changes.flatMap((change) => (allowed.has(change) ? [] : change.path))) ?? [];
    for (const refusal of unsafe) refused.set(refusal.path, refusal);
    const staying = new Set(unsafe.flatMap((refusal) => parentsOf(`${refusal.path}/`)));
    const wanted = [...allowed].filter(({ path: name, after }) => (after ? !isBelow(name, refused) : !staying.has(name)));
    const { changes, conflicts } = merge(wanted);
    staging = await mkdtemp(path.join(folder, STAGING_PREFIX));
    const failed = write(folder, staging, local, changes, await source.stage(changes, staging), modes);
    const unwritten = new Set([...failed.keys(), ...(failed.size === 0 ? [] : conflicts.map((conflict) => conflict.path))]);
    source.onApplied?.(wanted.filter((change) => !isBelow(change.path, unwritten)));
    return {
      folder,
      changes: changes.flatMap((change) => (isBelow(change.path, failed) ? [] : describe(change))),
      conflicts,
      hidden: isAllowed ? [] : asked,
      refused: [...refused.values()],
      failed: Array.from(failed, ([name, reason]) => ({ path: name, reason })),
    };
  } catch (cause) {
    if (cause instanceof GridError || signal?.aborted === true) throw cause;
    const fix = 'check that you may write to the folder and that it has enough free space, and apply again';
    throw new GridError('BAD_REQUEST', `nothing was applied to ${folder}: ${messageOf(cause)}`, { fix, cause });
  } finally {
    if (staging !== undefined) await rm(staging, { recursive: true, force: true });
  }
}

/** The message of a system error ends with the call and its paths, which may be those of staged files. */
function reasonOf(error: unknown): string {
  if (!(error instanceof Error && 'syscall' in error)) return messageOf(error);
  return `${error.message.split(', ', 1)[0]}. Correct that, and apply the changes again`;
}

/** The deletions that make room for a change of type, or for a name that the file system may take for the same one. */
function obstaclesIn(changes: readonly Change[]): Set<Change> {
  const keyOf = (name: string): string => name.normalize().toLowerCase();
  const created = changes.filter(({ before, after }) => after !== undefined && before[0] !== versionOf(after));
  const taken = new Set(created.map((change) => keyOf(change.path)));
  return new Set(changes.filter(({ path: name, after }) => !after && parentsOf(`${name}/`).some((each) => taken.has(keyOf(each)))));
}

function describe({ path: name, before: [before], after }: Change): AppliedChanges['changes'][number] {
  const isFolder = after === undefined ? before === FOLDER : after.type === 'folder';
  return { path: isFolder ? `${name}/` : name, action: after === undefined ? 'deleted' : before === ABSENT ? 'added' : 'changed' };
}

/** The permissions of a local file or folder after a change that has no mode. A private file stays private. */
function modeAfter(present: number, after: Item): number {
  const isExecutable = (present & 0o100) !== 0;
  if (after.type !== 'file' || after.executable === isExecutable) return present & 0o777;
  return after.executable ? (present & 0o777) | ((present & 0o444) >> 2) : present & 0o666;
}

/** The changes that leave the local contents as they are, but not their permissions. */
function modeChanges(folder: string, local: ProjectFiles, changes: readonly Change[], modes: ReadonlyMap<Item, number>): Change[] {
  return changes.flatMap(({ path: name, after }) => {
    if (after === undefined || !modes.has(after) || local.versionAt(name) !== versionOf(after)) return [];
    const present = lstatSync(path.join(folder, name)).mode & 0o1777;
    return modes.get(after) === present ? [] : { path: name, before: [versionOf(after)], after };
  });
}

/** Returns a function that puts the file or the empty folder back, in the place of whatever the changes have written there. */
function backUp(location: string, backup: string, stats: Stats): () => void {
  try {
    if (stats.isDirectory()) mkdirSync(backup, stats.mode);
    else linkSync(location, backup);
  } catch {
    cpSync(location, backup, { verbatimSymlinks: true });
  }
  return () => {
    rmSync(location, { recursive: true, force: true });
    renameSync(backup, location);
  };
}

/**
 * Replaces and creates files, and then deletes. If a write fails, all former files stay or return, because that write may have held their
 * contents. Returns the reasons of the failures, by path.
 */
function write(
  folder: string,
  staging: string,
  local: ProjectFiles,
  changes: readonly Change[],
  staged: ReadonlyMap<string, string>,
  modes: ReadonlyMap<Item, number>,
): Map<string, string> {
  const failed = new Map<string, string>();
  const statsOf = (name: string) => lstatSync(path.join(folder, name), { throwIfNoEntry: false });
  function attempt(name: string, step: (location: string) => void): void {
    try {
      if (!parentsOf(name).every((parent) => statsOf(parent)?.isDirectory())) throw new Error('its folder is missing, or is a link');
      step(path.join(folder, name));
    } catch (error) {
      failed.set(name, reasonOf(error));
    }
  }
  const replaced = new Set<string>();
  const backups = new Map<string, () => void>();
  const folderModes: (readonly [string, number])[] = [];
  /** The folder is closed to others before its files arrive, and to its owner afterwards. */
  function protect(name: string, mode: number): void {
    chmodSync(path.join(folder, name), mode | 0o700 | ((statsOf(name)?.mode ?? 0) & 0o2000));
    if ((mode & 0o700) !== 0o700) folderModes.push([name, mode]);
  }
  function replaceOrDelete({ path: name, before, after }: Change, isEarly = false): void {
    if (before[0] === ABSENT) return;
    attempt(name, (location) => {
      const file = staged.get(name);
      if (local.versionAt(name) !== before[0]) throw new Error('it was edited meanwhile');
      const stats = lstatSync(location);
      const mode = after && (modes.get(after) ?? modeAfter(stats.mode, after));
      if (isEarly && !(stats.isDirectory() && after?.type === 'folder'))
        backups.set(name, backUp(location, path.join(staging, `former-${backups.size}`), stats));
      if (stats.isDirectory() && after?.type === 'folder') protect(name, mode ?? stats.mode);
      else if (stats.isDirectory()) return rmdirSync(location);
      else if (file === undefined) return unlinkSync(location);
      else {
        if (stats.isFile()) {
          chmodSync(file, mode ?? stats.mode);
          keepGroup(file, stats);
        }
        renameSync(file, location);
      }
      replaced.add(name);
    });
  }
  const obstacles = obstaclesIn(changes);
  for (const change of changes.toReversed()) if (change.after !== undefined || obstacles.has(change)) replaceOrDelete(change, true);
  for (const { path: name, after } of changes) {
    if (after === undefined || failed.has(name) || replaced.has(name)) continue;
    attempt(name, (location) => {
      if (statsOf(name) !== undefined) throw new Error('another file has this name');
      if (after.type === 'link') return symlinkSync(after.target, location);
      if (after.type === 'file') return renameSync(staged.get(name) ?? '', location);
      mkdirSync(location);
      const mode = modes.get(after);
      if (mode !== undefined) protect(name, mode);
    });
  }
  const deletions = changes.toReversed().filter((each) => each.after === undefined && !obstacles.has(each));
  if (failed.size === 0) for (const change of deletions) replaceOrDelete(change);
  else
    for (const name of [...[...backups.keys()].toReversed(), ...deletions.map((each) => each.path)].filter((each) => !failed.has(each))) {
      failed.set(name, 'another change could not be written');
      attempt(name, () => backups.get(name)?.());
    }
  for (const [name, mode] of folderModes.sort(([a], [b]) => b.length - a.length)) attempt(name, (location) => chmodSync(location, mode));
  return failed;
}
