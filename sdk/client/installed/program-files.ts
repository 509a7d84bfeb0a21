import { type Dirent, existsSync, readdirSync, realpathSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { type DebianPackage, settingsOf } from '#runtime/os/debian-packages.ts';

import { unreadableReason } from '../pack/left-out.ts';
import type { Packing } from '../pack/packing.ts';
import { inspectFiles } from './inspect-files.ts';
import { installationOf, softwareIn, virtualEnvironmentOf } from './installation-folder.ts';
import { behindShim, locateProgram, type Variables } from './locate-program.ts';
import type { PackageIndex } from './package-index.ts';
import type { SystemTree } from './system-tree.ts';

/** What scripts take for granted. Debian has them in its essential packages. */
const BASIC_PROGRAMS =
  'sh bash env awk basename cat chmod cp cut date dirname expr find grep head ln ls mkdir mktemp mv readlink rm sed sleep sort tail tr uname wc xargs';
/** The time zones, and the character sets of Fedora and Arch. */
const BASIC_DATA = ['/usr/share/zoneinfo', '/usr/lib64/gconv', '/usr/lib/gconv'];
const DATA_FOLDERS = ['/usr/lib', '/usr/lib64', '/usr/libexec', '/usr/share'];
const DOCUMENTATION = /^\/usr\/share\/(doc|man|info|lintian|bug)\//;
/** Python would reject its bytecode, because an environment does not keep the times of files. */
const NEVER_SENT = new Set(['.git', '.hg', '.svn', '__pycache__']);
/** Where the installation of a package generates files. Other folders of /var hold the data of users. */
const GENERATED = /^\/(usr\/(lib|libexec|share)\/|opt\/|var\/lib\/(texmf|ghostscript|libreoffice|aspell)\b)/;
/** Where the installation of a package creates links that choose among installed files, such as alternatives and font settings. */
const LINKED = /^\/(usr\/(?!local\b)|etc\/(?!alternatives\b|systemd\b|rc.\.d\b))/;

/** Collects the files that installed programs need (decision 0049). */
export class ProgramFiles {
  readonly packages = new Set<DebianPackage>();
  /** The folders that are sent whole, and the programs that have neither such a folder nor a package. */
  readonly installations = new Set<string>();
  /** The files that the dynamic loader has found. */
  readonly libraries = new Set<string>();
  /** The folders that come first on a shard's PATH. */
  readonly programFolders = new Set<string>();
  /** The real target of each link without a package in the selected folders. */
  readonly #generatedLinks = new Map<string, string>();
  readonly #programs = new Set<string>();
  /** The packages, files, links and folders whose needs were added. */
  readonly #examined = new Set<DebianPackage | string>();
  readonly #packing: Packing;
  readonly #index: PackageIndex;
  readonly #tree: SystemTree;
  readonly #variables: Variables;

  constructor(packing: Packing, index: PackageIndex, tree: SystemTree, variables: Variables) {
    this.#packing = packing;
    this.#index = index;
    this.#tree = tree;
    this.#variables = variables;
  }

  /** Whether this real path is in one of the `installations`. */
  isInstalled(location: string): boolean {
    return [...this.installations].some((folder) => `${location}/`.startsWith(`${folder}/`));
  }

  addBasics(): void {
    this.addPackages(this.#index.all.filter(({ isEssential }) => isEssential));
    // No package depends on these. Without the time zones, a program silently uses UTC.
    this.addPackages(this.#index.named(['tzdata', 'netbase']));
    for (const data of BASIC_DATA) if (this.#index.ownersOf(data).length === 0) this.#walk(data);
    for (const name of BASIC_PROGRAMS.split(' ')) this.#addFile(`/bin/${name}`);
    this.#walk('/usr/lib/locale/C.utf8');
  }

  addPackages(packages: readonly DebianPackage[]): void {
    for (const each of packages) this.packages.add(each);
  }

  addFolder(folder: string): void {
    if (!existsSync(folder) || this.isInstalled(folder)) return;
    this.installations.add(folder);
    this.#walk(folder);
  }

  addProgram(given: string): void {
    const program = behindShim(given, this.#packing.folder, this.#variables);
    this.programFolders.add(path.dirname(program));
    const real = this.#addFile(program);
    const environment = virtualEnvironmentOf(program);
    this.#addInferred(environment);
    if (real === undefined || this.#programs.has(real)) return;
    this.#programs.add(real);
    const owners = this.#index.ownersOf(real);
    if (owners.length === 0) {
      this.#addInferred(installationOf(real));
      this.addFolder(real);
      if (/^\/usr\/(?!local\/)/.test(real)) this.#addNamesakes(path.basename(real));
    }
    if (environment !== undefined) return;
    const { packages, names } = this.#index.withExtensions([...owners, ...this.#index.ownersOf(this.#tree.add(program) ?? '')]);
    this.addPackages(packages);
    if (!real.startsWith('/usr/')) return;
    // `make install`, pip and R put files below /usr/local.
    for (const name of [path.basename(real), ...names]) {
      for (const kind of ['lib', 'libexec', 'share']) this.addFolder(`/usr/local/${kind}/${name}`);
    }
  }

  /** Adds what the selected files need, until nothing is missing. */
  async complete(): Promise<void> {
    for (let before = -1; before < this.#examined.size;) {
      before = this.#examined.size;
      await this.#addPackageFiles();
      this.#addGenerated();
      this.#addLinkTargets();
      await this.#addNeedsOfUnpackaged();
    }
  }

  #addInferred(folder: string | undefined): void {
    for (const part of folder === undefined ? [] : softwareIn(folder, this.#packing.folder)) this.addFolder(part);
  }

  /** Without a package's list of files, a system program gets the folders with its name, such as /usr/lib64/R or /usr/share/perl5. */
  #addNamesakes(program: string): void {
    for (const parent of DATA_FOLDERS.filter((folder) => existsSync(folder))) {
      for (const { name } of this.#entriesOf(parent)) {
        if (name === program || name.replace(/-?[\d.]+$/, '') === program) this.#walk(`${parent}/${name}`);
      }
    }
  }

  /** Returns false if the item was examined before. */
  #markExamined(item: DebianPackage | string): boolean {
    if (this.#examined.has(item)) return false;
    this.#examined.add(item);
    return true;
  }

  #addFile(file: string): string | undefined {
    const real = this.#tree.follow(file);
    if (real !== undefined && this.#tree.files.has(real)) this.addPackages(this.#index.ownersOf(real));
    return real;
  }

  #entriesOf(folder: string): Dirent[] {
    try {
      return readdirSync(folder, { withFileTypes: true }).filter(({ name }) => !NEVER_SENT.has(name));
    } catch (error) {
      this.#tree.refuse(folder, unreadableReason(error));
      return [];
    }
  }

  #walk(given: string): void {
    const location = this.#packing.written.has(given) ? undefined : this.#tree.add(given);
    if (location === undefined || !this.#tree.folders.has(location) || !this.#markExamined(location)) return;
    for (const { name } of this.#entriesOf(location)) this.#walk(`${location}/${name}`);
  }

  async #addPackageFiles(): Promise<void> {
    const added: DebianPackage[] = [];
    for (const each of this.packages) {
      if (!this.#markExamined(each)) continue;
      added.push(each);
      this.addPackages(this.#index.named(each.depends.flat()));
      for (const file of this.#index.pathsOf(each)) if (!DOCUMENTATION.test(file)) this.#tree.add(file);
      if (/^lib(ssl\d|curl)/.test(each.name)) this.addPackages(this.#index.named(['ca-certificates']));
      if (each.name === 'ca-certificates') this.#tree.add('/etc/ssl/certs/ca-certificates.crt');
      if (each.name === 'fontconfig-config') {
        // A program silently replaces a missing font with another one.
        this.addPackages(this.#index.ownersOf('/usr/share/fonts'));
        this.#walk('/usr/local/share/fonts');
      }
      await this.#packing.pause();
    }
    for (const setting of await settingsOf(added)) this.#tree.add(setting.path);
  }

  /**
   * Adds the files without a package from folders that only selected packages use, and the links without a package that lead to selected
   * files.
   */
  #addGenerated(): void {
    for (const folder of this.#tree.folders) {
      if (this.#examined.has(folder) || DOCUMENTATION.test(`${folder}/`)) continue;
      const owners = this.#index.ownersOf(folder);
      if (GENERATED.test(folder) && owners.length > 0 && owners.every((owner) => this.packages.has(owner))) this.#walk(folder);
      else if (LINKED.test(folder) && this.#markExamined(`${folder}/*`)) {
        const links = this.#entriesOf(folder).flatMap((entry) => (entry.isSymbolicLink() ? `${folder}/${entry.name}` : []));
        for (const link of links.filter((each) => this.#index.ownersOf(each).length === 0)) {
          this.#generatedLinks.set(link, ifPossible(() => realpathSync.native(link)) ?? '');
        }
      }
    }
    for (const [link, target] of this.#generatedLinks) if (this.#tree.has(target)) this.#tree.follow(link);
  }

  #addLinkTargets(): void {
    for (const link of this.#tree.links.keys()) {
      if (!this.#markExamined(link)) continue;
      const real = this.#addFile(link);
      if (real === undefined || !this.isInstalled(link) || this.isInstalled(real)) continue;
      const file = this.#tree.files.get(real);
      const isSoftware = file !== undefined && (file.executable || /\.so\b/.test(real) || this.#index.ownersOf(real).length > 0);
      if (!isSoftware) this.#tree.refuse(real, 'is outside the installation that links to it');
    }
  }

  async #addNeedsOfUnpackaged(): Promise<void> {
    const files = [...this.#tree.files.values()].filter(
      ({ location }) => this.#index.ownersOf(location).length === 0 && this.#markExamined(location),
    );
    const { secrets, libraries, interpreters } = await inspectFiles(this.#packing, files, this.#variables);
    for (const file of secrets) this.#tree.refuse(file, 'looks secret');
    for (const library of libraries) {
      this.#addFile(library);
      this.libraries.add(path.resolve(library));
    }
    for (const [script, name] of Object.entries(interpreters)) {
      const isStarted = this.#programs.has(script) || this.installations.has(path.dirname(script).replace(/\/bin$/, ''));
      const interpreter = isStarted ? locateProgram(name, '/', this.#variables) : undefined;
      if (interpreter === undefined) continue;
      if (this.#programs.has(script)) this.addProgram(interpreter);
      else if (this.#index.ownersOf(realpathSync(interpreter)).length > 0) this.#addFile(interpreter);
      // The command may never start this script, so a shim without a program is no error.
      else ifPossible(() => this.addProgram(interpreter));
    }
  }
}
