import { lstatSync, readdirSync, readlinkSync, type Stats } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { type Mounts, mountsOfSystem } from '#runtime/os/mounts.ts';

import { pathBelow } from '../pack/find-inputs.ts';

/** Looks up paths that another machine has chosen. A look-up on a network drive could tell a server of it, or send it credentials. */

const MAX_LINKS = 16;

export interface LocalFile {
  /** Its path without links. */
  readonly real: string;
  readonly stats: Stats;
}

/** `remote`: it was not looked up. */
type Answer = LocalFile | 'remote' | undefined;

export class LocalDisk {
  readonly #project: string;
  readonly #mounts: Mounts;
  readonly #known = new Map<string, Answer>();

  /** The user has chosen the `project`, so it is searched wherever it is. */
  constructor(project: string, mounts: Mounts = mountsOfSystem()) {
    this.#project = project;
    this.#mounts = mounts;
  }

  /** A regular file or a folder at an absolute, normalized path. */
  find(location: string): LocalFile | undefined {
    const found = this.#resolve(location, 0);
    return found !== 'remote' && (found?.stats.isFile() === true || found?.stats.isDirectory() === true) ? found : undefined;
  }

  /** The entry of any type at such a path. If it is a link, that is not followed. */
  entryAt(location: string): Answer {
    const parent = this.#resolve(path.dirname(location), 0);
    if (typeof parent !== 'object') return parent;
    const real = path.join(parent.real, path.basename(location));
    const stats = this.#mayLookUp(real) ? ifPossible(() => lstatSync(real, { throwIfNoEntry: false })) : 'remote';
    return typeof stats === 'object' ? { real, stats } : stats;
  }

  namesIn(location: string): string[] {
    const found = this.find(location);
    return (found && ifPossible(() => readdirSync(found.real))) ?? [];
  }

  /** Follows links one at a time, so that each step is checked first. */
  #resolve(location: string, links: number): Answer {
    if (this.#known.has(location)) return this.#known.get(location);
    const above = path.dirname(location);
    const parent = above === location ? { real: location } : this.#resolve(above, links);
    const found = typeof parent === 'object' ? this.#step(path.join(parent.real, location.slice(above.length)), links) : parent;
    this.#known.set(location, found);
    return found;
  }

  #step(real: string, links: number): Answer {
    if (!this.#mayLookUp(real)) return 'remote';
    const stats = ifPossible(() => lstatSync(real));
    if (stats?.isSymbolicLink() !== true) return stats && { real, stats };
    const target = links < MAX_LINKS ? ifPossible(() => readlinkSync(real)) : undefined;
    return target === undefined ? undefined : this.#resolve(path.resolve(path.dirname(real), target), links + 1);
  }

  #mayLookUp(real: string): boolean {
    if (pathBelow(real, this.#project) !== null) return true;
    for (let at = real; at !== this.#project; at = path.dirname(at)) {
      const isLocal = this.#mounts.get(process.platform === 'darwin' ? at.toLowerCase() : at);
      if (isLocal !== undefined) return isLocal;
      // On Windows, any other drive may be a share.
      if (at === path.dirname(at)) return process.platform !== 'win32' || /^c:\\$/i.test(at);
    }
    return true;
  }
}
