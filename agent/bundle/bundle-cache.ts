import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdir, readdir, rename, rm, stat, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { Body } from '#contract/primitives.ts';
import { encodeListing, type Entry, FileSetError, readFileSet } from '#runtime/files/file-set.ts';
import { extractFileSet } from '#runtime/files/extract-file-set.ts';
import { fileSetBytes } from '#runtime/files/file-set-disk.ts';
import { diskOf } from '#runtime/os/disk-space.ts';

import type { Admit, CacheEntry, SharedCache } from './caches.ts';
import { requireRoom } from './disk-room.ts';
import { evictUntilFits } from './evict.ts';
import { objectBytes } from './fetch-object.ts';
import type { Transfer } from './transfer.ts';

/** An extracted file set. */
export interface Tree {
  readonly folder: string;
  readonly entries: readonly Entry[];
}

export interface BundleCacheOptions {
  readonly folder: string;
  /** Bundles that no attempt uses are deleted, least recently used first, when all together would take more. */
  readonly maxBytes: number;
  /** Wall clock, ms. */
  readonly now: () => number;
  readonly admit?: Admit;
}

interface Cached {
  readonly name: string;
  readonly size: number;
  usedAt: number;
  users: number;
  /** One for each user that mounts its files, which then have these modification times. All are equal. */
  readonly stamps: string[];
  /** It is on the disk, or being downloaded. */
  isStored: boolean;
  /** Null until this process has downloaded or verified it. */
  tree: Promise<Tree> | null;
}

/** A cached bundle is the folder `SHA256-SIZE`, with its listing in `listing` and its tree in `files`. A further copy ends in `.N`. */
const NAME = /^[0-9a-f]{64}-(\d+)(?:\.\d+)?$/;
const TOUCH_EVERY_MS = 60_000;

/** Extracts a file set into the new folder `target` while it downloads, and checks its SHA-256. After a failure the caller removes the folder. */
export async function fetchTree(body: Body, target: string, transfer: Transfer): Promise<Tree> {
  await requireRoom(body.size, () => diskOf(path.dirname(target)));
  await mkdir(target, { mode: 0o755 });
  const bytes = objectBytes(body, transfer);
  try {
    // This view has no `return`, so a failed extraction leaves the download open.
    return { folder: target, entries: await extractFileSet({ [Symbol.asyncIterator]: () => ({ next: () => bytes.next() }) }, target) };
  } catch (error) {
    // Only the hash of the whole shows whether the store has damaged the set. The download throws at its end if so.
    if (error instanceof FileSetError) while ((await bytes.next()).done !== true);
    throw error;
  } finally {
    await bytes.return(undefined);
  }
}

/** The bundles of jobs, downloaded once per machine. A bundle from an earlier run of the agent is hashed again before its first use. */
export class BundleCache implements SharedCache {
  readonly #options: BundleCacheOptions;
  readonly #cached = new Map<string, Cached>();
  #opened: Promise<void> | null = null;
  #discarded = 0;
  /** Renamed folders that are not removed yet. */
  readonly #discards = new Set<string>();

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
    const held: Cached[] = [];
    const stamped: Cached[] = [];
    const hold = (body: Body, copy: number): Cached => {
      const name = `${body.sha256}-${body.size}${copy === 0 ? '' : `.${copy}`}`;
      const cached = this.#cached.get(name) ?? { name, size: body.size, usedAt: 0, users: 0, stamps: [], isStored: false, tree: null };
      this.#cached.set(name, cached);
      cached.users += 1;
      held.push(cached);
      return cached;
    };
    const wanted = bodies.map((body) => ({ body, first: hold(body, 0) }));
    try {
      const trees: Tree[] = [];
      for (const [n, { body, first }] of wanted.entries()) {
        const tree = await this.#treeOf(body, first, transfer);
        const stamp = stampOf(tree, n);
        let cached = first;
        if (stamp !== undefined) {
          const copy = this.#copyFor(first.name, stamp);
          if (copy > 0) cached = hold(body, copy);
          cached.stamps.push(stamp);
          stamped.push(cached);
        }
        trees.push(cached === first ? tree : await this.#treeOf(body, cached, transfer));
      }
      return await use(trees);
    } finally {
      for (const cached of held) cached.users -= 1;
      for (const cached of stamped) cached.stamps.pop();
    }
  }

  /** The first copy of a bundle that nobody uses with other times. */
  #copyFor(name: string, stamp: string): number {
    for (let copy = 0; ; copy++) if ((this.#cached.get(copy === 0 ? name : `${name}.${copy}`)?.stamps[0] ?? stamp) === stamp) return copy;
  }

  async bytes(): Promise<number> {
    await this.#openOnce();
    return [...this.#cached.values()].reduce((sum, { size, isStored }) => sum + (isStored ? size : 0), 0);
  }

  async entries(): Promise<CacheEntry[]> {
    await this.#openOnce();
    const evict = async (cached: Cached): Promise<void> => {
      if (cached.users === 0 && this.#cached.get(cached.name) === cached) await this.#evict(cached);
    };
    return Array.from(this.#cached.values(), (cached) => ({
      name: cached.name.replace(/\.\d+$/, ''),
      usedAt: cached.usedAt,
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
      const [, size] = NAME.exec(name) ?? [];
      if (size === undefined) await rm(path.join(folder, name), { recursive: true, force: true });
      else
        this.#cached.set(name, {
          name,
          size: Number(size),
          usedAt: (await stat(path.join(folder, name))).mtimeMs,
          users: 0,
          stamps: [],
          isStored: true,
          tree: null,
        });
    }
  }

  async #treeOf(body: Body, cached: Cached, transfer: Transfer): Promise<Tree> {
    // Another attempt's download ends when that attempt is stopped. This one then starts its own.
    for (let shared = cached.tree; shared !== null; shared = cached.tree) {
      const tree = await shared.catch(() => null);
      if (tree !== null) return this.#touch(cached, tree);
      if (cached.tree === shared) cached.tree = null;
    }
    cached.tree = this.#load(cached, body, transfer);
    return this.#touch(cached, await cached.tree);
  }

  async #touch(cached: Cached, tree: Tree): Promise<Tree> {
    const now = this.#options.now();
    if (Math.abs(now - cached.usedAt) < TOUCH_EVERY_MS) return tree;
    cached.usedAt = now;
    await utimes(path.join(this.#options.folder, cached.name), new Date(now), new Date(now));
    return tree;
  }

  async #load(wanted: Cached, body: Body, transfer: Transfer): Promise<Tree> {
    const place = path.join(this.#options.folder, wanted.name);
    const kept = await verifiedTree(place, body.sha256).catch(() => null);
    if (kept !== null) return kept;
    await evictUntilFits({
      idle: () => [...this.#cached.values()].filter(({ users }) => users === 0),
      fits: () => [...this.#cached.values()].reduce((sum, { size }) => sum + size, 0) <= this.#options.maxBytes,
      evict: (cached) => this.#evict(cached),
    });
    await rm(place, { recursive: true, force: true });
    wanted.isStored = false;
    await this.#options.admit?.(body.size);
    await mkdir(place, { mode: 0o755 });
    try {
      wanted.isStored = true;
      const tree = await fetchTree(body, path.join(place, 'files'), transfer);
      await writeFile(path.join(place, 'listing'), encodeListing(tree.entries));
      return tree;
    } catch (error) {
      wanted.isStored = false;
      await rm(place, { recursive: true, force: true });
      throw error;
    }
  }

  async #evict(cached: Cached): Promise<void> {
    const { folder } = this.#options;
    // The bundle counts as loading until its folder is renamed, so an attempt that needs it now waits and then downloads it again.
    const discarded = path.join(folder, `discarded-${(this.#discarded += 1)}`);
    const moved = rename(path.join(folder, cached.name), discarded).then(
      () => true,
      (error: NodeJS.ErrnoException) => error.code === 'ENOENT',
    );
    const evicted = moved.then(() => Promise.reject(new Error('the bundle was evicted')));
    cached.isStored = false;
    cached.tree = evicted;
    await evicted.catch(() => {});
    // The entry stays until its files are gone, because an erasure relies on that.
    if (!(await moved)) return void (cached.isStored = true);
    for (const each of this.#discards.add(discarded)) {
      await rm(each, { recursive: true, force: true });
      this.#discards.delete(each);
    }
    if (cached.users === 0 && cached.tree === evicted) this.#cached.delete(cached.name);
  }
}

/** The cached tree if it still gives the bundle's bytes, or null. */
async function verifiedTree(place: string, sha256: string): Promise<Tree | null> {
  const folder = path.join(place, 'files');
  const entries = await readFileSet(createReadStream(path.join(place, 'listing')), (listing) => listing.entries);
  const hash = createHash('sha256');
  for await (const chunk of fileSetBytes(entries, (entry) => path.join(folder, entry.path))) hash.update(chunk);
  return hash.digest('hex') === sha256 ? { folder, entries } : null;
}
