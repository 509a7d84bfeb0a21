import { createHash, type Hash } from 'node:crypto';
import fs from 'node:fs';

import { FILE_TIME, GENERATED_ETC, LOADER_PRELOAD_FILE } from '#agent/sandbox/process-tree.ts';
import { PYTHON_PACKAGES, PYTHON_STARTUP } from '#contract/environments/built-environment.ts';
import { type ArchiveHead, openManifest, packStartsOf } from '#runtime/environments/archive.ts';
import { contentsOf, type Description, entryError, type Manifest, totalSize } from '#runtime/environments/manifest.ts';
import { sha256Of } from '#runtime/environments/read-file.ts';
import { ifPossible } from '#runtime/errors.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { renameSync } from '#runtime/programs/rename-sync.js';

/**
 * Creates the tree of one environment. It runs in a worker thread, where synchronous calls are the fastest way to create many small files.
 * The methods are called in the order of their definitions. The files' contents arrive in packs, the blocks of the environment's archive.
 *
 * Every file of the tree is a hard link to `STORE/SHA256`, or `STORE/SHA256.x` if it is executable. A stored file without another link is
 * unused.
 */

const BLOCK_BYTES = 4096;
/** An estimate for a directory entry and an inode. */
const NAME_BYTES = 256;
const VERIFY_BYTES = 16 * 1024 ** 2;

/** What a step has read or written. */
export interface TouchedFiles {
  bytes: number;
  readonly files: string[];
}

export interface TreePlan {
  readonly description: Description;
  /** The disk space of the tree's folders, links and names, and that of its distinct files. */
  readonly ownBytes: number;
  readonly fileBytes: number;
  /** See `packStartsOf`. */
  readonly packStarts: readonly number[];
}

export interface TreePaths {
  readonly store: string;
  /** Must not exist. */
  readonly root: string;
  /** An existing folder for files that are not verified yet. */
  readonly partial: string;
}

/** How far a download has come. The tree's other files are verified. */
export interface TreeProgress {
  /** The stored names of the files that the tree lacks, and their disk space. */
  readonly missing: ReadonlySet<string>;
  readonly missingBytes: number;
}

interface StoredFile {
  readonly name: string;
  readonly executable: boolean;
  readonly paths: string[];
  isMissing: boolean;
}

/** The bytes with one SHA-256, which start at `start` in the stream that the packs hold. */
interface Content {
  readonly path: string;
  readonly sha256: string;
  readonly size: number;
  readonly start: number;
  readonly files: StoredFile[];
}

const diskBytesOf = (size: number): number => Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES;
const modeOf = (executable: boolean): number => (executable ? 0o755 : 0o644);

const mountPointAt = (path: string): Entry => ({ type: 'file', path, size: 0, sha256: '', executable: false });

function withPythonStartup(entries: readonly Entry[]): Entry[] {
  const inSites = new Set(entries.flatMap(({ path }) => /^lib\/[^/]+\/site-packages\/[^/]+/.exec(path) ?? []));
  const sites = new Set(Array.from(inSites, (path) => path.slice(0, path.lastIndexOf('/'))).filter((site) => PYTHON_PACKAGES.test(site)));
  const files = Array.from(sites, (site) => `${site}/${PYTHON_STARTUP}`).filter((file) => !inSites.has(file));
  return [...entries, ...files.map(mountPointAt)];
}

/** An image gets mount points for the sandbox's own files in /etc, and loses the file that would inject a library into the supervisor. */
function mountableEntries({ description, entries }: Manifest): readonly Entry[] {
  if (description.layout !== 'root') return withPythonStartup(entries);
  const replaced = new Set<string>([...GENERATED_ETC, LOADER_PRELOAD_FILE]);
  const kept = entries.filter(({ path }) => path !== 'etc' && !(path.startsWith('etc/') && replaced.has(path.split('/', 2)[1] ?? '')));
  const mountPoints = GENERATED_ETC.map((name) => mountPointAt(`etc/${name}`));
  return [{ type: 'folder', path: 'etc' }, ...kept, ...mountPoints];
}

/** The explicit mode undoes a strict umask: the job may run as another user. */
function finishFile(descriptor: number, executable: boolean): void {
  fs.fchmodSync(descriptor, modeOf(executable));
  fs.futimesSync(descriptor, FILE_TIME, FILE_TIME);
  fs.closeSync(descriptor);
}

function isSameFile(...files: [string, string]): boolean {
  const [a, b] = files.map((file) => ifPossible(() => fs.lstatSync(file, { bigint: true, throwIfNoEntry: false })));
  return a !== undefined && a.ino === b?.ino && a.dev === b.dev;
}

function checkHash({ path, sha256 }: Content, found: string): void {
  if (found !== sha256) throw entryError(path, 'its contents do not match their SHA-256');
}

/**
 * Hard-links a file into the store. A damaged file of the store is replaced in one step, because another thread may be sweeping the store.
 */
function linkOver(source: string, stored: string, temporary: string): void {
  try {
    fs.linkSync(source, stored);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    fs.linkSync(source, temporary);
    renameSync(temporary, stored);
  }
}

export class TreeBuilder {
  #entries: readonly Entry[] = [];
  #contents: readonly Content[] = [];
  #packStarts: readonly number[] = [];
  #paths: TreePaths = { store: '', root: '', partial: '' };
  /** The contents that are still to be written, the next one last. */
  #unwritten: Content[] = [];
  #writing: { readonly hash: Hash; readonly open: ReadonlyMap<StoredFile, number> } | null = null;
  #hasFailed = false;
  /** The number of contents that `verifySome` has handled. */
  #verifiedCount = 0;

  /** Writes nothing. @throws EnvironmentError */
  plan(head: ArchiveHead, id: string): TreePlan {
    const manifest = openManifest(head, id);
    const contents = new Map<string, Content>();
    let streamBytes = 0;
    for (const { path, sha256, size } of contentsOf(manifest.entries)) {
      contents.set(sha256, { path, sha256, size, start: streamBytes, files: [] });
      streamBytes += size;
    }
    this.#entries = mountableEntries(manifest);
    let ownBytes = 2 * BLOCK_BYTES;
    let fileBytes = 0;
    for (const entry of this.#entries) {
      ownBytes += entry.type === 'file' ? NAME_BYTES : BLOCK_BYTES;
      if (entry.type !== 'file' || entry.size === 0) continue;
      const { sha256, size, executable, path } = entry;
      const files = contents.get(sha256)?.files ?? [];
      const known = files.find((file) => file.executable === executable);
      if (known !== undefined) known.paths.push(path);
      else {
        files.push({ name: executable ? `${sha256}.x` : sha256, executable, paths: [path], isMissing: true });
        fileBytes += diskBytesOf(size);
      }
    }
    this.#contents = [...contents.values()];
    this.#packStarts = packStartsOf(head, streamBytes);
    return { description: manifest.description, ownBytes, fileBytes, packStarts: this.#packStarts };
  }

  /**
   * Creates the folders, and links the files that the store has, which keeps them there. Returns the disk space that the remaining files
   * need.
   */
  linkStored(place: TreePaths): number {
    this.#paths = place;
    for (const folder of this.#folders()) {
      fs.mkdirSync(folder);
      fs.chmodSync(folder, 0o755);
    }
    let missingBytes = 0;
    for (const { size, files } of this.#contents) {
      for (const file of files) {
        const stored = `${place.store}/${file.name}`;
        const found = fs.lstatSync(stored, { throwIfNoEntry: false });
        file.isMissing = found?.size !== size || (process.platform !== 'win32' && (found.mode & 0o777) !== modeOf(file.executable));
        if (file.isMissing) missingBytes += diskBytesOf(size);
        else this.#link(stored, file);
      }
    }
    return missingBytes;
  }

  /** In place of `linkStored`, for a tree that another `TreeBuilder` has left at this progress. */
  resume(place: TreePaths, { missing, missingBytes }: TreeProgress): number {
    this.#paths = place;
    this.#verifiedCount = this.#contents.length;
    for (const { files } of this.#contents) for (const file of files) file.isMissing = missing.has(file.name);
    return missingBytes;
  }

  /**
   * Hashes the linked files, because the store is written without fsync. Each call does a short part, and the last returns null.
   *
   * @param intactRoot a verified tree, whose files need no second check
   */
  verifySome(intactRoot?: string): TouchedFiles | null {
    const touched: TouchedFiles = { bytes: 0, files: [] };
    for (let content; touched.bytes < VERIFY_BYTES && (content = this.#contents[this.#verifiedCount]); this.#verifiedCount++) {
      const { sha256, size, files } = content;
      for (const file of files.filter(({ isMissing }) => !isMissing)) {
        if (intactRoot !== undefined && isSameFile(`${intactRoot}/${file.paths[0]}`, `${this.#paths.store}/${file.name}`)) continue;
        touched.bytes += diskBytesOf(size);
        touched.files.push(`${this.#paths.store}/${file.name}`);
        if (sha256Of(`${this.#paths.store}/${file.name}`) === sha256) continue;
        file.isMissing = true;
        for (const path of file.paths) fs.unlinkSync(`${this.#paths.root}/${path}`);
      }
    }
    return touched.files.length === 0 ? null : touched;
  }

  /** The numbers of the packs with missing files, in order. */
  neededPacks(): number[] {
    const packs = new Set<number>();
    let first = 0;
    for (const content of this.#contents) {
      const { start, size, files } = content;
      if (!files.some(({ isMissing }) => isMissing)) continue;
      this.#unwritten.push(content);
      while (this.#startOf(first + 1) <= start) first += 1;
      for (let pack = first; this.#startOf(pack) < start + size; pack++) packs.add(pack);
    }
    this.#unwritten.reverse();
    return [...packs];
  }

  /**
   * Takes the contents of each needed pack in turn. A file enters the tree and the store only after its hash is checked.
   *
   * @throws EnvironmentError
   */
  unpack(pack: number, bytes: Uint8Array): TouchedFiles {
    // Later packs are already queued when a write fails. They would complete the hash of a file that lacks a part.
    if (this.#hasFailed) throw new Error('an earlier pack of the environment could not be written');
    try {
      return { bytes: bytes.length, files: this.#writeFrom(this.#startOf(pack), bytes) };
    } catch (error) {
      this.#hasFailed = true;
      throw error;
    }
  }

  /**
   * Symbolic links come last, so nothing is created through one, even where the file system ignores letter case. Returns the tree's
   * entries.
   */
  finish(): readonly Entry[] {
    if (this.#unwritten.length > 0) throw new Error('a pack of the environment was left out');
    const { root } = this.#paths;
    for (const entry of this.#entries) {
      if (entry.type === 'file' && entry.size === 0) finishFile(fs.openSync(`${root}/${entry.path}`, 'wx', 0o600), entry.executable);
    }
    for (const entry of this.#entries) if (entry.type === 'link') fs.symlinkSync(entry.target, `${root}/${entry.path}`);
    for (const folder of this.#folders()) fs.utimesSync(folder, FILE_TIME, FILE_TIME);
    return this.#entries;
  }

  /** In place of `finish`. Null if a pack was written only in part. */
  progress(): TreeProgress | null {
    if (this.#hasFailed) return null;
    const missing = this.#contents.flatMap(({ size, files }) =>
      files.flatMap(({ name, isMissing }) => (isMissing ? { name, size: diskBytesOf(size) } : [])),
    );
    return { missing: new Set(missing.map(({ name }) => name)), missingBytes: totalSize(missing) };
  }

  #startOf(pack: number): number {
    return this.#packStarts[pack] ?? Infinity;
  }

  /** Returns the files that it has written to. */
  #writeFrom(from: number, bytes: Uint8Array): string[] {
    const written: string[] = [];
    for (
      let content = this.#unwritten.at(-1);
      content !== undefined && content.start < from + bytes.length;
      content = this.#unwritten.at(-1)
    ) {
      const { start, size } = content;
      const part = bytes.subarray(Math.max(0, start - from), start + size - from);
      const isComplete = start + size <= from + bytes.length;
      if (part.length === size) this.#writeWhole(content, part);
      else this.#writePart(content, part, isComplete);
      for (const file of content.files) written.push(isComplete ? `${this.#paths.store}/${file.name}` : this.#partialOf(file));
      if (!isComplete) break;
      for (const file of content.files) file.isMissing = false;
      this.#unwritten.pop();
    }
    return written;
  }

  /** Most files lie within one pack. They are checked first and created in their place, which saves a rename. */
  #writeWhole(content: Content, bytes: Uint8Array): void {
    checkHash(content, sha256Hex(bytes));
    for (const file of content.files.filter(({ isMissing }) => isMissing)) {
      const location = `${this.#paths.root}/${file.paths[0]}`;
      const stored = `${this.#paths.store}/${file.name}`;
      const descriptor = fs.openSync(location, 'wx', 0o600);
      fs.writeFileSync(descriptor, bytes);
      finishFile(descriptor, file.executable);
      linkOver(location, stored, this.#partialOf(file));
      this.#link(stored, { ...file, paths: file.paths.slice(1) });
    }
  }

  #writePart(content: Content, part: Uint8Array, isLast: boolean): void {
    const { hash, open } = (this.#writing ??= {
      hash: createHash('sha256'),
      open: new Map(
        content.files.filter(({ isMissing }) => isMissing).map((file) => [file, fs.openSync(this.#partialOf(file), 'wx', 0o600)]),
      ),
    });
    hash.update(part);
    for (const descriptor of open.values()) fs.writeFileSync(descriptor, part);
    if (!isLast) return;
    checkHash(content, hash.digest('hex'));
    for (const [file, descriptor] of open) {
      finishFile(descriptor, file.executable);
      this.#link(this.#partialOf(file), file);
      renameSync(this.#partialOf(file), `${this.#paths.store}/${file.name}`);
    }
    this.#writing = null;
  }

  #folders(): string[] {
    const { root } = this.#paths;
    return [root, ...this.#entries.flatMap(({ type, path }) => (type === 'folder' ? [`${root}/${path}`] : []))];
  }

  #partialOf({ executable }: StoredFile): string {
    return `${this.#paths.partial}/${executable ? 'executable' : 'file'}`;
  }

  #link(source: string, { paths, executable }: StoredFile): void {
    for (const path of paths) {
      const location = `${this.#paths.root}/${path}`;
      try {
        fs.linkSync(source, location);
      } catch (error) {
        // A file has at most 65,000 names on ext4, and 1,024 on NTFS, for whose error Node has no code. Further links go to a copy.
        if (!['EMLINK', 'UNKNOWN'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
        const copy = `${this.#paths.partial}/copy`;
        fs.copyFileSync(source, copy);
        finishFile(fs.openSync(copy, 'r+'), executable);
        fs.linkSync(copy, location);
        renameSync(copy, source);
      }
    }
  }
}

/** Deletes the stored files that no tree links to, and returns the disk space of the others. */
export function sweepStore(store: string): number {
  const used: { size: number }[] = [];
  for (const name of fs.existsSync(store) ? fs.readdirSync(store) : []) {
    const { nlink, size } = fs.lstatSync(`${store}/${name}`);
    if (nlink > 1) used.push({ size: diskBytesOf(size) });
    else fs.unlinkSync(`${store}/${name}`);
  }
  return totalSize(used);
}
