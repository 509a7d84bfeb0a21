import { addAbortListener } from 'node:events';
import { lstat, lutimes, mkdir, mkdtemp, readdir, rm, stat, symlink, utimes } from 'node:fs/promises';
import path from 'node:path';

import type { Pace } from '#agent/bulk/bulk-work.ts';
import { evictionOf } from '#agent/bulk/paced.ts';
import { CacheIndex } from '#agent/bundle/cache-index.ts';
import type { Admit, CacheEntry, SharedCache } from '#agent/bundle/caches.ts';
import { hasRoom, NoRoomError } from '#agent/bundle/disk-room.ts';
import { evictUntilFits } from '#agent/bundle/evict.ts';
import { FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import { FolderWatch } from '#agent/bundle/folder-watch.ts';
import { markForServer, serverBytesOf } from '#agent/bundle/server-mark.ts';
import type { Environment } from '#agent/drivers/driver.ts';
import { FILE_TIME } from '#agent/sandbox/process-tree.ts';
import { MAX_REPORTED_ENVIRONMENTS, type Vitals } from '#contract/agent/vitals.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import { type ArchiveSource, readHead } from '#runtime/environments/archive.ts';
import { cacheKeyOf } from '#runtime/environments/cache-key.ts';
import { EnvironmentError } from '#runtime/environments/manifest.ts';
import { diskOf, isOutOfSpace } from '#runtime/os/disk-space.ts';

import { DiskThread } from './disk-thread.ts';
import { fetchPacks } from './fetch-packs.ts';
import { createStandIn, type StandIn } from './stand-in.ts';
import type { TreeProgress, TouchedFiles } from './tree-builder.ts';

/**
 * The environments on one machine:
 *
 *   TENANT/files/SHA256                   the store: each file once
 *   TENANT/trees/KEY-BYTES-RANDOM/root    an environment, as hard links into the store
 *
 * Each tenant has a store of its own, so that naming a hash never yields another tenant's file.
 *
 * Only a tree that this process has built is mounted. Any other one, from an earlier run or a failed download, just keeps its files in
 * the store until a new tree has linked and verified them. So nothing needs fsync, a crash leaves nothing to repair, and downloads resume.
 */

export interface EnvironmentCacheOptions {
  readonly folder: string;
  /** Environments that no attempt uses are deleted, least recently used first, when all together would take more. */
  readonly maxBytes: number;
  /** Wall clock, ms. */
  readonly now: () => number;
  readonly admit?: Admit;
  /** Set if the sandbox has no mounts: each tree is rewritten to work through a link in a temporary folder (`StandIn`). */
  readonly relocates?: boolean;
}

export interface WantedEnvironment {
  readonly tenant: string;
  readonly id: string;
  readonly archive: ArchiveSource;
  /** Ends the wait for other installations. The archive's own reads end a download. */
  readonly signal?: AbortSignal | undefined;
  readonly pace?: Pace | undefined;
  /** See server-mark.ts. */
  readonly isOfServer?: boolean;
}

/** Runs tasks one at a time, in the order of their arrival. */
class Lock {
  #last: Promise<unknown> = Promise.resolve();

  /** If `signal` aborts before the task starts, it rejects at once and the task never runs. */
  async run<T>(task: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    const earlier = this.#last;
    const done = Promise.withResolvers<void>();
    const aborted = Promise.withResolvers<void>();
    this.#last = earlier.then(() => done.promise);
    const listener = signal && addAbortListener(signal, () => aborted.resolve());
    try {
      await Promise.race([earlier, aborted.promise]);
      signal?.throwIfAborted();
      return await task();
    } finally {
      listener?.[Symbol.dispose]();
      done.resolve();
    }
  }
}

interface Store {
  /** The tenant's folder. */
  readonly folder: string;
  /** One installation at a time, so that no file is downloaded twice. */
  readonly installing: Lock;
  readonly watch: FolderWatch;
  fileBytes: number;
  /** What the running download will add. */
  reservedBytes: number;
  /** False if `fileBytes` must be measured again. */
  isExact: boolean;
  /** The last installation, if no links were made or removed since. They would hide a write from its snapshot. */
  latest?: { readonly root: string; readonly snapshot: FileSnapshot } | undefined;
}

interface Tree {
  readonly key: string;
  readonly store: Store;
  readonly folder: string;
  /** The disk space that the tree takes besides its files. */
  ownBytes: number;
  /** Its size with its files, if a model server uses it. */
  serverBytes?: number | undefined;
  standIn?: StandIn;
  /** Set if the installing attempt was stopped, so that the next one continues. A slow machine might otherwise never finish a tree. */
  progress?: TreeProgress | null;
  usedAt: number;
  readonly watch: FolderWatch;
}

interface Installed {
  readonly tree: Tree;
  readonly bytes: number;
  readonly environment: Environment & { readonly snapshot: FileSnapshot };
}

const TREE_NAME = /^([0-9a-f]{32})-(\d+)-/;
const CACHE_SIZE_FIX = 'give the agent more with --environments-disk, or use a smaller environment';

const filesOf = ({ folder }: Store): string => path.join(folder, 'files');
const treesOf = ({ folder }: Store): string => path.join(folder, 'trees');
const partialOf = ({ folder }: Tree): string => path.join(folder, 'partial');
const watchIn = (folder: string): FolderWatch => new FolderWatch(path.join(folder, 'root'));
export class EnvironmentCache implements SharedCache {
  readonly #options: EnvironmentCacheOptions;
  readonly #stores = new Map<string, Store>();
  readonly #trees = new Set<Tree>();
  readonly #index = new CacheIndex<Installed>((installed) => this.#isIntact(installed));
  /** Held while stored files are linked or deleted, and while space is reserved. Never during a download. */
  readonly #spaceLock = new Lock();

  constructor(options: EnvironmentCacheOptions) {
    this.#options = options;
  }

  /** Finds what earlier runs have left. Call it once, before the first use. */
  async open(): Promise<this> {
    const namesIn = (folder: string): Promise<string[]> => readdir(folder).catch(() => []);
    for (const tenant of await namesIn(this.#options.folder)) {
      const store = this.#storeAt(tenant);
      for (const name of await namesIn(treesOf(store))) {
        const [, key, ownBytes] = TREE_NAME.exec(name) ?? [];
        if (key === undefined) continue;
        const folder = path.join(treesOf(store), name);
        const tree = { key, store, folder, ownBytes: Number(ownBytes), usedAt: (await stat(folder)).mtimeMs, watch: watchIn(folder) };
        await rm(partialOf(tree), { recursive: true, force: true });
        this.#trees.add({ ...tree, serverBytes: await serverBytesOf(folder) });
      }
    }
    return this;
  }

  /**
   * The environments that this machine has in whole or in part, for placement. They are sorted, so the list changes only with its members.
   */
  vitals(): Pick<Vitals, 'environments'> {
    const keys = new Set([...this.#trees].sort((a, b) => b.usedAt - a.usedAt).map(({ key }) => key));
    return keys.size === 0 ? {} : { environments: [...keys].slice(0, MAX_REPORTED_ENVIRONMENTS).sort() };
  }

  /**
   * Calls `use` with the environment, which stays in the cache until that has settled. Concurrent callers share one download; if its caller
   * is stopped, the next one continues it.
   *
   * @throws EnvironmentError, NoRoomError, the reason of `signal`, or what reading the archive throws
   */
  async with<T>(wanted: WantedEnvironment, use: (environment: Environment) => Promise<T>): Promise<T> {
    const key = cacheKeyOf(wanted.tenant, wanted.id);
    const store = this.#storeAt(cacheKeyOf(wanted.tenant, ''));
    using _pin = this.#index.pin(key);
    const { tree, bytes, environment } = await this.#load(wanted, key, store);
    if (wanted.isOfServer === true) tree.serverBytes = bytes;
    if (tree.serverBytes !== undefined) await markForServer(tree.folder, bytes).catch(() => undefined);
    return await use(environment);
  }

  /** The size of the cache, plus that of the environments of model servers. */
  get maxBytes(): number {
    const ofServers = new Map(Array.from(this.#trees, ({ key, serverBytes = 0 }) => [key, serverBytes]));
    return [...ofServers.values()].reduce((sum, bytes) => sum + bytes, this.#options.maxBytes);
  }

  async bytes(): Promise<number> {
    if (this.#storesToMeasure().length > 0) await this.#onThread((thread) => this.#measure(thread));
    const { used, reserved } = this.#usage();
    return used + reserved;
  }

  entries(): Promise<CacheEntry[]> {
    const evict = (tree: Tree): Promise<void> => this.#onThread((thread) => this.#evictUnused(tree, thread));
    return Promise.resolve(this.#unusedTrees().map((tree) => ({ name: tree.key, usedAt: tree.usedAt, evict: () => evict(tree) })));
  }

  #unusedTrees(): Tree[] {
    return [...this.#trees].filter(({ key }) => !this.#index.isPinned(key));
  }

  async #evictUnused(tree: Tree, thread: DiskThread): Promise<void> {
    if (this.#trees.has(tree)) await this.#index.remove(tree.key, () => this.#evict(tree, thread));
  }

  #onThread(task: (thread: DiskThread) => Promise<void>): Promise<void> {
    return this.#spaceLock.run(async () => {
      const thread = new DiskThread();
      try {
        await task(thread);
      } finally {
        await thread.close();
      }
    });
  }

  #storesToMeasure(): Store[] {
    return [...this.#stores.values()].filter(({ isExact, reservedBytes }) => !isExact && reservedBytes === 0);
  }

  async #measure(thread: DiskThread): Promise<void> {
    for (const store of this.#storesToMeasure()) await this.#sweep(store, thread);
  }

  #usage(): { readonly used: number; readonly reserved: number } {
    let used = 0;
    let reserved = 0;
    for (const { ownBytes } of this.#trees) used += ownBytes;
    for (const { fileBytes, reservedBytes } of this.#stores.values()) {
      used = used + fileBytes;
      reserved = reserved + reservedBytes;
    }
    return { used, reserved };
  }

  #storeAt(name: string): Store {
    const folder = path.join(this.#options.folder, name);
    const watch = new FolderWatch(path.join(folder, 'files'));
    const store = this.#stores.get(name) ?? { folder, watch, installing: new Lock(), fileBytes: 0, reservedBytes: 0, isExact: false };
    this.#stores.set(name, store);
    return store;
  }

  #isIntact({ tree, environment }: Installed): Promise<boolean> {
    return this.#touch(tree).then(
      () => environment.snapshot.isIntact(),
      () => false,
    );
  }

  /** The watches of the store and of all trees that link to it. A file can be changed through each of its hard links. */
  #watchesOf(store: Store): FolderWatch[] {
    return [store, ...[...this.#trees].filter((tree) => tree.store === store)].map(({ watch }) => watch);
  }

  /** The folder's time keeps the order of eviction across restarts. */
  async #touch(tree: Tree): Promise<void> {
    const time = new Date((tree.usedAt = this.#options.now()));
    await utimes(tree.folder, time, time);
    if (tree.standIn === undefined) return;
    // Systems delete old files in /tmp, and any user can then take the name.
    if ((await lstat(tree.standIn.folder)).uid !== process.getuid?.()) throw new Error(`${tree.standIn.folder} belongs to another user`);
    await lutimes(`${tree.standIn.folder}/env`, time, time);
  }

  /** Returns the path at which the tree works. */
  async #relocate(tree: Tree, root: string, thread: DiskThread): Promise<string> {
    tree.standIn = await createStandIn();
    const link = `${tree.standIn.shortPath}/env`;
    await symlink(path.resolve(root), link);
    tree.ownBytes += await thread.call('relocate', root, ENVIRONMENT_PATH, link, path.join(tree.folder, 'originals'));
    return link;
  }

  async #load(wanted: WantedEnvironment, key: string, store: Store): Promise<Installed> {
    const { pace, signal = new AbortController().signal } = wanted;
    using _need = pace?.bulk.need(pace, store);
    return await this.#index.load(key, { signal }, () => store.installing.run(() => this.#install(wanted, key, store), signal));
  }

  async #install({ id, archive, pace, signal, isOfServer }: WantedEnvironment, key: string, store: Store): Promise<Installed> {
    const touched: string[] = [];
    using _operation = pace?.bulk.begin(pace, 'disk');
    await using eviction = evictionOf(pace, touched);
    async function evictPages({ bytes, files }: TouchedFiles): Promise<void> {
      for (const file of files) touched.push(file);
      await eviction?.countBytes(bytes);
    }
    const thread = new DiskThread();
    let tree: Tree | undefined;
    try {
      const head = await readHead(archive);
      const [plan, intactRoot] = await Promise.all([thread.call('plan', head, id), this.#takeIntactRoot(store)]);
      const { description, ownBytes, fileBytes, packStarts } = plan;
      const { maxBytes } = this.#options;
      const bytes = ownBytes + fileBytes;
      const isExempt = isOfServer === true || [...this.#trees].some((each) => each.key === key && each.serverBytes !== undefined);
      if (bytes > maxBytes && !isExempt) {
        throw new NoRoomError(
          `the environment needs ${sizeText(bytes)}, and this machine's cache has ${sizeText(maxBytes)}: ${CACHE_SIZE_FIX}`,
        );
      }
      const created = (await this.#findResumableTree(key)) ?? (await this.#newTree(key, store, ownBytes));
      const { folder, progress } = created;
      if (isExempt) created.serverBytes = bytes;
      // This installation may store files that other stopped trees count as missing.
      for (const each of this.#trees) if (each.store === store) each.progress = null;
      const place = { store: filesOf(store), root: path.join(folder, 'root'), partial: partialOf(created) };
      tree = created;
      await rm(place.partial, { recursive: true, force: true });
      await mkdir(place.partial);
      const missingBytes = await this.#spaceLock.run(async () => {
        const missing = await (progress ? thread.call('resume', place, progress) : thread.call('linkStored', place));
        for (const earlier of this.#trees) if (earlier.key === key && earlier !== created) await this.#evict(earlier, thread);
        await this.#measure(thread);
        return missing;
      });
      await this.#options.admit?.(missingBytes);
      await this.#spaceLock.run(async () => {
        await this.#makeRoom(missingBytes, thread);
        store.reservedBytes = missingBytes;
      });
      for (let step; (step = await thread.call('verifySome', intactRoot)); await evictPages(step))
        await pace?.bulk.untilAllowed(pace, signal);
      const packs = await thread.call('neededPacks');
      try {
        await fetchPacks(archive, head, { packs, packStarts }, (pack, data) => thread.call('unpack', pack, data).then(evictPages));
      } catch (error) {
        if (signal?.aborted === true) tree.progress = await thread.call('progress');
        throw error;
      }
      const entries = await thread.call('finish');
      const root = this.#options.relocates === true ? await this.#relocate(tree, place.root, thread) : place.root;
      await this.#touch(tree);
      // The tree and the store may have new folders, so their watches must start again.
      for (const { watch } of [tree, store]) watch.close();
      const watches = this.#watchesOf.bind(this, store);
      const snapshot = await FileSnapshot.take(place.root, entries, { watches, onlyContents: true, verifiedMtimeMs: FILE_TIME * 1_000 });
      // On Windows a snapshot ignores change times.
      if (process.platform !== 'win32') store.latest = { root: place.root, snapshot };
      return { tree, bytes, environment: { ...description, folder: root, store: store.folder, snapshot } };
    } catch (error) {
      if (tree?.progress) store.reservedBytes -= tree.progress.missingBytes;
      else if (tree !== undefined) store.isExact = false;
      if (tree !== undefined) await this.#abandon(tree, error, thread).catch(() => undefined);
      if (!(error instanceof EnvironmentError)) throw error;
      const fix = 'delete it with `corpgrid environments delete ID`, so that the next job builds it again';
      throw new EnvironmentError(`the environment is invalid: ${error.message}. Fix: ${fix}`);
    } finally {
      store.fileBytes += store.reservedBytes;
      store.reservedBytes = 0;
      await thread.close();
    }
  }

  async #takeIntactRoot(store: Store): Promise<string | undefined> {
    const { latest } = store;
    store.latest = undefined;
    return (await latest?.snapshot.damage('thorough')) === null ? latest?.root : undefined;
  }

  /** The tree that a stopped attempt has left, unless the machine's owner has deleted it. */
  #findResumableTree(key: string): Promise<Tree | undefined> {
    // An eviction may have begun before the environment had a user again.
    return this.#spaceLock.run(async () => {
      const tree = [...this.#trees].find((each) => each.key === key && each.progress);
      return (
        tree &&
        this.#touch(tree).then(
          () => tree,
          () => undefined,
        )
      );
    });
  }

  async #newTree(key: string, store: Store, ownBytes: number): Promise<Tree> {
    for (const folder of [filesOf(store), treesOf(store)]) await mkdir(folder, { recursive: true, mode: 0o700 });
    // A new name each time, because an idle sandbox may still have an evicted tree mounted.
    const folder = await mkdtemp(path.join(treesOf(store), `${key}-${ownBytes}-`));
    const tree = { key, store, folder, ownBytes, usedAt: this.#options.now(), watch: watchIn(folder) };
    this.#trees.add(tree);
    return tree;
  }

  /** The verified files of an interrupted download stay for the next attempt. */
  #abandon(tree: Tree, error: unknown, thread: DiskThread): Promise<void> {
    const isFinal = error instanceof EnvironmentError || error instanceof NoRoomError || isOutOfSpace(error);
    return isFinal ? this.#spaceLock.run(() => this.#evict(tree, thread)) : thread.call('remove', partialOf(tree));
  }

  async #makeRoom(bytes: number, thread: DiskThread): Promise<void> {
    await this.#measure(thread);
    const free = async (shortage: () => string | Promise<string>, mayEvict: (tree: Tree) => boolean): Promise<void> => {
      let problem = '';
      const fits = await evictUntilFits({
        idle: () => this.#unusedTrees().filter(mayEvict),
        fits: async () => (problem = await shortage()) === '',
        evict: (tree) => this.#evictUnused(tree, thread),
      });
      if (!fits) throw new NoRoomError(problem);
    };
    await free(
      () => this.#cacheShortage(bytes),
      ({ serverBytes }) => serverBytes === undefined,
    );
    await free(
      () => this.#diskShortage(bytes),
      () => true,
    );
  }

  /** Why `bytes` more do not fit the cache; empty if they do. */
  #cacheShortage(bytes: number): string {
    const { used, reserved } = this.#usage();
    if (used + reserved + bytes <= this.maxBytes) return '';
    const shortage = `it needs ${sizeText(bytes)} more, and running jobs use the rest of its ${sizeText(this.#options.maxBytes)}`;
    return `this machine's cache is too full for the environment: ${shortage}; wait for them, ${CACHE_SIZE_FIX}`;
  }

  async #diskShortage(bytes: number): Promise<string> {
    const { folder } = this.#options;
    const { reserved } = this.#usage();
    const disk = await diskOf(folder);
    const shortage = `it needs ${sizeText(bytes)}, and only ${sizeText(disk.free)} are free`;
    return hasRoom(reserved + bytes, disk)
      ? ''
      : `this machine has too little disk space for the environment: ${shortage}; free space in ${folder}`;
  }

  async #evict(tree: Tree, thread: DiskThread): Promise<void> {
    tree.progress = null;
    tree.store.latest = undefined;
    await tree.standIn?.remove().catch(() => undefined);
    await thread.call('remove', tree.folder);
    this.#trees.delete(tree);
    tree.watch.close();
    await this.#sweep(tree.store, thread);
  }

  async #sweep(store: Store, thread: DiskThread): Promise<void> {
    // The files of a running download are then counted twice, until the next sweep.
    const isExact = store.reservedBytes === 0;
    store.fileBytes = await thread.call('sweepStore', filesOf(store));
    store.isExact = isExact;
  }
}
