import { accessSync, constants } from 'node:fs';
import path from 'node:path';

import { belongsToMachine } from '#contract/environments/machine-paths.ts';
import { ifPossible } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { TrialResult } from './capture-host.ts';
import type { SecretFiles } from './secret-files.ts';
import type { UserDisk } from './user-disk.ts';

/** A folder in which a trial tries more names counts as listed, because a shard's record has no room for as many of its own. */
const MAX_TRIED_NAMES = 500;

const stepsOf = (location: string): string[] => parentsOf(`${location}/`).slice(1);

/** Collects what a trial uses, and withholds what looks secret. The sandbox gives paths without links. */
export class TrialObserver {
  readonly wanted: readonly string[];
  readonly #found = {
    used: new Set<string>(),
    files: new Set<string>(),
    listed: new Set<string>(),
    imported: new Set<string>(),
    absent: new Set<string>(),
    withheld: new Set<string>(),
  };
  readonly #written = new Set<string>();
  readonly #triedNames = new Map<string, number>();
  readonly #hidden = new Set<string>();
  readonly #missed = new Set<string>();
  readonly #secrets: SecretFiles;
  readonly #disk: UserDisk;
  readonly #awaited: readonly string[];

  /**
   * @param wanted what earlier trials of the same shard have lacked
   * @param awaited what the shard has lacked
   */
  constructor(secrets: SecretFiles, disk: UserDisk, wanted: readonly string[] = [], awaited: readonly string[] = []) {
    this.#awaited = awaited;
    this.#secrets = secrets;
    this.#disk = disk;
    this.wanted = wanted;
  }

  readonly onHidden = (location: string): void => void this.#hidden.add(location);

  readonly allows = (location: string): boolean => {
    if (this.#disk.excluded.has(location)) return false;
    const isSecret = !belongsToMachine(location) && this.#secrets.hasAt(location);
    if (isSecret) this.#found.withheld.add(location);
    else this.#use(location);
    return !isSecret;
  };

  readonly onUse = (kind: string, location: string): void => {
    const { listed, imported } = this.#found;
    if (kind === 'created' || kind === 'replaced') this.#written.add(location);
    // A shard needs the file for its replacement to be applied.
    if (kind === 'replaced' && this.#awaited.includes(location)) this.#use(location);
    if (kind === 'missing' || kind === 'created' || kind === 'replaced') return this.#tryName(location);
    // Its stand-in can be removed as well, unless a shard needs the file for its deletion to be applied.
    if (kind === 'removed' && listed.has(path.dirname(location)) && !this.#awaited.includes(location)) return;
    if (this.#use(location) && (kind === 'listed' || kind === 'imported')) (kind === 'listed' ? listed : imported).add(location);
  };

  /** Returns false for what belongs to the machine, and for what only the trial has created. */
  #use(location: string): boolean {
    const entry = belongsToMachine(location) ? undefined : this.#disk.entryAt(location);
    if (typeof entry !== 'object') return false;
    this.#found.used.add(location);
    if (entry.stats.isSymbolicLink()) this.#disk.excluded.addLinksTo(location);
    if (entry.stats.isFile()) this.#found.files.add(location);
    return true;
  }

  #tryName(location: string): void {
    const steps = stepsOf(location);
    for (const step of steps) if (this.#hidden.has(step)) this.#missed.add(step);
    const top = steps.find((step) => typeof this.#disk.entryAt(step) !== 'object');
    if (top !== undefined && this.#disk.entryAt(top) === undefined) this.#found.absent.add(top);
    const folder = path.dirname(top ?? location);
    const count = (this.#triedNames.get(folder) ?? 0) + 1;
    this.#triedNames.set(folder, count);
    if (count === MAX_TRIED_NAMES) this.onUse('listed', folder);
  }

  /** The number of paths that the trial has used, if these are among them. */
  countWith(awaited: readonly string[]): number | undefined {
    const { used, withheld } = this.#found;
    return awaited.every((location) => used.has(location) || withheld.has(location)) ? used.size : undefined;
  }

  /** What another trial should have in `wanted`: hidden entries, and after a failure the folders that the overlay may have refused to change. */
  lacked(hasFailed: boolean): string[] {
    const isForeign = (step: string): boolean => {
      const { uid, gid } = this.#disk.find(step)?.stats ?? {};
      return uid !== undefined && (uid !== process.getuid?.() || gid !== process.getgid?.());
    };
    const isRefused = (folder: string): boolean =>
      stepsOf(folder).slice(1).some(isForeign) && ifPossible(() => (accessSync(folder, constants.W_OK), true)) === true;
    const folders = hasFailed ? new Set(Array.from(this.#written, (location) => path.dirname(location))) : [];
    return [...this.#missed, ...[...folders].filter(isRefused)].filter((location) => !this.wanted.includes(location));
  }

  get findings(): Omit<TrialResult, 'wasCut' | 'failure'> {
    const { used, files, listed, imported, absent, withheld } = this.#found;
    // The names of temporary files differ in each run.
    const lasting = [...absent].filter((location) => !this.#written.has(location));
    return { used: [...used], files: [...files], listed: [...listed], imported: [...imported], absent: lasting, withheld: [...withheld] };
  }
}
