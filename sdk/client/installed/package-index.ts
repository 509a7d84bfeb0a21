import { realpathSync } from 'node:fs';
import path from 'node:path';

import { type DebianPackage, pathsOf } from '#runtime/os/debian-packages.ts';

const MOVED_TO_USR = /^\/(s?bin|lib\w*)\//;
const PROGRAM_FOLDER = /^\/usr\/(?:share|lib|lib\/[^/]+-linux-[^/]+)\/([^/]+)$/;

/** The installed Debian packages, by their names and their files. It is empty on other systems. */
export class PackageIndex {
  readonly all: readonly DebianPackage[];
  readonly #paths = new Map<DebianPackage, readonly string[]>();
  readonly #owners = new Map<string, DebianPackage[]>();
  readonly #providers: ReadonlyMap<string, readonly { readonly provider: DebianPackage }[]>;

  constructor(all: readonly DebianPackage[]) {
    this.all = all;
    const names = all.flatMap((provider) => [provider.name, ...provider.provides].map((name) => ({ name, provider })));
    this.#providers = Map.groupBy(names, ({ name }) => name);
    const isMerged = realpathSync('/bin') === '/usr/bin';
    for (const owner of all) {
      const paths = pathsOf(owner).map((file) => (isMerged && MOVED_TO_USR.test(file) ? `/usr${file}` : file));
      this.#paths.set(owner, paths);
      for (const file of paths) {
        const owners = this.#owners.get(file);
        if (owners === undefined) this.#owners.set(file, [owner]);
        else owners.push(owner);
      }
    }
  }

  pathsOf(owner: DebianPackage): readonly string[] {
    return this.#paths.get(owner) ?? [];
  }

  /** A folder belongs to each package that has something in it. */
  ownersOf(location: string): readonly DebianPackage[] {
    return this.#owners.get(location) ?? [];
  }

  /** The packages that have or provide one of these names. All installed alternatives count, because the system may use any of them. */
  named(names: readonly string[]): DebianPackage[] {
    return names.flatMap((name) => this.#providers.get(name) ?? []).map(({ provider }) => provider);
  }

  /**
   * Adds the optional parts of the program that `owners` install: the packages that they recommend, and those that add
   * files to the program's folders, such as /usr/lib/libreoffice or /usr/lib/R. `names` are what these folders may be called.
   */
  withExtensions(owners: readonly DebianPackage[]): { readonly packages: DebianPackage[]; readonly names: ReadonlySet<string> } {
    const programs = owners.flatMap((owner) => this.pathsOf(owner)).filter((file) => path.dirname(file) === '/usr/bin');
    const names = new Set([...owners.map(({ name }) => name), ...programs.map((file) => path.basename(file))]);
    const folders = [...this.#owners.keys()].filter((folder) => names.has(PROGRAM_FOLDER.exec(folder)?.[1] ?? ''));
    const recommended = this.named(owners.flatMap(({ recommends }) => recommends));
    return { packages: [...owners, ...recommended, ...folders.flatMap((folder) => this.ownersOf(folder))], names };
  }
}
