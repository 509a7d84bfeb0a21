import { isUtf8 } from 'node:buffer';
import { lstatSync, readFileSync, readlinkSync, type Stats } from 'node:fs';
import { access, readdir } from 'node:fs/promises';
import path from 'node:path';

import { hashFile } from '#agent/bundle/fetch-object.ts';
import { walkFolder } from '#agent/drivers/process/walk-folder.ts';
import type { TreeFiles } from '#agent/sandbox/process-tree.ts';
import { sortChanges } from '#contract/exec/merge-changes.ts';
import { ABSENT, type Change, filesOf, type Item, MAX_CHANGES, versionOf } from '#contract/exec/workspace.ts';
import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { MAX_FILE_SET_ENTRIES, MAX_LISTING_BYTES } from '#runtime/files/file-set.ts';
import { outputPathProblem, parentsOf, pathProblem } from '#runtime/files/relative-path.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

/** A last save postpones a file of this size: to the result, so that it is stored once, or to a second save, for which there may be no time. */
const MIN_RESULT_BYTES = 64 * MIB;
/** A file that has changed more recently could change again within one tick of its file system's clock. */
const SETTLED_MS = 50;
const MAX_EARLIER_VERSIONS = 8;

export interface ScanRules {
  /** The version of each path in the inputs, and the changes with which the attempt has started. */
  readonly inputs: ReadonlyMap<string, string>;
  readonly start: readonly Change[];
  readonly inputFiles?: readonly { readonly path: string; readonly size: number }[];
  readonly isDeclared: (name: string) => boolean;
  readonly maxBytes: number;
  readonly now: () => number;
  readonly leaveOut: (name: string, reason: string) => void;
}

/** What will have the large files that a scan postpones. */
export type Later = 'result' | 'save';

export interface Scanned {
  readonly changes: readonly Change[];
  /** Where the contents of the changed files are, by hash. A file that was left out has its last saved contents, which are not here. */
  readonly locations: ReadonlyMap<string, string>;
  readonly postponed: string[];
}

const stampOf = ({ ino, size, mtimeMs, ctimeMs }: Stats): string => [ino, size, mtimeMs, ctimeMs].join();

/** The inodes that processes have mapped for writing. The agent can see all of its sandboxes, so it need not flush files as a client does. */
async function mappedInodes(): Promise<Set<number>> {
  const inodes = new Set<number>();
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const maps = ifPossible(() => readFileSync(`/proc/${pid}/maps`, 'latin1')) ?? '';
    for (const [, inode] of maps.matchAll(/w.s \w+ \w+:\w+ (\d+)/g)) inodes.add(Number(inode));
    await shareEventLoop();
  }
  return inodes;
}

/** Finds how a folder differs from the job's inputs. It reads only the files that have changed since its last scan. */
export class ChangeScanner {
  readonly #rules: ScanRules;
  readonly #start: ReadonlyMap<string, Change>;
  readonly #hashes = new Map<string, { readonly stamp: string; readonly sha256: string }>();

  constructor(rules: ScanRules) {
    this.#rules = rules;
    this.#start = new Map(rules.start.map((change) => [change.path, change]));
  }

  /**
   * No process of the program may be able to run meanwhile.
   *
   * @param saved the changes of the last save
   */
  async scan(files: Omit<TreeFiles, 'tmp'>, saved: readonly Change[], later: Later | undefined, signal: AbortSignal): Promise<Scanned> {
    const { inputs, maxBytes, leaveOut } = this.#rules;
    const { found, locked } = await this.#list(files.workdir);
    const earlier = new Map(saved.map(({ path: name, after }) => [name, after]));
    const large = [...filesOf(saved), ...(this.#rules.inputFiles ?? [])].filter(({ size }) => size >= MIN_RESULT_BYTES);
    const savedSizes = new Set(large.map(({ size }) => size));
    const allBytes = [...found.values()].reduce((sum, { size }) => sum + size, 0);
    // This save would delete the earlier file before the result has its successor.
    const replacesLargeFile = filesOf(saved).some(({ path: name, size }) => size >= MIN_RESULT_BYTES && !found.has(name));
    // Links arrive in a result as copies, but only after the files have had their share of its limits.
    const isAllInResult =
      later === 'result' && !replacesLargeFile && found.size < MAX_FILE_SET_ENTRIES / 2 && allBytes < maxBytes - MAX_LISTING_BYTES;
    const mapped = await mappedInodes();
    const changes: Change[] = [];
    const locations = new Map<string, string>();
    const postponed: string[] = [];
    let bytes = 0;
    // What was saved before keeps its place in the list.
    let reserved = [...earlier.keys()].filter((name) => found.has(name)).length;
    const record = (name: string, after: Item | undefined): void => void changes.push(...this.#changeTo(name, after));
    function keepEarlier(name: string, reason?: string): void {
      if (reason !== undefined) leaveOut(name, reason);
      if (earlier.has(name)) record(name, earlier.get(name));
    }
    // Small files near the top come first, so that a data set does not use up the limits before a notebook.
    const order = Array.from(found, ([name, stats]) => ({ name, stats, depth: parentsOf(name).length }));
    for (const { name, stats } of order.sort((a, b) => a.depth - b.depth || a.stats.size - b.stats.size)) {
      signal.throwIfAborted();
      await shareEventLoop();
      const location = path.join(files.workdir, name);
      const wasThere = inputs.has(name) || this.#start.has(name);
      const isUntouched = wasThere && files.changes !== undefined && !lstatSync(path.join(files.changes, name), { throwIfNoEntry: false });
      if (isUntouched && !this.#start.has(name)) continue;
      // A file with the size of an input or a saved file may be that file under a new name.
      const isForResult = isAllInResult && !savedSizes.has(stats.size) && outputPathProblem(name) === null && !inputs.has(name);

      const isPostponed =
        stats.size >= MIN_RESULT_BYTES && (later === 'save' ? !this.#seemsStored(name, earlier, location, stats) : isForResult);
      if (earlier.has(name)) reserved -= 1;
      if (!earlier.has(name) && changes.length + reserved >= MAX_CHANGES)
        leaveOut(name, `would exceed the limit of ${MAX_CHANGES} changed files and folders`);
      else if (stats.isDirectory()) record(name, { type: 'folder' });
      else if (stats.isSymbolicLink()) record(name, { type: 'link', target: readlinkSync(location) });
      else if (isPostponed && !isUntouched) {
        postponed.push(name);
        keepEarlier(name);
      } else {
        const fits = bytes + stats.size <= maxBytes;
        // A sparse file can claim any size, so only an input is hashed beyond the limit.
        const isRead = !isUntouched && (fits || inputs.has(name));
        const item = isRead ? await this.#describe(location, stats, mapped) : isUntouched ? this.#start.get(name)?.after : undefined;
        if (item !== undefined && this.#changeTo(name, item).length === 0) continue;
        if (!fits) keepEarlier(name, `would exceed the limit of ${Math.floor(maxBytes / MIB)} MiB (--max-output, --scratch)`);
        else if (item?.type !== 'file') keepEarlier(name, 'is not readable');
        else {
          record(name, item);
          locations.set(item.sha256, location);
          bytes += item.size;
        }
      }
    }
    for (const name of locked) if (this.#isSaved(name)) leaveOut(name, 'is not readable');
    // A postponed file may be a deleted one under a new name, or its successor, so the second save deletes that.
    const deletedLater = new Set(
      (later === 'save' && postponed.length > 0 ? large : [])
        .filter(({ path: name }) => parentsOf(name).every((parent) => found.get(parent)?.isDirectory() ?? true))
        .flatMap(({ path: name }) => parentsOf(`${name}/`)),
    );
    for (const name of new Set([...inputs.keys(), ...this.#start.keys(), ...earlier.keys()])) {
      if (found.has(name) || !this.#isSaved(name)) continue;
      if (deletedLater.has(name) || parentsOf(name).some((parent) => locked.has(parent))) keepEarlier(name);
      else record(name, undefined);
    }
    return { changes: sortChanges(changes), locations, postponed };
  }

  /** Whether the file has the size and time of its last save, or an earlier scan has found it equal to its input. */
  #seemsStored(name: string, earlier: ReadonlyMap<string, Item | undefined>, location: string, stats: Stats): boolean {
    const item = earlier.get(name);
    if (item?.type === 'file') return item.size === stats.size && item.time === Math.round(stats.mtimeMs * 1_000);
    const known = this.#hashes.get(location);
    return known?.stamp === stampOf(stats) && this.#rules.inputs.get(name)?.endsWith(known.sha256) === true;
  }

  #isSaved(name: string): boolean {
    return this.#start.has(name) || this.#rules.isDeclared(name);
  }

  async #list(root: string): Promise<{ found: Map<string, Stats>; locked: Set<string> }> {
    const found = new Map<string, Stats>();
    const locked = new Set<string>();
    const isComplete = await walkFolder(root, (latin1, stats) => {
      const bytes = Buffer.from(latin1, 'latin1');
      const name = bytes.toString();
      if (stats.isDirectory() && (~stats.mode & 0o500) > 0) locked.add(name);
      if (!this.#isSaved(name) || !(stats.isFile() || stats.isDirectory() || stats.isSymbolicLink())) return true;
      if (isUtf8(bytes) && pathProblem(name) === null) found.set(name, stats);
      else this.#rules.leaveOut(name, 'has a path that is too long or not UTF-8');
      return true;
    });
    // Without its root, everything would count as deleted.
    await access(root);
    if (!isComplete && locked.size === 0) throw new Error('a folder cannot be read');
    return { found, locked: isComplete ? new Set() : locked };
  }

  /** Undefined if the file is not readable. A write through a memory map need not change a file's times. */
  async #describe(location: string, stats: Stats, mapped: ReadonlySet<number>): Promise<Item | undefined> {
    const { ino, size, mode, mtimeMs, ctimeMs } = stats;
    const stamp = stampOf(stats);
    const known = this.#hashes.get(location);
    try {
      const sha256 = known?.stamp === stamp ? known.sha256 : await hashFile(location);
      if (!mapped.has(ino) && this.#rules.now() - ctimeMs > SETTLED_MS) this.#hashes.set(location, { stamp, sha256 });
      const time = Math.min(Math.max(0, Math.round(mtimeMs * 1_000)), Number.MAX_SAFE_INTEGER);
      return { type: 'file', size, sha256, executable: (mode & 0o100) !== 0, time, part: 0, offset: 0 };
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EACCES') return undefined;
      throw error;
    }
  }

  /** None if the path has never had another version. */
  #changeTo(name: string, after: Item | undefined): Change[] {
    const started = this.#start.get(name);
    const later = started === undefined ? [] : [...started.before.slice(1), versionOf(started.after)].slice(-MAX_EARLIER_VERSIONS);
    const before = [this.#rules.inputs.get(name) ?? ABSENT, ...later].filter((version) => version !== versionOf(after));
    return before.length === 0 ? [] : [{ path: name, before, after }];
  }
}
