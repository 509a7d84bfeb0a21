import { type Dirent, readdirSync, realpathSync, type Stats } from 'node:fs';
import path from 'node:path';

import { belongsToMachine, linkedFolderOf, pathIn } from '#contract/environments/machine-paths.ts';
import { isClientRecord, REPLACED_FOLDER } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { type Mounts, mountsOfSystem } from '#runtime/os/mounts.ts';
import { clientCache } from '#runtime/programs/locations.js';

import { LocalDisk } from '../missed/local-disk.ts';
import { pathBelow, withRealParent } from '../pack/find-inputs.ts';
import { ExcludedPaths } from './excluded-paths.ts';

const SCANS = withRealParent(clientCache('scans'));

/** Sockets, FIFOs and devices belong to the machine. */
export function isOrdinary(entry: Dirent | Stats): boolean {
  return entry.isFile() || entry.isDirectory() || entry.isSymbolicLink();
}

/** The disk whose answers a shard must get: all local drives, and those of the project and the home folder. */
export class UserDisk extends LocalDisk {
  /** What the user has hidden from shards. */
  readonly excluded: ExcludedPaths;
  /** As in `JobOrigin`. It grows with `noteLink`. */
  readonly linkedFolders: string[] = [];
  readonly #written: ReadonlySet<string>;
  readonly #workdir: string;
  readonly #home: string;

  /**
   * @param written the folders and files to which the CLI writes
   * @param exclude the job's patterns
   */
  constructor(
    workdir: string,
    home: string,
    written: readonly string[] = [],
    mounts: Mounts = mountsOfSystem(),
    exclude?: readonly string[],
  ) {
    const own = [workdir, ifPossible(() => realpathSync(home)) ?? home];
    super(
      workdir,
      new Map(Array.from(mounts, ([point, isLocal]) => [point, isLocal || own.some((each) => pathBelow(point, each) !== null)])),
    );
    this.#written = new Set([...written.filter((location) => pathBelow(workdir, location)), path.join(workdir, REPLACED_FOLDER), SCANS]);
    this.excluded = new ExcludedPaths(workdir, exclude);
    this.#workdir = workdir;
    this.#home = own[1] ?? home;
  }

  /** Learns where this path leads, if it is a link of the project. */
  noteLink(location: string): void {
    const end = pathBelow(this.#workdir, location) ? this.find(location)?.real : undefined;
    const folder = end && pathBelow(this.#workdir, end) === null ? linkedFolderOf(end, this.#home) : undefined;
    if (folder !== undefined && !this.linkedFolders.includes(folder)) this.linkedFolders.push(folder);
  }

  /** Whether this run writes to this path of the project, or it is in the CLI's cache. Neither is captured. */
  isWrittenByCli(location: string): boolean {
    const folder = path.dirname(location);
    if (path.basename(location) === REPLACED_FOLDER) return true;
    return this.#written.has(location) || (folder !== location && this.isWrittenByCli(folder));
  }

  get written(): readonly string[] {
    return [...this.#written];
  }

  /** The entries of a real folder that a shard must see. Undefined if it cannot be listed. */
  entriesIn(folder: string): Dirent[] | undefined {
    const isCompared = (entry: Dirent, location = pathIn(folder, entry.name)): boolean =>
      isOrdinary(entry) &&
      !belongsToMachine(location) &&
      !isClientRecord(entry.name) &&
      !this.excluded.has(location) &&
      (!this.isWrittenByCli(location) || this.isWrittenByCli(folder));
    return ifPossible(() => readdirSync(folder, { withFileTypes: true }))?.filter((entry) => isCompared(entry));
  }
}
