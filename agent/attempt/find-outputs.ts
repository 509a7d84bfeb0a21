import { isUtf8 } from 'node:buffer';
import { type Dirent, lstatSync, readdirSync, readlinkSync, type Stats } from 'node:fs';
import { readdir } from 'node:fs/promises';
import path from 'node:path';

import type { Collecting, Layer } from '#agent/drivers/driver.ts';
import { CACHE_TAGS } from '#agent/drivers/process/working-directory.ts';
import { isStandIn, type TreeFiles } from '#agent/sandbox/process-tree.ts';
import { STAND_INS } from '#contract/environments/capture.ts';
import { PROJECT_FOLDER } from '#contract/environments/built-environment.ts';
import { type FileEntry, modeOf, type ResultEntry, withMode } from '#runtime/files/file-entry.ts';
import { MAX_FILE_SET_ENTRIES } from '#runtime/files/file-set.ts';
import { escapeGlob, globMatcher, literalOf, literalStartOf, patternsBehind } from '#runtime/files/glob.ts';
import { linkProblem, parentsOf } from '#runtime/files/relative-path.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

import { InputFolder, type InputLeaf, untouchedTest } from './input-tree.ts';
import type { LinkEnd, LinkEnds } from './link-ends.ts';
import { resolveLink } from './resolve-link.ts';

/** Finds what a program has created, changed or deleted in its working directory. Output patterns narrow that. */

/** A cache or a folder of installed packages has one of these names, or contains one of `CACHE_TAGS`. Only a pattern collects it. */
const CACHE_NAMES = new Set(['__pycache__', '.cache', '.gradle', PROJECT_FOLDER]);
const SMALL_FOLDER_BYTES = 4096;
/** Behind a link, an entry that is no output counts as this part of one. */
const PASSED_WEIGHT = 0.01;

export interface Search extends Pick<TreeFiles, 'workdir' | 'seenAs' | 'changes' | 'readyMs'>, Pick<Collecting, 'discards'> {
  /** What the working directory started with. No process writes to it any more. */
  readonly layers: readonly Layer[];
  /** Left out: all changes. */
  readonly patterns?: readonly string[] | undefined;
  /** The saved outputs with which an interactive session has started again. They count as written by the program. */
  readonly restored?: Layer | undefined;
  /** A session's last save leaves its large files to the result, wherever they are. */
  readonly keepsCaches?: boolean;
  /** With a local view. */
  readonly captured?: {
    /** The search is outside the working directory. */
    readonly isOutside?: true;
    /** Those of `layers` that the sandbox need not have shown. */
    readonly hidden: readonly Layer[];
    readonly ends?: LinkEnds | undefined;
  };
}

export interface FoundFile extends Pick<FileEntry, 'isLink'> {
  readonly type: 'file';
  readonly path: string;
  readonly location: string;
  readonly stats: Stats;
  /** The input that it replaces. */
  readonly input?: FileEntry | undefined;
}

export type Found = FoundFile | Exclude<ResultEntry, FileEntry>;

/** Is told of each path that cannot be returned. `problem` continues a sentence that starts with the path. It may throw. */
export type Refuse = (name: string, problem: string, fix: string) => void;

/** A path as the patterns see it, and where it is in the working directory. The two differ below a link to a folder. */
interface Place {
  readonly name: string;
  readonly real: string;
  /** A pattern matches this path or a folder above it. */
  readonly isMatched: boolean;
  /** The search takes everything, and the path is in no cache. */
  readonly isSwept: boolean;
  /** The search also passes the path under its real name. */
  readonly isAlias?: boolean | undefined;
  /** Only a wildcard leads here, through a link. */
  readonly isGlobbed?: true;
  /** The name of the last link on the way that is an unchanged input. */
  readonly inputLink?: string;
}

type Input = InputFolder | InputLeaf | undefined;

const join = (folder: string, name: string): string => (folder === '' ? name : `${folder}/${name}`);
const isOuter = ({ real }: Place): boolean => real.startsWith('../');
const isWanted = ({ isMatched, isSwept }: Place): boolean => isMatched || isSwept;

/** A small folder is read with a synchronous call, as small files are. Windows does not report the size of a folder. */
function listFolder(folder: string, { size }: Stats): Dirent[] | Promise<Dirent[]> {
  const isSmall = process.platform !== 'win32' && size <= SMALL_FOLDER_BYTES;
  return isSmall ? readdirSync(folder, { withFileTypes: true }) : readdir(folder, { withFileTypes: true });
}

/** Passes on the errors that the program has caused, by the name or mode of a file. @throws any other */
export function refuseUnread(name: string, error: unknown, refuse: Refuse): void {
  const { code } = error as NodeJS.ErrnoException;
  if (code === 'EACCES') refuse(name, 'is not readable', 'do not remove its read permission');
  else if (code === 'ENOENT' || code === 'ENAMETOOLONG') refuse(name, 'has a name that is too long or not UTF-8', 'rename it');
  else throw error;
}

interface Findings {
  readonly found: Found[];
  /** The paths without wildcards that the program did not write. */
  readonly missing: string[];
  /** The caches that are left out. */
  readonly caches: string[];
}

export const replacesInput = (entry: Found): boolean => entry.type === 'deleted' || (entry.type === 'file' && entry.input !== undefined);

/** Only the caches that the program wrote to are named. `omitsWrites` is known only if an entry `replacesInput`. */
export async function findOutputs(search: Search, refuse: Refuse): Promise<Findings & { readonly omitsWrites?: boolean }> {
  const { changes, layers, patterns, captured } = search;
  // The upper folder of an overlay shows no trace of a deleted file that was copied into it.
  const hasOnlyOverlay = changes !== undefined && captured === undefined && !layers.some(({ isOwn }) => isOwn);
  if (patterns === undefined && hasOnlyOverlay && readdirSync(changes).length === 0) return { found: [], missing: [], caches: [] };
  const { found, missing, caches } = await new OutputFinder(search, refuse).find();
  const hasReplaced = search.discards !== undefined && found.some(replacesInput);
  if (!hasReplaced && caches.length === 0) return { found, missing, caches };
  const omitted = await omittedWrites({ ...search, patterns: hasReplaced ? undefined : caches.map(escapeGlob) }, found);
  return {
    found,
    omitsWrites: omitted.length > 0,
    missing,
    caches: caches.filter((cache) => omitted.some((name) => name.startsWith(`${cache}/`))),
  };
}

/** The files that the program wrote in a cache or outside the patterns. Bytecode and the installed project hold no deleted input. */
async function omittedWrites(search: Search, found: readonly Found[]): Promise<string[]> {
  const refused: string[] = [];
  const all = await new OutputFinder({ ...search, keepsCaches: true }, (name) => refused.push(name)).find();
  // Links can give a file several names.
  const returned = new Set(found.flatMap((entry) => (entry.type === 'file' ? [entry.path, entry.location] : entry.path)));
  const isReturned = ({ path: name, location }: FoundFile): boolean => returned.has(name) || returned.has(location);
  const isGenerated = (name: string): boolean => /(^|\/)__pycache__\/[^/]+\.pyc$/.test(name) || name.startsWith(`${PROJECT_FOLDER}/`);
  return refused.concat(
    all.found.flatMap((entry) => (entry.type === 'file' && !isReturned(entry) && !isGenerated(entry.path) ? entry.path : [])),
  );
}

class OutputFinder {
  readonly #search: Search;
  readonly #refuse: Refuse;
  readonly #inputs: InputFolder;
  readonly #isUntouched: ReturnType<typeof untouchedTest>;
  readonly #matches: (name: string) => boolean;
  readonly #literals: ReadonlySet<string>;
  /** The paths that patterns name before their first wildcard. */
  readonly #named: ReadonlySet<string>;
  /** The paths that are visited even if they are unchanged. */
  readonly #required: ReadonlySet<string>;
  readonly #missing: Set<string>;
  readonly #caches: string[] = [];
  readonly #found = new Map<string, Found>();
  readonly #links: { readonly place: Place; readonly target: string }[] = [];
  /** Links may form a cycle. */
  readonly #followedLinks = new Set<string>();
  /** Many links to one folder must not multiply the work. */
  #entriesBelowLinks = 0;

  constructor(search: Search, refuse: Refuse) {
    const { workdir, changes, readyMs, layers, restored, patterns = [] } = search;
    this.#search = search;
    this.#refuse = refuse;
    this.#inputs = InputFolder.rootOf(layers);
    this.#isUntouched = untouchedTest(layers, readyMs, changes ?? workdir);
    this.#matches = patterns.length === 0 ? () => false : globMatcher(patterns);
    this.#literals = new Set(patterns.flatMap((pattern) => literalOf(pattern) ?? []));
    this.#named = new Set(patterns.flatMap((pattern) => parentsOf(`${literalStartOf(pattern)}/`)));
    const links = (patterns.length === 0 ? [] : layers).flatMap(({ entries }) =>
      entries.filter((entry) => entry.type === 'link' && entry.target !== STAND_INS && this.#reaches(entry.path)),
    );
    const names = [...(restored?.entries ?? []), ...links].map((entry) => entry.path).concat([...(search.captured?.ends?.shared ?? [])]);
    this.#required = new Set(names.flatMap((name) => parentsOf(`${name}/`)));
    this.#missing = new Set(this.#literals);
  }

  async find(): Promise<Findings> {
    const root = { name: '', real: '', isMatched: false, isSwept: this.#search.patterns === undefined || this.#literals.has('') };
    await this.#guarded(root, () => this.#visitFolder(root, this.#inputs));
    this.#dropRefreshedIndexes();
    // Whether a link can stay one depends on all that the walk has found.
    const present = [...this.#found.values()].flatMap((entry) => (entry.type === 'deleted' ? [] : entry.path));
    const links = this.#links.flatMap(({ place }) => (isWanted(place) ? place.name : []));
    const returned = new Set(links.length === 0 ? [] : [...present, ...links].flatMap((name) => parentsOf(`${name}/`)));
    for (const { place, target } of this.#links) await this.#guarded(place, () => this.#addLink(place, target, returned));
    return { found: [...this.#found.values()], missing: [...this.#missing], caches: this.#caches };
  }

  async #guarded(place: Place, visit: () => Promise<void>): Promise<void> {
    try {
      await visit();
    } catch (error) {
      refuseUnread(place.name || '.', error, isWanted(place) ? this.#refuse : () => undefined);
    }
  }

  #below(folder: Place, child: string): Place {
    const name = join(folder.name, child);
    return { ...folder, name, real: join(folder.real, child), isMatched: folder.isMatched || this.#matches(name) };
  }

  async #visitFolder(given: Place, input: Input): Promise<void> {
    const { workdir, changes, patterns, keepsCaches, captured } = this.#search;
    const { name, real } = given;
    const location = path.join(workdir, real, '/');
    const stats = lstatSync(location);
    const inputs = input?.type === 'folder' ? input : undefined;
    const upper = inputs && changes && !isOuter(given) && path.join(changes, real);
    const upperStats = upper ? lstatSync(upper, { throwIfNoEntry: false }) : undefined;
    const written = upper && upperStats ? await listFolder(upper, upperStats) : [];
    const changed = upper ? new Set(written.map((entry) => entry.name)) : undefined;
    // The lower layers may have a stand-in for each other shard. An overlay marks a deleted file with a device.
    const isAllInUpper = changed !== undefined && inputs?.isWithin(changed, captured?.hidden ?? []) === true && !this.#namesPathIn(name);
    const entries = isAllInUpper ? written.filter((entry) => !entry.isCharacterDevice()) : await listFolder(location, stats);
    const looksLikeCache =
      [name, real].some((each) => CACHE_NAMES.has(path.posix.basename(each))) || entries.some((entry) => CACHE_TAGS.has(entry.name));
    const isCache = looksLikeCache && name !== '' && keepsCaches !== true && inputs?.isOwn !== true;
    // Nearly every Python program writes bytecode, which nobody misses.
    if (isCache && given.isSwept && name !== PROJECT_FOLDER && path.posix.basename(name) !== '__pycache__') this.#caches.push(name);
    if (isCache && patterns === undefined) return;
    const folder = { ...given, isSwept: given.isSwept && !isCache };
    this.#missing.delete(name);

    const countBefore = this.#found.size + this.#links.length;
    for (const entry of entries) {
      const child = join(name, entry.name);
      if (changed?.has(entry.name) === false && !this.#named.has(child) && !this.#required.has(child)) continue;
      const place = this.#below(folder, entry.name);
      const isPassed =
        place.isGlobbed && (this.#isTakenWhole(place.real) || !(isWanted(place) || (!entry.isFile() && this.#reaches(child))));
      if (name !== real && (this.#entriesBelowLinks += isPassed ? PASSED_WEIGHT : 1) > MAX_FILE_SET_ENTRIES)
        return this.#refuse(
          name,
          `is behind a symbolic link, and links lead to more than ${MAX_FILE_SET_ENTRIES} files`,
          'pack it with tar',
        );
      await shareEventLoop();
      if (!isPassed) await this.#guarded(place, () => this.#visitEntry(place, entry, inputs?.get(entry.name)));
    }
    if (inputs && (name === real || isOuter(given))) this.#addDeletedIn(folder, inputs, new Set(entries.map((entry) => entry.name)));

    if (name === '') return;
    const plain: Extract<ResultEntry, { type: 'folder' }> = {
      type: 'folder',
      path: name,
      ...(name === given.inputLink && { isLink: true }),
    };
    const entry = process.platform === 'win32' ? plain : withMode(plain, stats.mode);
    const isEmpty = this.#found.size + this.#links.length === countBefore;
    const hasOtherMode = process.platform !== 'win32' && modeOf(entry) !== (inputs?.mode ?? 0o755);
    // The changes in a private folder stay private in a download. Outside the working directory, modes depend on the machine.
    const isPrivate = (stats.mode & 0o005) !== 0o005 && captured?.isOutside !== true;
    const guardsChanges = 'mode' in entry && !isEmpty && (patterns === undefined || isPrivate);
    const isChanged = hasOtherMode || (inputs === undefined && (isEmpty || input !== undefined));
    // Without this entry, `--apply` would take the files for those behind the link.
    const replacesLink = input?.type === 'link' && !isEmpty;
    if (guardsChanges || replacesLink || (isChanged && isWanted(folder))) this.#found.set(name, entry);
  }

  #namesPathIn(folder: string): boolean {
    return (
      (folder === '' ? this.#required.size > 0 : this.#required.has(folder)) ||
      this.#named.values().some((name) => name.startsWith(join(folder, '')))
    );
  }

  async #visitEntry(place: Place, entry: Dirent | Stats, input: Input): Promise<void> {
    const { name, real } = place;
    if (place.isAlias && this.#isTakenWhole(real)) return;
    if (entry.isDirectory()) return this.#visitFolder(place, input);
    if (input?.type === 'folder' && name === real) this.#addDeletedIn(place, input, new Set());
    if (entry.isSymbolicLink()) return this.#visitLink(place, input);
    if (!isWanted(place)) return;
    if (entry.isFile()) return this.#addFile(name, path.join(this.#search.workdir, real), input);
    // A socket or a FIFO has no contents that could be lost.
    if (this.#literals.has(name))
      this.#refuse(name, `is ${entry.isFIFO() ? 'a FIFO' : 'a socket or a device'}`, 'write a regular file there');
    else if (input !== undefined) this.#found.set(name, { type: 'deleted', path: name });
  }

  async #addFile(name: string, location: string, replaced: Input, isLink?: true): Promise<void> {
    const stats = lstatSync(location);
    if (this.#search.captured !== undefined && isStandIn(stats)) return;
    const input = replaced?.type === 'file' ? replaced : undefined;
    if (input !== undefined && !this.#literals.has(name) && (await this.#isUntouched(input, location, stats))) return;
    this.#missing.delete(name);
    this.#found.set(name, { type: 'file', path: name, location, stats, input, isLink });
  }

  #addDeletedIn(folder: Place, inputs: InputFolder, present: ReadonlySet<string>): void {
    for (const name of inputs.missing(present, this.#search.captured?.hidden ?? [])) {
      const place = this.#below(folder, name);
      const input = inputs.get(name);
      // A sandbox that cannot watch has no stand-ins.
      if (input === undefined || (input.type === 'link' && input.target === STAND_INS)) continue;
      if (isWanted(place)) this.#found.set(place.name, { type: 'deleted', path: place.name });
      if (input.type === 'folder') this.#addDeletedIn(place, input, new Set());
    }
  }

  async #visitLink(given: Place, input: Input): Promise<void> {
    const { name, real } = given;
    const isNamed = this.#named.has(name);
    const ends = this.#search.captured?.ends;
    const isOwn = ends?.isOwn(real) === true;
    const isReached = !isNamed && this.#reaches(name);
    if (!isWanted(given) && !isNamed && !isOwn && !isReached) return;
    const bytes = readlinkSync(path.join(this.#search.workdir, real), 'buffer');
    const target = bytes.toString().replaceAll(path.sep, '/');
    const isInput = input?.type === 'link' && input.target === target;
    const place = isInput ? { ...given, inputLink: name } : given;
    // What the command has changed behind its own link returns under the link's path, unless it returns under its real one.
    const isFollowed = isInput && isOwn && (ends.leadsOut(real) || (this.#search.patterns !== undefined && !isNamed));
    const end = isFollowed ? ends.endOf(real, target) : undefined;
    if (end !== undefined) return this.#visitEnd(place, end);
    // The upper folder of an overlay lacks a target behind which nothing was written.
    if (isInput && ends?.shared.has(real) === true) return;
    if (isReached && (isInput || !isWanted(place))) return this.#visitBehind(place);
    if (!isWanted(place) && !isNamed) return;
    if (isInput && (!isNamed || target === STAND_INS)) return;
    if (isUtf8(bytes)) this.#links.push({ place, target });
    else this.#refuse(name, 'is a symbolic link to a name that is not UTF-8', 'remove it');
  }

  /** Whether a pattern matches this link, or leads through it as in a shell. The pattern `.` finds every file under its real name. */
  #reaches(link: string): boolean {
    if (this.#literals.has('')) return false;
    return this.#isTakenWhole(link) || patternsBehind(this.#search.patterns ?? [], link).length > 0;
  }

  /** The sandbox has judged the writes behind a link that leads out, if a pattern reaches that link under its real name. */
  async #visitBehind(place: Place): Promise<void> {
    const { workdir, seenAs } = this.#search;
    const end = isOuter(place) ? undefined : await resolveLink(workdir, place.real, seenAs);
    if (end?.kind === 'none' && !end.isMissing && !this.#reaches(place.real))
      this.#refuse(place.name, `is a symbolic link that ${end.problem}`, 'write to a folder, or name your link with --input');
    if (end === undefined || end.kind === 'none' || end.name === '') return;
    return this.#visitEnd(
      { ...place, isGlobbed: true },
      { real: end.name, stats: lstatSync(path.join(workdir, end.name)), outerInput: undefined },
    );
  }

  async #visitEnd(place: Place, { real, stats, outerInput }: LinkEnd): Promise<void> {
    if (this.#followedLinks.has(place.real)) return;
    this.#followedLinks.add(place.real);
    const isAlias = !real.startsWith('../');
    return this.#visitEntry({ ...place, real, isAlias }, stats, isAlias ? this.#inputs.entryAt(real) : outerInput);
  }

  /** A link stays one, unless patterns have left out its target. It then stands for what it leads to. */
  async #addLink(place: Place, written: string, returned: ReadonlySet<string>): Promise<void> {
    const { workdir, seenAs, patterns, captured } = this.#search;
    const { name, real } = place;
    if (isOuter(place) && linkProblem(name, written) === null) return this.#keepLink(place, written);
    const resolved = await resolveLink(workdir, real, seenAs);
    const isPortable = name === real && linkProblem(name, written) === null;
    const target = isPortable || resolved.kind === 'none' ? written : relativeTarget(name, resolved.name);
    const isAbove = resolved.kind === 'folder' && (resolved.name === '' || real.startsWith(`${resolved.name}/`));
    const isOnWay = this.#named.has(name) && !this.#literals.has(name);

    if (resolved.kind === 'none') {
      // Without patterns, the link through which it leaves is an input, or is refused itself.
      if (isPortable && (resolved.isMissing || patterns === undefined) && !this.#literals.has(name)) return this.#keepLink(place, target);
      if (isOnWay && !resolved.isMissing && captured !== undefined)
        return this.#refuse(name, `is a symbolic link that ${resolved.problem}`, 'write to a folder, or name your link with --input');
      if (!isWanted(place)) return;
      // The command has moved or staged one of the files behind its own links.
      const end = captured?.ends?.endOf(real, written);
      if (end?.stats.isFile() && end.real.startsWith('../')) return this.#addFile(name, path.join(workdir, end.real), undefined, true);
      this.#refuse(name, `is a symbolic link that ${resolved.problem}`, 'remove it, or copy the contents instead');
    } else if (patterns === undefined || (isAbove && !this.#named.has(name))) this.#keepLink(place, target);
    else if (isWanted(place) && !isOnWay && returned.has(resolved.name) && this.#isTakenWhole(resolved.name)) {
      const isNextReturned = returned.has(path.posix.join(path.posix.dirname(name), target).replace(/\/$/, ''));
      this.#keepLink(place, isNextReturned ? target : relativeTarget(name, resolved.name));
    } else if (resolved.kind === 'folder') {
      const inputs = this.#named.has(name) ? this.#inputs.at(resolved.name) : undefined;
      await this.#visitFolder({ ...place, real: resolved.name }, inputs);
    } else if (captured !== undefined && isStandIn(lstatSync(resolved.location))) this.#keepLink(place, target);
    else if (isWanted(place)) await this.#addFile(name, resolved.location, undefined);
  }

  #isTakenWhole(name: string): boolean {
    return this.#literals.has('') || parentsOf(`${name}/`).some(this.#matches);
  }

  #keepLink(place: Place, target: string): void {
    if (!isWanted(place)) return;
    this.#missing.delete(place.name);
    this.#found.set(place.name, { type: 'link', path: place.name, target });
  }

  /** Even `git status` rewrites the index, because the files have new inodes. That keeps its size, and changes nothing else in `.git`. */
  #dropRefreshedIndexes(): void {
    const isIndex = (name: string): boolean => `/${name}`.endsWith('/.git/index');
    for (const entry of this.#found.values()) {
      if (entry.type !== 'file' || !isIndex(entry.path) || entry.input?.size !== entry.stats.size || this.#matches(entry.path)) continue;
      const folder = entry.path.slice(0, -'index'.length);
      if (![...this.#found.keys()].some((name) => name.startsWith(folder) && !isIndex(name))) this.#found.delete(entry.path);
    }
  }
}

function relativeTarget(link: string, target: string): string {
  return path.posix.relative(path.posix.dirname(`/${link}`), `/${target}`) || '.';
}
