import { lstatSync, realpathSync } from 'node:fs';
import path from 'node:path';

import { isSystemPath, surroundingsOf } from '#contract/environments/machine-paths.ts';
import { ifPossible } from '#runtime/errors.ts';
import { literalStartOf } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { isPackageFile } from '#runtime/secrets/looks-secret.ts';

import { INSTALLED } from '../missed/counted-paths.ts';
import { excludedAnywhereBy, excludedBy, excludedOutsideBy } from '../pack/excluded.ts';
import { pathBelow, withRealParent } from '../pack/find-inputs.ts';
import { isFolder } from '../pack/walk-files.ts';

const SYSTEM_SOFTWARE = /^(\/usr(\/local)?|\/opt(\/[^/]+)*)?\/(s?bin|lib(x?32|64|exec)?|include|jars)(\/|$)|^\/usr(\/local)?\/share(\/|$)/;

/** A pattern such as `tests` or `*.json` means the user's own files. */
function isSoftware(location: string, workdir: string): boolean {
  const isOfSystem = SYSTEM_SOFTWARE.test(location) && pathBelow(surroundingsOf(workdir), location) === null;
  const isInstalled = location.split(/\/(?=\.)/).some((rest) => INSTALLED.test(rest));
  const isConda = (folder: string): boolean => pathBelow(folder, workdir) === null && isFolder(`${folder}/conda-meta`);
  return isOfSystem || isInstalled || isPackageFile(location) || parentsOf(location).some(isConda);
}

/** Applies a job's `exclude` to real paths. One outside the project also has the names under which the known links lead to it. */
export class ExcludedPaths {
  readonly #workdir: string;
  readonly #isEmpty: boolean;
  readonly #matches: (name: string) => boolean;
  readonly #matchesOutside: ((name: string) => boolean) | undefined;
  readonly #matchesAnywhere: (name: string) => boolean;
  /** By the real path at which they end. */
  readonly #links = new Map<string, Set<string>>();

  constructor(workdir: string, patterns: readonly string[] = []) {
    this.#workdir = workdir;
    this.#isEmpty = patterns.length === 0;
    this.#matches = excludedBy(patterns);
    this.#matchesOutside = excludedOutsideBy(patterns);
    this.#matchesAnywhere = excludedAnywhereBy(patterns);
    for (const pattern of patterns) this.addLinksTo(path.join(workdir, literalStartOf(pattern)));
  }

  get links(): string[] {
    return [...this.#links.values()].flatMap((links) => [...links]);
  }

  /** Learns the links among the parts of a path that lead out of the project. */
  addLinksTo(location: string): void {
    for (let step = location; !this.#isEmpty && step !== path.dirname(step); step = path.dirname(step)) {
      const end = ifPossible(() => lstatSync(step).isSymbolicLink() && realpathSync(step));
      // The program of an excluded environment is a link to the system's.
      if (!end || pathBelow(this.#workdir, end) !== null || (isSystemPath(end) && this.has(step))) continue;
      this.#links.set(end, (this.#links.get(end) ?? new Set<string>()).add(withRealParent(step)));
    }
  }

  has(location: string): boolean {
    return this.matchOf(location) !== undefined;
  }

  /** `name`: only a pattern for any depth matches it, outside the project, where the user may not have meant it. */
  matchOf(location: string): 'path' | 'name' | undefined {
    if (this.#isEmpty) return undefined;
    const suffix = isFolder(location) ? '/' : '';
    if (this.#hasAlias(location, suffix, [])) return 'path';
    if (pathBelow(this.#workdir, location) !== null) return undefined;
    const below = path.relative(this.#workdir, location).replaceAll(path.sep, '/') + suffix;
    return this.#matchesAnywhere(below) && !isSoftware(location, this.#workdir) ? 'name' : undefined;
  }

  /** @param passed the links of this alias, which may form a cycle */
  #hasAlias(location: string, suffix: string, passed: readonly string[]): boolean {
    const name = pathBelow(this.#workdir, location);
    if (name !== null) return name !== '' && this.#matches(name + suffix);
    const relative = path.relative(this.#workdir, location).replaceAll(path.sep, '/') + suffix;
    if (this.#matchesOutside?.(relative)) return true;
    const ends = parentsOf(`${location.replaceAll(path.sep, '/')}/`).map((each) => path.normalize(each));
    // A link to a folder above itself gives no new name in the project.
    const linksTo = (end: string): string[] =>
      [...(this.#links.get(end) ?? [])].filter((link) => pathBelow(end, link) === null || pathBelow(this.#workdir, link) !== null);
    return ends.some((end) =>
      linksTo(end).some((link) => !passed.includes(link) && this.#hasAlias(link + location.slice(end.length), suffix, [...passed, link])),
    );
  }
}
