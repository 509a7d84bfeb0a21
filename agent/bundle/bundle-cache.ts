import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { link, mkdir, open, readdir, rm, stat, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { throttledDiskWork, withPageEviction } from '#agent/bulk/paced.ts';
import type { LocalFile } from '#agent/peers/shared-object.ts';
import type { Body } from '#contract/primitives.ts';
import { copyOf } from '#runtime/chunks/fetch-chunks.ts';
import { encodeListing, type Entry, FileSetError, readFileSet } from '#runtime/files/file-set.ts';
import { extractFileSet } from '#runtime/files/extract-file-set.ts';
import { fileSetBytes } from '#runtime/files/file-set-disk.ts';
import { diskOf, isOutOfSpace } from '#runtime/os/disk-space.ts';
import { rename } from '#runtime/os/rename.ts';

import { CacheIndex } from './cache-index.ts';
import type { Admit, CacheEntry, SharedCache } from './caches.ts';
import { hasRoom, requireRoom } from './disk-room.ts';
import { evictUntilFits } from './evict.ts';
import { type Listed, listedOf, receive, peerUseOf, type WantedObject } from './fetch-listed.ts';
import { appendObject, downloadTo } from './fetch-object.ts';
import { FileSnapshot } from './file-snapshot.ts';
import { FolderWatch } from './folder-watch.ts';
import { moveIntoEntry, KEPT, keptFile, overlapOf, readChunkList, writeChunkList } from './kept-object.ts';
import { type Transfer, TransferError } from './transfer.ts';

/** An extracted file set. */
export interface Tree {
  readonly folder: string;
  readonly entries: readonly Entry[];
  readonly snapshot: FileSnapshot;
}

export interface BundleCacheOptions {
  readonly folder: string;
  /** Bundles that no attempt uses are deleted, least recently used first, when all together would take more. */
  readonly maxBytes: number;
  /** Wall clock, ms. */
  readonly now: () => number;
  readonly admit?: Admit;
}

/**
 *   absent ──▶ downloading | linking ──▶ complete, or unchecked after an interruption
 *   unchecked ──its hash is right──▶ complete
 *   any state ──evicted or emptied──▶ absent, or unchecked if its folder cannot be moved
 *
 * The entries of an earlier run of the agent start as `unchecked`. While an entry is `linking`, an attempt downloads into its own file,
 * which counts among the files of running shards.
 */
type State = 'absent' | 'downloading' | 'linking' | 'unchecked' | 'complete';

/**
 * Attempts mount a `tree`. A `source` only gives chunks to peers and later downloads. A `spare` is a source that nobody has read yet, so
 * it is the first to go when the disk is short.
 */
type Role = 'tree' | 'source' | 'spare';

interface BundleEntry {
  readonly name: string;
  state: State;
  role: Role;
  readonly size: number;
  usedAt: number;
  /** One stamp for each current use that mounts the entry's files. A stamp identifies their modification times, and all are equal. */
  readonly mtimeStamps: string[];
  readonly watch: FolderWatch;
  /** The object's chunk list, once it has been read. */
  listed?: Promise<Listed | null> | undefined;
  /** Aborted when the entry's files are removed, so that peers no longer get them. */
  removal?: AbortController | undefined;
}

/**
 * A cached bundle is the folder `SHA256-SIZE`, with the files that kept-object.ts names. A further copy ends in `.N`. A folder that ends in
 * `.kept-N` is only a source of chunks: an interrupted download, a shard's own input, or an object that was fetched for peers.
 */
const NAME = /^[0-9a-f]{64}-(\d+)(?:\.(kept-)?\d+)?$/;
const TOUCH_EVERY_MS = 60_000;
/** The most bases of one download. A base is a cached entry from which the download copies chunks. */
const MAX_BASES = 4;

const objectOf = (name: string): string => name.replace(/\..*/, '');
const isStored = ({ state }: BundleEntry): boolean => state !== 'absent' && state !== 'linking';

/**
 * Extracts a file set into the new folder `target` while it downloads, and checks its SHA-256. After a failure the caller removes the
 * folder.
 */
export async function fetchTree(
  wanted: WantedObject,
  target: string,
  transfer: Transfer,
  onListing?: (entries: readonly Entry[]) => Promise<void>,
): Promise<readonly Entry[]> {
  await requireRoom(wanted.body.size, () => diskOf(path.dirname(target)));
  await mkdir(target, { mode: 0o755 });
  return receive(wanted, transfer, async (received) => {
    const files: string[] = [];
    const bytes = withPageEviction(transfer, received, files);
    // This view has no `return`, so a failed extraction leaves the download open.
    const view = { [Symbol.asyncIterator]: () => ({ next: () => bytes.next() }) };
    try {
      return await extractFileSet(view, target, onListing, (file) => files.push(file));
    } catch (error) {
      // Reads on to the end, where the download checks the hash and throws if the store has damaged the file set.
      if (error instanceof FileSetError) while ((await bytes.next()).done !== true);
      throw error;
    } finally {
      await bytes.return(undefined);
    }
  });
}

/** Whether what a download has written is worth keeping after this error. */
function mayResume(error: unknown): boolean {
  const isDamaged = error instanceof FileSetError || (error instanceof TransferError && error.failure?.code === 'damaged-object');
  return !isDamaged && !isOutOfSpace(error);
}

/** The bundles of jobs, downloaded once per machine. A bundle from an earlier run of the agent is hashed again before its first use. */
export class BundleCache implements SharedCache {
  readonly #options: BundleCacheOptions;
  readonly #cached = new Map<string, BundleEntry>();
  readonly #index = new CacheIndex<Tree>(({ snapshot }) => snapshot.isIntact());
  #opened: Promise<void> | null = null;
  #discardCount = 0;
  /** Renamed folders that are not removed yet. */
  readonly #discardedFolders = new Set<string>();

  constructor(options: BundleCacheOptions) {
    this.#options = options;
  }

  /**
   * Calls `use` with the bundles' trees, which stay in the cache until it has settled.
   *
   * @param stampOf identifies the times that the caller gives to the files of a tree. While others need other times, it gets another copy
   */
  async with<T>(
    bodies: readonly Body[],
    transfer: Transfer,
    use: (trees: readonly Tree[]) => Promise<T>,
    stampOf: (tree: Tree, n: number) => string | undefined = () => undefined,
  ): Promise<T> {
    if (bodies.length === 0) return use([]);
    await this.#openOnce();
    const pins: Disposable[] = [];
    const stamped: BundleEntry[] = [];
    const pinCopy = (body: Body, copy: number): BundleEntry => {
      const cached = this.#entryOf(`${body.sha256}-${body.size}${copy === 0 ? '' : `.${copy}`}`, body.size, 'tree');
      pins.push(this.#index.pin(cached.name));
      return cached;
    };
    const wanted = bodies.map((body) => ({ body, first: pinCopy(body, 0) }));
    try {
      const trees: Tree[] = [];
      for (const [n, { body, first }] of wanted.entries()) {
        const tree = await this.#treeOf(body, first, transfer);
        const work = peerUseOf(body, transfer);
        if (work !== undefined) transfer.peers?.offer({ ...body, use: work, file: this.#fileOf(first) });
        const stamp = stampOf(tree, n);
        let cached = first;
        if (stamp !== undefined) {
          const copy = this.#copyFor(first.name, stamp);
          if (copy > 0) cached = pinCopy(body, copy);
          cached.mtimeStamps.push(stamp);
          stamped.push(cached);
        }
        trees.push(cached === first ? tree : await this.#treeOf(body, cached, transfer));
      }
      return await use(trees);
    } finally {
      for (const pin of pins) pin[Symbol.dispose]();
      for (const cached of stamped) cached.mtimeStamps.pop();
    }
  }

  /**
   * Downloads an attempt's own input into the new file `target`. The cache keeps a link to a large one, so that its chunks outlive the
   * attempt. After a failure the caller removes the file.
   */
  async download(target: string, body: Body, transfer: Transfer): Promise<void> {
    await this.#download(target, body, transfer);
  }

  /** Like `download`, for the file `name` of a folder. `use` gets the folder that then has the file, which stays until it has settled. */
  async withFile<T>(
    file: { folder: string; name: string; mode: number },
    body: Body,
    transfer: Transfer,
    use: (folder: string) => Promise<T>,
  ): Promise<T> {
    const cached = await this.#download(path.join(file.folder, file.name), body, transfer, file.mode);
    if (cached === undefined || !isStored(cached) || process.platform !== 'linux') return use(file.folder);
    using _pin = this.#index.pin(cached.name);
    // An overlay would show the cache's hard link, and programs such as gzip refuse a file that has one.
    return await use(await moveIntoEntry(this.#folderOf(cached), file.folder, file.name));
  }

  async #download(target: string, body: Body, transfer: Transfer, mode?: number): Promise<BundleEntry | undefined> {
    const listed = await listedOf(body, transfer);
    if (listed !== null) return this.#downloadAsFile(body, listed, transfer, { target, mode });
    await requireRoom(body.size, () => diskOf(path.dirname(target)));
    await downloadTo(target, body, transfer, mode);
    return undefined;
  }

  get maxBytes(): number {
    return this.#options.maxBytes;
  }

  /** Downloads an object so that peers can read it, unless it is larger than the cache or they already can. */
  async seed(body: Body, listed: Listed, transfer: Transfer): Promise<void> {
    if (body.size <= this.#options.maxBytes && transfer.peers?.has(body.sha256) === false)
      await this.#downloadAsFile(body, listed, transfer);
  }

  #entryOf(name: string, size: number, role: Role, state: State = 'absent'): BundleEntry {
    const watch = new FolderWatch(path.join(this.#options.folder, name, KEPT.files));
    const cached = this.#cached.get(name) ?? { name, size, role, state, usedAt: 0, mtimeStamps: [], watch };
    this.#cached.set(name, cached);
    return cached;
  }

  #newSource({ sha256, size }: Body, role: Role, state: State): BundleEntry {
    const cached = this.#entryOf(`${sha256}-${size}.kept-${process.hrtime.bigint()}`, size, role, state);
    return Object.assign(cached, { usedAt: this.#options.now() });
  }

  #folderOf({ name }: BundleEntry): string {
    return path.join(this.#options.folder, name);
  }

  #fileOf(cached: BundleEntry): LocalFile {
    return { ...keptFile(this.#folderOf(cached), cached.size), removed: (cached.removal ??= new AbortController()).signal };
  }

  /** The number of the bundle's first copy that is not in use with different modification times. */
  #copyFor(name: string, stamp: string): number {
    for (let copy = 0; ; copy++)
      if ((this.#cached.get(copy === 0 ? name : `${name}.${copy}`)?.mtimeStamps[0] ?? stamp) === stamp) return copy;
  }

  async bytes(): Promise<number> {
    await this.#openOnce();
    return [...this.#cached.values()].filter(isStored).reduce((sum, { size }) => sum + size, 0);
  }

  async entries(): Promise<CacheEntry[]> {
    await this.#openOnce();
    const evict = async (cached: BundleEntry): Promise<void> => {
      if (this.#cached.get(cached.name) === cached) await this.#evict(cached);
    };
    return Array.from(this.#cached.values(), (cached) => ({
      name: objectOf(cached.name),
      usedAt: cached.role === 'spare' ? 0 : cached.usedAt,
      evict: () => evict(cached),
    }));
  }

  #openOnce(): Promise<void> {
    return (this.#opened ??= this.#open().catch((error: unknown) => {
      this.#opened = null;
      throw error;
    }));
  }

  async #open(): Promise<void> {
    const { folder } = this.#options;
    await mkdir(folder, { recursive: true, mode: 0o700 });
    for (const name of await readdir(folder)) {
      const [, size, kept] = NAME.exec(name) ?? [];
      if (size === undefined) await rm(path.join(folder, name), { recursive: true, force: true });
      else {
        const { mtimeMs } = await stat(path.join(folder, name));
        this.#entryOf(name, Number(size), kept === undefined ? 'tree' : 'source', 'unchecked').usedAt = mtimeMs;
      }
    }
  }

  async #treeOf(body: Body, cached: BundleEntry, transfer: Transfer): Promise<Tree> {
    const tree = await this.#index.load(cached.name, transfer, async (isDamaged) => {
      const location = this.#folderOf(cached);
      const verified = isDamaged ? null : await verifiedEntries(location, body.sha256, transfer).catch(() => null);
      const entries = verified ?? (await this.#fetch(cached, body, transfer));
      cached.state = 'complete';
      cached.watch.close();
      const folder = path.join(location, KEPT.files);
      return { folder, entries, snapshot: await FileSnapshot.take(folder, entries, { watches: () => [cached.watch] }) };
    });
    const now = this.#options.now();
    if (Math.abs(now - cached.usedAt) < TOUCH_EVERY_MS) return tree;
    cached.usedAt = now;
    await utimes(this.#folderOf(cached), new Date(now), new Date(now));
    return tree;
  }

  async #fetch(wanted: BundleEntry, body: Body, transfer: Transfer): Promise<readonly Entry[]> {
    const location = this.#folderOf(wanted);
    transfer.signal.throwIfAborted();
    const listed = await listedOf(body, transfer);
    await this.#emptyEntry(wanted, body, listed !== null);
    const copies = await this.#prepare(wanted, listed, true);
    const partialListing = path.join(location, KEPT.partialListing);
    try {
      wanted.state = 'downloading';
      const source = { body, listed, copies, file: this.#fileOf(wanted) };
      const entries = await fetchTree(source, path.join(location, KEPT.files), transfer, (all) =>
        writeFile(partialListing, encodeListing(all)),
      );
      await rename(partialListing, path.join(location, KEPT.listing));
      if (listed !== null) await this.#evictSuperseded(wanted);
      return entries;
    } catch (error) {
      await this.#emptyEntry(wanted, body, mayResume(error));
      throw error;
    }
  }

  /** Downloads an object as one file: into the cache, or into the file of an attempt, to which the cache links. */
  async #downloadAsFile(
    body: Body,
    listed: Listed,
    transfer: Transfer,
    own?: { target: string; mode: number | undefined },
  ): Promise<BundleEntry> {
    await this.#openOnce();
    const cached = this.#newSource(body, listed.use === undefined ? 'spare' : 'source', 'absent');
    const kept = path.join(this.#folderOf(cached), KEPT.object);
    const fits = body.size <= this.#options.maxBytes;
    let staysCached = false;
    try {
      using _pin = this.#index.pin(cached.name);
      const copies = await this.#prepare(cached, listed, fits);
      await requireRoom(body.size, () => diskOf(this.#options.folder));
      await using handle = await open(own?.target ?? kept, 'wx', own?.mode ?? 0o600);
      cached.state = own === undefined ? 'downloading' : 'linking';
      // Some file systems have no links.
      staysCached =
        own === undefined ||
        (await link(own.target, kept).then(
          () => true,
          () => false,
        ));
      const file = staysCached ? this.#fileOf(cached) : undefined;
      await receive({ body, listed, copies, file }, transfer, (bytes) => appendObject(body, handle, transfer, bytes));
      staysCached &&= fits;
      if (staysCached) await this.#evictSuperseded(cached);
      cached.state = 'complete';
      return cached;
    } catch (error) {
      cached.state = 'unchecked';
      staysCached &&= mayResume(error);
      throw error;
    } finally {
      if (!staysCached) await this.#evict(cached);
    }
  }

  /** Makes room for an entry, and its folder. Returns the entries that have chunks of it, which go only if the disk needs their room. */
  async #prepare(wanted: BundleEntry, listed: Listed | null, shouldTrim: boolean): Promise<NonNullable<WantedObject['copies']>> {
    const { folder, admit, now } = this.#options;
    const bases = listed === null ? [] : await this.#basesOf(listed);
    for (const { cached } of bases) Object.assign(cached, { usedAt: now(), role: cached.role === 'spare' ? 'source' : cached.role });
    if (shouldTrim) await this.#trim(bases.map(({ cached }) => cached));
    await admit?.(wanted.size);
    await mkdir(folder, { recursive: true, mode: 0o700 });
    await this.#evictUntil(async () => hasRoom(wanted.size, await diskOf(folder)));
    await mkdir(this.#folderOf(wanted), { mode: 0o755 });
    if (listed !== null) await writeChunkList(this.#folderOf(wanted), listed);
    return bases.map(({ cached, list }) => copyOf(list, keptFile(this.#folderOf(cached), cached.size)));
  }

  async #basesOf({ list: wanted, scope }: Listed): Promise<{ readonly cached: BundleEntry; readonly list: Listed['list'] }[]> {
    const found = [];
    for (const cached of [...this.#cached.values()].filter(isStored)) {
      const note = await (cached.listed ??= readChunkList(this.#folderOf(cached), cached.size));
      if (note?.scope === scope) found.push({ cached, list: note.list, overlap: overlapOf(wanted, note.list) });
    }
    const best = found.sort((a, b) => b.overlap - a.overlap || b.cached.usedAt - a.cached.usedAt);
    return best.slice(0, MAX_BASES).filter(({ overlap }) => overlap > 0);
  }

  /** Empties an entry's folder. With `keeps`, the downloaded part of an object with a chunk list becomes a separate entry. */
  async #emptyEntry(cached: BundleEntry, body: Body, keeps: boolean): Promise<void> {
    const location = this.#folderOf(cached);
    markAbsent(cached);
    if (!keeps || (await readChunkList(location, body.size)) === null) return rm(location, { recursive: true, force: true });
    const rest = this.#newSource(body, 'spare', 'unchecked');
    using _pin = this.#index.pin(rest.name);
    await rename(location, this.#folderOf(rest));
  }

  /** A download has ended, so the earlier downloads of its object and its bases are no longer needed. */
  async #evictSuperseded(done: BundleEntry): Promise<void> {
    for (const cached of this.#cached.values()) {
      const isEarlier = cached.role !== 'tree' && objectOf(cached.name) === objectOf(done.name);
      if (isEarlier && isStored(cached)) await this.#evict(cached);
    }
    await this.#trim([]);
  }

  /** Evicts until the entries other than `exempt` fit the size of the cache. */
  #trim(exempt: readonly BundleEntry[]): Promise<boolean> {
    const counted = (): BundleEntry[] => [...this.#cached.values()].filter((cached) => !exempt.includes(cached));
    return this.#evictUntil(() => counted().reduce((sum, { size }) => sum + size, 0) <= this.#options.maxBytes, exempt);
  }

  #evictUntil(fits: () => boolean | Promise<boolean>, exempt: readonly BundleEntry[] = []): Promise<boolean> {
    const idle = (): BundleEntry[] => [...this.#cached.values()].filter((cached) => !exempt.includes(cached));
    return evictUntilFits({ idle, fits, evict: (cached) => this.#evict(cached) });
  }

  /** Does nothing if the entry is in use. */
  #evict(cached: BundleEntry): Promise<unknown> {
    return this.#index.remove(cached.name, async () => {
      const discarded = path.join(this.#options.folder, `discarded-${(this.#discardCount += 1)}`);
      markAbsent(cached);
      const isMoved = await rename(this.#folderOf(cached), discarded).then(
        () => true,
        (error: NodeJS.ErrnoException) => error.code === 'ENOENT',
      );
      // The entry stays until its files are gone, because an erasure relies on that.
      if (!isMoved) return void (cached.state = 'unchecked');
      for (const each of this.#discardedFolders.add(discarded)) {
        await rm(each, { recursive: true, force: true });
        this.#discardedFolders.delete(each);
      }
      if (!this.#index.isPinned(cached.name)) this.#cached.delete(cached.name);
    });
  }
}

/** The entry's files are about to go. */
function markAbsent(cached: BundleEntry): void {
  cached.removal?.abort();
  cached.watch.close();
  Object.assign(cached, { state: 'absent', listed: undefined, removal: undefined });
}

/** The entries of the cached tree if it still gives the bundle's bytes, or null. */
async function verifiedEntries(location: string, sha256: string, transfer: Transfer): Promise<readonly Entry[] | null> {
  const folder = path.join(location, KEPT.files);
  const entries = await readFileSet(createReadStream(path.join(location, KEPT.listing)), (listing) => listing.entries);
  // An overlay would also show a file that was added.
  const found = (await readdir(folder, { recursive: true, withFileTypes: true })).filter((each) => !each.isDirectory());
  if (found.length !== entries.filter(({ type }) => type !== 'folder').length) return null;
  const hash = createHash('sha256');
  const files: string[] = [];
  const bytes = fileSetBytes(entries, (entry) => {
    files.push(path.join(folder, entry.path));
    return path.join(folder, entry.path);
  });
  for await (const chunk of throttledDiskWork(transfer, bytes, files)) hash.update(chunk);
  return hash.digest('hex') === sha256 ? entries : null;
}
