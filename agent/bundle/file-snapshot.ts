import { constants, lstatSync, type Stats } from 'node:fs';
import path from 'node:path';
import { setImmediate as yieldToLoop } from 'node:timers/promises';

import { oneAtATime } from '#runtime/one-at-a-time.ts';

import { hashFile } from './fetch-object.ts';
import { FolderWatch } from './folder-watch.ts';

/** A snapshot with fewer paths compares them all at each check. A larger one watches them, and compares after an event. */
const MIN_WATCHED_PATHS = 64;
/** A write through a memory map or from another machine causes no event, so watched paths are also compared in the background. */
const RESCAN_MS = 60_000;
/** The agent's other work runs after this many paths. */
const PATHS_PER_YIELD = 256;
/** A `quick` check of a large tree without a watch reuses a comparison for this multiple of its duration. */
const REUSE_FACTOR = 20;
const READ_AND_EXECUTE = 0o555;

/** A file in the agent's state folder is not as the agent left it. That is a fault of the machine. */
export class DamagedFileError extends Error {
  constructor(file: string) {
    super(`${file} was changed or removed on its machine: exclude the agent's state folder from virus scanners and disk cleaners`);
  }
}

interface ExpectedFile {
  /** Relative to the snapshot's root, which is ''. */
  readonly path: string;
  readonly size?: number;
  /** Without the hash, a change that keeps the size and the modification time goes unnoticed. */
  readonly sha256?: string | undefined;
}

/** Files that were moved here with their root. They keep the records of their earlier snapshot, so that no damage to them is hidden. */
export interface InheritedRecords {
  readonly snapshot: FileSnapshot;
  readonly files: ReadonlySet<ExpectedFile>;
}

interface SnapshotOptions {
  readonly inherited?: InheritedRecords | undefined;
  /** All folders through which the files can be changed. */
  readonly watches?: () => readonly FolderWatch[];
  /** Added files and new times are no damage. Some sandboxes let Python write its bytecode into an environment. */
  readonly onlyContents?: boolean;
  /** The modification time that the files had when they were verified. One with another is hashed again. */
  readonly verifiedMtimeMs?: number;
}

/** `thorough` compares the paths even without an event. */
export type ScanDepth = 'quick' | 'normal' | 'thorough';

interface RecordedStats extends Pick<Stats, 'ino' | 'size' | 'mode' | 'nlink' | 'mtimeMs' | 'ctimeMs'>, Pick<ExpectedFile, 'sha256'> {
  /** Identifies the attributes that the last `change` has set. */
  readonly label?: number | undefined;
}

let lastId = 0;

/** The attributes of a verified file or tree, by which later damage is noticed without reading it (decision 0079). */
export class FileSnapshot {
  /** Files that are fetched again get a snapshot with a new id. */
  readonly id = (lastId += 1);
  /** The controllers of the runs that use these files. Each is aborted when damage is found. */
  readonly users = new Set<AbortController>();
  readonly #root: string;
  readonly #onlyContents: boolean;
  readonly #watches: () => readonly FolderWatch[];
  readonly #recorded = new Map<string, RecordedStats>();
  readonly #serially = oneAtATime();
  #nextScan: Promise<void> | undefined;
  #scannedVersion: string | null = null;
  #scannedAt = performance.now();
  #reusableUntil = 0;
  #damage: DamagedFileError | null = null;

  private constructor(root: string, watches: () => readonly FolderWatch[], onlyContents: boolean) {
    this.#onlyContents = onlyContents;
    this.#root = root;
    this.#watches = watches;
  }

  /**
   * Records `root`, the entries and the folders between them.
   *
   * @throws DamagedFileError if one is missing, or has another size
   */
  static async take(root: string, entries: readonly ExpectedFile[] = [], options: SnapshotOptions = {}): Promise<FileSnapshot> {
    const { watches = () => [], onlyContents = false, verifiedMtimeMs, inherited } = options;
    const snapshot = new FileSnapshot(root, entries.length < MIN_WATCHED_PATHS ? () => [] : watches, onlyContents);
    // Inherited files were not watched during their move, so the first check compares them.
    if (inherited === undefined) snapshot.#scannedVersion = await FolderWatch.versionOf(snapshot.#watches());
    snapshot.#add({ path: '' });
    for (const [n, entry] of entries.entries()) {
      const { mtimeMs } = snapshot.#add(
        entry,
        inherited?.files.has(entry) === true ? inherited.snapshot.#recorded.get(entry.path) : undefined,
      );
      const wasWritten = (entry.size ?? 0) > 0 && mtimeMs !== (verifiedMtimeMs ?? mtimeMs);
      if (wasWritten && !(await snapshot.#hasItsHash(entry.path))) throw snapshot.#recordDamage(entry.path);
      if ((n + 1) % PATHS_PER_YIELD === 0) await yieldToLoop();
    }
    return snapshot;
  }

  /** The first damage that was found, now or earlier. Never rejects. */
  async damage(depth: ScanDepth = 'normal'): Promise<DamagedFileError | null> {
    if (this.#damage !== null) return this.#damage;
    const version = await FolderWatch.versionOf(this.#watches());
    if (depth === 'quick' && version === null && performance.now() < this.#reusableUntil) return null;
    // The move of a folder above the root causes no event.
    if (depth === 'thorough' || version === null || version !== this.#scannedVersion || this.#compare('') !== 'same')
      await this.#scan(version);
    else if (performance.now() - this.#scannedAt > RESCAN_MS) void this.#scan(version);
    return this.#damage;
  }

  async isIntact(): Promise<boolean> {
    return (await this.damage()) === null;
  }

  /** Lets the agent set the times, the mode or the owner of a path, without hiding earlier damage. It skips a repeated `label`. */
  change(name: string, apply: () => void, label?: number): void {
    if (label !== undefined && this.#recorded.get(name)?.label === label) return;
    const state = this.#compare(name);
    if (state === 'damaged') throw this.#recordDamage(name);
    apply();
    const now = this.#read(name);
    // A ctime of 0 keeps the file `touched`, so that the next scan hashes it.
    if (now !== undefined) this.#recorded.set(name, { ...now, label, ctimeMs: state === 'same' ? now.ctimeMs : 0 });
  }

  #add({ path: name, size, sha256 }: ExpectedFile, now = this.#read(name, sha256)): RecordedStats {
    if (now === undefined || now.size !== (size ?? now.size)) throw this.#recordDamage(name);
    this.#recorded.set(name, now);
    const parent = name.slice(0, Math.max(0, name.lastIndexOf('/')));
    if (!this.#recorded.has(parent)) this.#add({ path: parent });
    return now;
  }

  #read(name: string, sha256 = this.#recorded.get(name)?.sha256): RecordedStats | undefined {
    try {
      const { ino, size, mode, nlink, mtimeMs, ctimeMs } = lstatSync(name === '' ? this.#root : `${this.#root}/${name}`);
      return { ino, size, mode, nlink, mtimeMs, ctimeMs, sha256 };
    } catch {
      return undefined;
    }
  }

  /** `touched`: the file's times have changed, and only its hash can tell a write from a new attribute, such as a virus scanner's mark. */
  #compare(name: string, now = this.#read(name)): 'same' | 'touched' | 'damaged' {
    const known = this.#recorded.get(name);
    if (known === undefined || now?.ino !== known.ino) return 'damaged';
    if ((known.mode & ~now.mode & READ_AND_EXECUTE) !== 0) return 'damaged';
    if (this.#onlyContents && (now.mode & constants.S_IFMT) === constants.S_IFDIR) return 'same';
    if (now.size !== known.size) return 'damaged';
    if (now.mtimeMs !== known.mtimeMs) return this.#onlyContents ? 'touched' : 'damaged';
    if (now.ctimeMs === known.ctimeMs) return 'same';
    // The agent itself links to cached files, and on Windows grants sandboxes access to them.
    if (known.sha256 !== undefined && now.size > 0 && now.nlink === known.nlink && process.platform !== 'win32') return 'touched';
    this.#recorded.set(name, now);
    return 'same';
  }

  /** Compares all files with the snapshot. A running scan may have passed a path before it was damaged, so callers share the next one. */
  #scan(version: string | null): Promise<void> {
    this.#scannedAt = performance.now();
    return (this.#nextScan ??= this.#serially(async () => {
      this.#nextScan = undefined;
      const since = performance.now();
      let count = 0;
      // A file comes before its folder, which changes when the file is removed.
      for (const name of [...this.#recorded.keys()].sort().reverse()) {
        const state = this.#compare(name);
        if (state === 'damaged' || (state === 'touched' && !(await this.#hasItsHash(name)))) return void this.#recordDamage(name);
        if ((count += 1) % PATHS_PER_YIELD === 0) await yieldToLoop();
      }
      this.#scannedVersion = version;
      if (count >= MIN_WATCHED_PATHS) this.#reusableUntil = since + REUSE_FACTOR * (performance.now() - since);
    }));
  }

  async #hasItsHash(name: string): Promise<boolean> {
    const known = this.#recorded.get(name);
    const now = this.#read(name);
    if (known?.sha256 === undefined || now === undefined) return false;
    if ((await hashFile(path.join(this.#root, name)).catch(() => null)) !== known.sha256) return false;
    known.ctimeMs = now.ctimeMs;
    if (this.#onlyContents) known.mtimeMs = now.mtimeMs;
    return true;
  }

  #recordDamage(name: string): DamagedFileError {
    for (const user of this.users) user.abort();
    return (this.#damage ??= new DamagedFileError(path.join(this.#root, name)));
  }
}
