import { lstatSync } from 'node:fs';

import { ifPossible } from '#runtime/errors.ts';
import { isShipped } from '#runtime/os/debian-packages.ts';
import { isPackageSource, isSecretFile, startOf } from '#runtime/secrets/looks-secret.ts';

import { type FoundFile, foundFile } from '../pack/found-file.ts';

/** What the distribution has installed. */
const DISTRIBUTED = /^\/(usr\/(s?bin|lib\w*|share|include)|s?bin|lib\w*)\//;

/** Decides which files a captured job and its trial do not get. A file is read again only after it has changed. */
export class SecretFiles {
  /** The files that were judged in this run and do not look secret, with their versions. */
  readonly cleared = new Map<string, string>();
  /** Whether `cleared` has a version that the earlier run did not know. */
  hasRead = false;
  readonly named: readonly string[];
  readonly #earlier: ReadonlyMap<string, string>;

  /** @param named as in `TrialOrder` */
  constructor(earlier: Iterable<readonly [string, string]>, named: readonly string[]) {
    this.#earlier = new Map(earlier);
    this.named = named;
  }

  isNamed(location: string): boolean {
    return this.named.some((each) => (each.endsWith('/') ? location.startsWith(each) : location === each));
  }

  /** Whether the regular file at this real path looks secret. False for anything else. */
  hasAt(location: string): boolean {
    const stats = DISTRIBUTED.test(location) ? undefined : ifPossible(() => lstatSync(location));
    return stats?.isFile() === true && this.has(foundFile('', location, stats));
  }

  has({ location, inode, changedMs, executable }: FoundFile): boolean {
    if (isPackageSource(location) || DISTRIBUTED.test(location) || this.isNamed(location)) return false;
    const version = `${inode} ${changedMs}`;
    if ((this.cleared.get(location) ?? this.#earlier.get(location)) !== version) {
      // In /etc, a file that not everyone may read is private, whatever it contains.
      const isPrivate = (): boolean => location.startsWith('/etc/') && (lstatSync(location).mode & 0o004) === 0;
      const isPublic = (): boolean => location.startsWith('/etc/') && ifPossible(() => isShipped(location)) === true;
      if (ifPossible(() => isPrivate() || (isSecretFile(location, startOf(location), executable) && !isPublic())) === true) return true;
      this.hasRead = true;
    }
    this.cleared.set(location, version);
    return false;
  }
}
