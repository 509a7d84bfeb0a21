import { link, mkdir, open, readdir, rm, stat, utimes } from 'node:fs/promises';
import path from 'node:path';

import type { Body, ObjectRef } from '#contract/primitives.ts';
import type { ChunkSource } from '#runtime/chunks/fetch-chunks.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { keyOfPart } from '#runtime/files/file-set-parts.ts';
import { diskOf } from '#runtime/os/disk-space.ts';
import { rename } from '#runtime/os/rename.ts';

import { basesOf, earlierVersionOf, type Source } from './bases.ts';
import { type BundleEntry, ENTRY_NAME, hashOf, isStored, markAbsent, objectOf, removalOf, type Role, type State } from './bundle-entry.ts';
import { CacheIndex } from './cache-index.ts';
import { type Admit, CACHE_FOLDERS, type CacheEntry, type SharedCache } from './caches.ts';
import { hasRoom, requireRoom } from './disk-room.ts';
import { evictUntilFits } from './evict.ts';
import { type Extracted, extractIntoEntry, mayResume, type Tree, verifyEntry } from './extract-tree.ts';
import { type Listed, listedOf, receive, peerUseOf, scopeOf } from './fetch-listed.ts';
import { appendObject, downloadTo } from './fetch-object.ts';
import { FileSnapshot } from './file-snapshot.ts';
import { FolderWatch } from './folder-watch.ts';
import { moveIntoEntry, KEPT, keptFile, readKeptObjects, writeChunkList } from './kept-object.ts';
import { markForServer, serverBytesOf } from './server-mark.ts';
import type { LocalFile } from './shared-object.ts';
import type { Transfer } from './transfer.ts';
import { fetchPartList, offerParts, type PartBody, TreeAssembly } from './tree-assembly.ts';

/** A file set, or the name of a tree whose parts `partList` lists. */
export type BundleBody = Body & { readonly partList?: Body | undefined; readonly isOfServer?: boolean };

export interface BundleCacheOptions {
  readonly folder: string;
  /** Bundles that no attempt uses are deleted, least recently used first, when all together would take more. */
  readonly maxBytes: number;
  /** Wall clock, ms. */
  readonly now: () => number;
  readonly admit?: Admit;
}

const TOUCH_EVERY_MS = 60_000;
const MAX_REMEMBERED_USES = 1_024;

const sizeOf = (objects: readonly Pick<ObjectRef, 'size'>[]): number => objects.reduce((sum, { size }) => sum + size, 0);

/** The bundles of jobs, downloaded once per machine. A bundle from an earlier run of the agent is hashed again before its first use. */
export class BundleCache implements SharedCache {
  readonly #options: BundleCacheOptions;
  readonly #cached = new Map<string, BundleEntry>();
  readonly #index = new CacheIndex<Tree>(({ snapshot }) => snapshot.isIntact());
  #opened: Promise<void> | null = null;
  #discardCount = 0;
  /** Renamed folders that are not removed yet. */
  readonly #discardedFolders = new Set<string>();
  /** Pairs of a job and the name of a tree with parts that it has used. */
  readonly #uses = new Set<string>();

  constructor(options: BundleCacheOptions) {
    this.#options = options;
  }

  /**
   * Calls `use` with the bundles' trees, which stay in the cache until it has settled.
   *
   * @param stampOf identifies the times that the caller gives to the files of a tree. While others need other times, it gets another copy
   */
  async with<T>(
    bodies: readonly BundleBody[],
    transfer: Transfer,
    use: (trees: readonly Tree[]) => Promise<T>,
    stampOf: (tree: Tree, n: number) => string | undefined = () => undefined,
  ): Promise<T> {
    if (bodies.length === 0) return use([]);
    await this.#openOnce();
    const pins: Disposable[] = [];
    const stamped: BundleEntry[] = [];
    const pinCopy = (body: BundleBody, copy: number): BundleEntry => {
      const cached = this.#entryOf(`${body.sha256}-${body.size}${copy === 0 ? '' : `.${copy}`}`, body.size, 'tree');
      pins.push(this.#index.pin(cached.name));
      cached.isOfServer ||= body.isOfServer === true;
      return cached;
    };
    const wanted = bodies.map((body) => ({ body, first: pinCopy(body, 0) }));
    try {
      const trees: Tree[] = [];
      for (const [n, { body, first }] of wanted.entries()) {
        const tree = await this.#treeOf(body, first, transfer);
        await this.#offer(body, first, transfer);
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
    return { ...keptFile(this.#folderOf(cached), cached.size), removed: removalOf(cached) };
  }

  /** The number of the bundle's first copy that is not in use with different modification times. */
  #copyFor(name: string, stamp: string): number {
    for (let copy = 0; ; copy++)
      if ((this.#cached.get(copy === 0 ? name : `${name}.${copy}`)?.mtimeStamps[0] ?? stamp) === stamp) return copy;
  }

  async bytes(): Promise<number> {
    await this.#openOnce();
    return [...this.#cached.values()].filter(isStored).reduce((sum, { size, unwrittenBytes = 0 }) => sum + size - unwrittenBytes, 0);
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
      if (name === path.basename(CACHE_FOLDERS.builds)) continue;
      const [, size, kept] = ENTRY_NAME.exec(name) ?? [];
      if (size === undefined) await rm(path.join(folder, name), { recursive: true, force: true });
      else {
        const { mtimeMs } = await stat(path.join(folder, name));
        const cached = this.#entryOf(name, Number(size), kept === undefined ? 'tree' : 'source', 'unchecked');
        Object.assign(cached, { usedAt: mtimeMs, isOfServer: (await serverBytesOf(path.join(folder, name))) !== undefined });
      }
    }
  }

  async #offer(body: BundleBody, cached: BundleEntry, transfer: Transfer): Promise<void> {
    const { peers, work } = transfer;
    const use = peerUseOf(body, transfer);
    if (use !== undefined) peers?.offer({ ...body, use, file: this.#fileOf(cached) });
    if (body.partList === undefined || peers?.mayServe !== true) return;
    // The attempt does not need the list, so it runs even without.
    if (cached.offered?.transfer.work?.job !== work?.job)
      cached.offered = await fetchPartList(body, body.partList, transfer).catch(() => undefined);
    if (cached.offered !== undefined) offerParts(cached.offered, this.#folderOf(cached), removalOf(cached));
  }

  /** The entry's intact tree. `fetch` is called if the disk does not have it. */
  #load(cached: BundleEntry, transfer: Transfer, fetch: () => Promise<Extracted>): Promise<Tree> {
    return this.#index.load(cached.name, transfer, async (isDamaged) => {
      const location = this.#folderOf(cached);
      const verified = isDamaged ? null : await verifyEntry(location, hashOf(cached), transfer).catch(() => null);
      const { entries, listings, inherited } = verified ?? (await fetch());
      Object.assign(cached, { state: 'complete', kept: undefined });
      cached.watch.close();
      const folder = path.join(location, KEPT.files);
      return {
        folder,
        entries,
        listings,
        snapshot: await FileSnapshot.take(folder, entries, { watches: () => [cached.watch], inherited }),
      };
    });
  }

  async #treeOf(body: BundleBody, cached: BundleEntry, transfer: Transfer): Promise<Tree> {
    const { partList } = body;
    const use = `${transfer.work?.job} ${cached.name}`;
    // Two jobs whose shards alternate would otherwise keep turning each other's tree into their own.
    const mayReplace = !this.#uses.has(use);
    const tree = await this.#load(cached, transfer, () =>
      partList === undefined ? this.#fetch(cached, body, transfer) : this.#assemble(cached, { ...body, partList }, transfer, mayReplace),
    );
    if (partList !== undefined) evictOldest(this.#uses.add(use), MAX_REMEMBERED_USES);
    if (body.isOfServer === true) await markForServer(this.#folderOf(cached), cached.size);
    const now = this.#options.now();
    if (Math.abs(now - cached.usedAt) < TOUCH_EVERY_MS) return tree;
    cached.usedAt = now;
    await utimes(this.#folderOf(cached), new Date(now), new Date(now));
    return tree;
  }

  async #fetch(wanted: BundleEntry, body: Body, transfer: Transfer): Promise<Extracted> {
    const location = this.#folderOf(wanted);
    transfer.signal.throwIfAborted();
    const listed = await listedOf(body, transfer);
    await this.#emptyEntry(wanted, body, listed !== null);
    const copies = await this.#prepare(wanted, listed, true);
    try {
      wanted.state = 'downloading';
      const entries = await extractIntoEntry({ body, listed, copies, file: this.#fileOf(wanted) }, location, transfer);
      if (listed !== null) await this.#evictSuperseded(wanted);
      return { entries };
    } catch (error) {
      await this.#emptyEntry(wanted, body, mayResume(error));
      throw error;
    }
  }

  /** With `mayReplace`, an idle earlier version gives up its unchanged files. Otherwise the files that the machine has are copied. */
  async #assemble(wanted: BundleEntry, body: Body & { partList: Body }, transfer: Transfer, mayReplace: boolean): Promise<Extracted> {
    transfer.signal.throwIfAborted();
    await this.#emptyEntry(wanted, body, true);
    const parts = await fetchPartList(body, body.partList, transfer);
    const hashes = new Set(parts.bodies.map(({ sha256 }) => sha256));
    const shared = (await this.#sourcesOf(scopeOf(transfer))).filter(({ part }) => part !== undefined && hashes.has(part.sha256));
    const earlier = earlierVersionOf(shared.filter(({ cached }) => mayReplace && !cached.isOfServer && !this.#index.isPinned(cached.name)));
    using assembly = new TreeAssembly(this.#folderOf(wanted), parts);
    const extract = async (missing: readonly PartBody[]): Promise<void> => {
      const sources = await this.#sourcesOf(scopeOf(transfer));
      const base = earlier?.cached ?? shared.toSorted((a, b) => b.cached.usedAt - a.cached.usedAt)[0]?.cached;
      await this.#makeRoom(wanted, sizeOf(missing), base === undefined ? [] : [base], true);
      await requireRoom(sizeOf(missing), () => diskOf(this.#options.folder));
      wanted.unwrittenBytes = sizeOf(assembly.missing) - sizeOf(missing);
      wanted.state = 'downloading';
      await assembly.extract(missing, ({ list }) => basesOf(list, sources).map(({ copy }) => copy));
    };
    try {
      if (earlier !== undefined) {
        await extract(assembly.missing.filter((part) => !earlier.parts.has(keyOfPart(part))));
        await this.#replace(earlier.cached, assembly, transfer);
      }
      if (assembly.missing.length > 0) await extract(assembly.missing);
      const extracted = await assembly.finish();
      await this.#evictSuperseded(wanted);
      return extracted;
    } catch (error) {
      await this.#emptyEntry(wanted, body, mayResume(error));
      throw error;
    } finally {
      wanted.unwrittenBytes = 0;
    }
  }

  /** Does nothing if the earlier version was evicted or taken into use meanwhile. A damaged one becomes a source of chunks. */
  async #replace(earlier: BundleEntry, assembly: TreeAssembly, transfer: Transfer): Promise<void> {
    if (!isStored(earlier) || this.#index.isPinned(earlier.name)) return;
    const giveUp = async (): Promise<never> => {
      await this.#emptyEntry(earlier, { sha256: hashOf(earlier), size: earlier.size }, true);
      throw new Error('the tree is damaged');
    };
    const tree = await this.#load(earlier, transfer, giveUp).catch(() => null);
    if (tree !== null && earlier.state === 'complete') await this.#evict(earlier, () => assembly.takeFrom(tree));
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
      // Peers read the latest chunks from memory.
      const options = { freesChunks: listed.use === undefined };
      await receive({ body, listed, copies, file }, transfer, (bytes) => appendObject(body, handle, transfer, bytes, options));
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

  /** Makes room for an object, and its folder. Returns the copies of its chunks that the machine has. */
  async #prepare(wanted: BundleEntry, listed: Listed | null, shouldTrim: boolean): Promise<ChunkSource[]> {
    const bases = listed === null ? [] : basesOf(listed.list, await this.#sourcesOf(listed.scope));
    const entries = bases.map(({ cached }) => cached);
    await this.#makeRoom(wanted, wanted.size, entries, shouldTrim);
    if (listed !== null) await writeChunkList(this.#folderOf(wanted), listed);
    return bases.map(({ copy }) => copy);
  }

  /** The `bases` go only if the disk needs their room. */
  async #makeRoom(wanted: BundleEntry, bytes: number, bases: readonly BundleEntry[], shouldTrim: boolean): Promise<void> {
    const { folder, admit, now } = this.#options;
    for (const cached of bases) Object.assign(cached, { usedAt: now(), role: cached.role === 'spare' ? 'source' : cached.role });
    if (shouldTrim) await this.#trim(bases, wanted);
    await admit?.(bytes);
    await mkdir(folder, { recursive: true, mode: 0o700 });
    await this.#evictUntil(async () => hasRoom(bytes, await diskOf(folder)));
    await mkdir(this.#folderOf(wanted), { recursive: true, mode: 0o755 });
  }

  async #sourcesOf(scope: string): Promise<Source[]> {
    const sources: Source[] = [];
    for (const cached of [...this.#cached.values()].filter(isStored)) {
      const kept = await (cached.kept ??= readKeptObjects(this.#folderOf(cached), cached.size));
      for (const object of kept) if (object.scope === scope) sources.push({ ...object, cached });
    }
    return sources;
  }

  /** Empties an entry's folder. With `keeps`, the downloaded part of an object with a chunk list becomes a separate entry. */
  async #emptyEntry(cached: BundleEntry, body: Body, keeps: boolean): Promise<void> {
    const location = this.#folderOf(cached);
    markAbsent(cached);
    if (!keeps || (await readKeptObjects(location, body.size)).length === 0) return rm(location, { recursive: true, force: true });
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

  /** Evicts until the entries other than `exempt` and those of servers fit the size of the cache. Absent ones need no room yet, unless `wanted`. */
  #trim(exempt: readonly BundleEntry[], wanted?: BundleEntry): Promise<boolean> {
    const mayEvict = (cached: BundleEntry): boolean => !cached.isOfServer && !exempt.includes(cached);
    const counts = (cached: BundleEntry): boolean => (cached === wanted || cached.state !== 'absent') && mayEvict(cached);
    return this.#evictUntil(() => sizeOf([...this.#cached.values()].filter(counts)) <= this.#options.maxBytes, mayEvict);
  }

  #evictUntil(fits: () => boolean | Promise<boolean>, mayEvict: (cached: BundleEntry) => boolean = () => true): Promise<boolean> {
    const idle = (): BundleEntry[] => [...this.#cached.values()].filter(mayEvict);
    return evictUntilFits({ idle, fits, evict: (cached) => this.#evict(cached) });
  }

  /** Does nothing if the entry is in use. `takeFiles` may move files out of it first. */
  #evict(cached: BundleEntry, takeFiles?: () => Promise<void>): Promise<unknown> {
    return this.#index.remove(cached.name, async () => {
      const discarded = path.join(this.#options.folder, `discarded-${(this.#discardCount += 1)}`);
      markAbsent(cached);
      await takeFiles?.();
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
