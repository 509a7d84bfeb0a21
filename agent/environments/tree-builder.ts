import { createHash, type Hash } from 'node:crypto';
import fs from 'node:fs';

import { FILE_TIME, GENERATED_ETC, LOADER_PRELOAD_FILE } from '#agent/sandbox/process-tree.ts';
import { type ArchiveHead, openManifest, openPack, PACK_BYTES } from '#runtime/environments/archive.ts';
import { contentsOf, type Description, entryError, type Manifest, totalSize } from '#runtime/environments/manifest.ts';
import { sha256Of } from '#runtime/environments/read-file.ts';
import type { Entry } from '#runtime/files/file-set.ts';

/**
 * Creates the tree of one environment. It runs in a worker thread, where synchronous calls are the fastest way to create many small files.
 * The methods are called in the order in which they stand.
 *
 * Every file of the tree is a hard link to `STORE/SHA256`, or `STORE/SHA256.x` if it is executable. A stored file without another link is
 * unused.
 */

const BLOCK_BYTES = 4096;
/** An estimate for a directory entry and an inode. */
const NAME_BYTES = 256;

export interface Plan {
  readonly description: Description;
  /** The disk space of the tree's folders, links and names, and that of its distinct files. */
  readonly ownBytes: number;
  readonly fileBytes: number;
}

export interface TreePlace {
  readonly store: string;
  /** Must not exist. */
  readonly root: string;
  /** An existing folder for files that are not verified yet. */
  readonly partial: string;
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

const onDisk = (size: number): number => Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES;
const modeOf = (executable: boolean): number => (executable ? 0o755 : 0o644);

/** An image gets mount points for the sandbox's own files in /etc, and loses the file that would inject a library into the supervisor. */
function mountableEntries({ description, entries }: Manifest): readonly Entry[] {
  if (description.layout !== 'root') return entries;
  const replaced = new Set<string>([...GENERATED_ETC, LOADER_PRELOAD_FILE]);
  const kept = entries.filter(({ path }) => path !== 'etc' && !(path.startsWith('etc/') && replaced.has(path.split('/', 2)[1] ?? '')));
  const mountPoints = GENERATED_ETC.map((name): Entry => ({ type: 'file', path: `etc/${name}`, size: 0, sha256: '', executable: false }));
  return [{ type: 'folder', path: 'etc' }, ...kept, ...mountPoints];
}

/** The explicit mode undoes a strict umask: the job may run as another user. */
function finishFile(descriptor: number, executable: boolean): void {
  fs.fchmodSync(descriptor, modeOf(executable));
  fs.futimesSync(descriptor, FILE_TIME, FILE_TIME);
  fs.closeSync(descriptor);
}

export class TreeBuilder {
  #entries: readonly Entry[] = [];
  #contents: readonly Content[] = [];
  #place: TreePlace = { store: '', root: '', partial: '' };
  /** The contents that are still to be written, the next one last. */
  #wanted: Content[] = [];
  #writing: { readonly hash: Hash; readonly open: ReadonlyMap<StoredFile, number> } | null = null;
  #streamBytes = 0;

  /** Writes nothing. @throws EnvironmentError */
  plan(head: ArchiveHead, id: string): Plan {
    const manifest = openManifest(head, id);
    const contents = new Map<string, Content>();
    for (const { path, sha256, size } of contentsOf(manifest.entries)) {
      contents.set(sha256, { path, sha256, size, start: this.#streamBytes, files: [] });
      this.#streamBytes += size;
    }
    this.#entries = mountableEntries(manifest);
    let [ownBytes, fileBytes] = [2 * BLOCK_BYTES, 0];
    for (const entry of this.#entries) {
      ownBytes += entry.type === 'file' ? NAME_BYTES : BLOCK_BYTES;
      if (entry.type !== 'file' || entry.size === 0) continue;
      const { sha256, size, executable, path } = entry;
      const files = contents.get(sha256)?.files ?? [];
      const known = files.find((file) => file.executable === executable);
      if (known !== undefined) known.paths.push(path);
      else {
        files.push({ name: executable ? `${sha256}.x` : sha256, executable, paths: [path], isMissing: true });
        fileBytes += onDisk(size);
      }
    }
    this.#contents = [...contents.values()];
    return { description: manifest.description, ownBytes, fileBytes };
  }

  /** Creates the folders, and links the files that the store has, which keeps them there. Returns the disk space that the others need. */
  linkStored(place: TreePlace): number {
    this.#place = place;
    for (const folder of this.#folders()) {
      fs.mkdirSync(folder);
      fs.chmodSync(folder, 0o755);
    }
    let missingBytes = 0;
    for (const { size, files } of this.#contents) {
      for (const file of files) {
        const stored = `${place.store}/${file.name}`;
        file.isMissing = fs.lstatSync(stored, { throwIfNoEntry: false })?.size !== size;
        if (file.isMissing) missingBytes += onDisk(size);
        else this.#link(stored, file);
      }
    }
    return missingBytes;
  }

  /** Hashes the linked files, because the store is written without fsync. Returns the numbers of the packs that are needed, in order. */
  verifyStored(): number[] {
    const packs = new Set<number>();
    for (const content of this.#contents) {
      const { sha256, start, size, files } = content;
      for (const file of files) {
        if (file.isMissing || sha256Of(`${this.#place.store}/${file.name}`) === sha256) continue;
        file.isMissing = true;
        for (const path of file.paths) fs.unlinkSync(`${this.#place.root}/${path}`);
      }
      if (!files.some(({ isMissing }) => isMissing)) continue;
      this.#wanted.push(content);
      for (let pack = Math.floor(start / PACK_BYTES); pack * PACK_BYTES < start + size; pack++) packs.add(pack);
    }
    this.#wanted.reverse();
    return [...packs];
  }

  /** Takes each needed pack in turn. A file enters the tree and the store only after its hash is checked. @throws EnvironmentError */
  unpack(pack: number, frame: Uint8Array): void {
    const from = pack * PACK_BYTES;
    const bytes = openPack(frame, Math.min(PACK_BYTES, this.#streamBytes - from));
    for (let content = this.#wanted.at(-1); content !== undefined && content.start < from + bytes.length; content = this.#wanted.at(-1)) {
      const { path, sha256, start, size, files } = content;
      const { hash, open } = (this.#writing ??= {
        hash: createHash('sha256'),
        open: new Map(files.filter(({ isMissing }) => isMissing).map((file) => [file, fs.openSync(this.#partialOf(file), 'wx', 0o600)])),
      });
      const part = bytes.subarray(Math.max(0, start - from), start + size - from);
      hash.update(part);
      for (const descriptor of open.values()) fs.writeFileSync(descriptor, part);
      if (start + size > from + bytes.length) return;
      if (hash.digest('hex') !== sha256) throw entryError(path, 'its contents do not match their SHA-256');
      for (const [file, descriptor] of open) {
        finishFile(descriptor, file.executable);
        this.#link(this.#partialOf(file), file);
        fs.renameSync(this.#partialOf(file), `${this.#place.store}/${file.name}`);
      }
      this.#writing = null;
      this.#wanted.pop();
    }
  }

  /** Symbolic links come last, so nothing is created through one, even where the file system ignores letter case. */
  finish(): void {
    if (this.#wanted.length > 0) throw new Error('a pack of the environment was left out');
    const { root } = this.#place;
    for (const entry of this.#entries) {
      if (entry.type === 'file' && entry.size === 0) finishFile(fs.openSync(`${root}/${entry.path}`, 'wx', 0o600), entry.executable);
    }
    for (const entry of this.#entries) if (entry.type === 'link') fs.symlinkSync(entry.target, `${root}/${entry.path}`);
    for (const folder of this.#folders()) fs.utimesSync(folder, FILE_TIME, FILE_TIME);
  }

  #folders(): string[] {
    const { root } = this.#place;
    return [root, ...this.#entries.flatMap(({ type, path }) => (type === 'folder' ? [`${root}/${path}`] : []))];
  }

  #partialOf({ executable }: StoredFile): string {
    return `${this.#place.partial}/${executable ? 'executable' : 'file'}`;
  }

  #link(source: string, { paths, executable }: StoredFile): void {
    for (const path of paths) {
      const location = `${this.#place.root}/${path}`;
      try {
        fs.linkSync(source, location);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EMLINK') throw error;
        // An inode of ext4 has at most 65,000 names. Further links go to a copy.
        const copy = `${this.#place.partial}/copy`;
        fs.copyFileSync(source, copy);
        finishFile(fs.openSync(copy, 'r'), executable);
        fs.linkSync(copy, location);
        fs.renameSync(copy, source);
      }
    }
  }
}

/** Deletes the stored files that no tree links to, and returns the disk space of the others. */
export function sweepStore(store: string): number {
  const used: { size: number }[] = [];
  for (const name of fs.existsSync(store) ? fs.readdirSync(store) : []) {
    const { nlink, size } = fs.lstatSync(`${store}/${name}`);
    if (nlink > 1) used.push({ size: onDisk(size) });
    else fs.unlinkSync(`${store}/${name}`);
  }
  return totalSize(used);
}
