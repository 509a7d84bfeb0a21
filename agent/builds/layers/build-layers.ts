import { existsSync, lstatSync, realpathSync } from 'node:fs';
import { mkdtemp, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { setImmediate as yieldToLoop } from 'node:timers/promises';

import type { BuildCache } from '#agent/bundle/build-cache.ts';
import { DamagedFileError } from '#agent/bundle/file-snapshot.ts';
import type { Layer, LayerCache, LayerHeader } from '#agent/bundle/layer-cache.ts';
import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import { cacheKeyOf } from '#runtime/environments/cache-key.ts';
import { ifPossible, messageOf } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { version } from '#runtime/programs/locations.js';

import { BuildFailure } from '../build-failure.ts';
import { type BuildWorkspace, countOf, PARTS_PATH, SCRATCH_PATH } from '../build-workspace.ts';
import type { Installation, PackageKind } from '../installation.ts';
import { BOOKKEEPING, type Change, TrackedTree } from './tracked-tree.ts';

/** An estimate of a path's disk space besides its contents. */
const PATH_BYTES = 4096;
const FILES_PER_YIELD = 512;
/** A Python module, except in the folders that many wheels include by mistake. */
const MODULE = /(?<=site-packages\/)(?!(tests?|docs?|examples?)\/).*\.(py|so)$/;

type Workspace = Pick<BuildWorkspace, 'tree' | 'platform' | 'target' | 'note'>;

/** `part` stands for the layers of packages that were installed separately. */
export type LayerKind = PackageKind | 'part';

/** A layer that is not in the cache yet. */
interface NewLayer {
  readonly folder: string;
  readonly header: LayerHeader;
  readonly changes: readonly Change[];
  readonly ctimes: number[];
}

/** The build must start again, without layers of this kind. The message says why. */
export class ReuseError extends Error {
  readonly kind: LayerKind;

  constructor(kind: LayerKind, reason: string) {
    super(`installing ${kind === 'part' ? 'the' : kind} packages again, because ${reason}`);
    this.kind = kind;
  }
}

/**
 * Reuses the installations of a tenant's earlier builds, and keeps those of this one. A build takes a layer only if it wants every package
 * in it and below it, so no other package's code has had a part in its files. A package that can be installed separately has a
 * layer of its own, a part, which builds can combine with any other parts.
 */
export class BuildLayers {
  readonly #workspace: Workspace;
  readonly #store: LayerCache;
  readonly #cache: BuildCache;
  readonly #notReused: readonly LayerKind[];
  readonly #tree: TrackedTree;
  readonly #linked: Layer[] = [];
  /** The layer that the tree equals. Undefined once it has changes that no layer accounts for. */
  #top: string | undefined;

  constructor(workspace: Workspace, cache: BuildCache, store: LayerCache, notReused: readonly LayerKind[]) {
    this.#workspace = workspace;
    this.#store = store;
    this.#cache = cache;
    this.#notReused = notReused;
    this.#tree = new TrackedTree(workspace.tree, path.basename(SCRATCH_PATH), cache.paced);
    this.#top = cache.entryOf(`${version()} ${workspace.platform}`);
  }

  /** @throws ReuseError, or what `run` throws */
  async install<Package>(installation: Installation<Package>): Promise<void> {
    const { packages, isPinned, run, runSeparately } = installation;
    // Resolving may have run the code of a package that was not chosen.
    if (!isPinned || (await this.#scan())?.length !== 0) this.#top = undefined;
    if (this.#top === undefined) return run(packages, false);
    const base = this.#top;
    if (runSeparately === undefined || this.#notReused.includes('part')) return this.#installTogether(base, installation);
    const parts = await this.#partsOf(base, { ...installation, run: runSeparately });
    const rest = packages.filter((each) => !parts.get(each));
    // A source distribution is compiled without the other packages' commands, as in a clean build.
    if (rest.length > 0) await this.#installTogether(base, { ...installation, packages: rest });
    await this.#merge([...parts.values()].filter((part) => part !== undefined));
  }

  /** The layer of each package that can be installed separately, in the order of `packages`. */
  async #partsOf<Package>(base: string, { kind, packages, run }: Installation<Package>) {
    const keyOf = (each: Package): string => this.#keyOf('part', each);
    const cached = (each: Package): Layer | undefined => this.#store.find(base, new Set([keyOf(each)]));
    const parts = new Map<Package, Layer | NewLayer | undefined>(packages.map((each) => [each, cached(each)]));
    const missing = [...parts.keys()].filter((each) => !parts.get(each));
    if (missing.length < parts.size)
      this.#workspace.note(`reusing ${countOf(parts.size - missing.length, `${kind} package`)} of earlier builds`);
    if (missing.length === 0) return parts;
    await run(missing, false);
    try {
      if ((await this.#scan())?.length !== 0) throw new Error('the environment has changed');
      for (const [n, each] of missing.entries()) {
        const root = path.join(this.#workspace.tree, path.relative(ENVIRONMENT_PATH, PARTS_PATH), String(n));
        if (!existsSync(root) || realpathSync(root) !== root) continue;
        const part = new TrackedTree(root, '', this.#cache.paced);
        parts.set(each, await this.#save(part, base, [keyOf(each)], await part.scan()));
      }
    } catch (error) {
      this.#failSeparately(error);
    }
    return parts;
  }

  /** New layers are added last, because they may evict the others. */
  async #merge(parts: readonly (Layer | NewLayer)[]): Promise<void> {
    const fail = (error: unknown): never => this.#failSeparately(error);
    for (const part of parts) {
      if ('name' in part) await this.#restore('part', part);
      else await this.#apply('part', part.changes, part.folder, part.ctimes).catch(fail);
    }
    const names = [];
    for (const part of parts)
      names.push('name' in part ? part.name : await this.#keep(part).catch((error: unknown) => this.#giveUp(error)));
    this.#top &&= cacheKeyOf(this.#top, names.join());
  }

  /** If two wheels have one path, the later one in the lock wins. With uv or pip, the user's own installation may have the other file. */
  #apply(kind: LayerKind, changes: readonly Change[], folder: string, ctimes?: number[]): Promise<void> {
    const [module] = kind === 'part' ? this.#tree.replacedBy(changes).flatMap((name) => MODULE.exec(name)?.[0] ?? []) : [];
    if (module !== undefined) {
      const [wheel] = changes.flatMap((change) => /(?<=site-packages\/)[^/]+(?=\.dist-info$)/.exec(change.path)?.[0] ?? []);
      this.#workspace.note(`warning: ${wheel} replaces ${module} of another package. If your program needs that one, install only it`);
    }
    return this.#tree.restore(changes, folder, ctimes);
  }

  #failSeparately(error: unknown): never {
    this.#cache.paced.signal.throwIfAborted();
    throw new ReuseError('part', `they could not be installed separately: ${messageOf(error)}`);
  }

  async #installTogether<Package>(base: string, { kind, packages, run }: Installation<Package>): Promise<void> {
    const missing = new Map(packages.map((each) => [this.#keyOf(kind, each), each]));
    let top = base;
    for (let layer; !this.#notReused.includes(kind) && (layer = this.#store.find(top, missing)); top = layer.name) {
      await this.#restore(kind, layer);
      for (const key of layer.packages) missing.delete(key);
    }
    this.#top = top;
    const isAddition = top !== base;
    if (isAddition) this.#workspace.note(`reusing the ${kind} packages of an earlier build`);
    if (isAddition && missing.size === 0) return;
    await run([...missing.values()], isAddition).catch((error: unknown) => {
      if (!isAddition || !(error instanceof BuildFailure) || error.isMachineFault) throw error;
      throw new ReuseError(kind, 'the new ones could not be installed separately');
    });
    const changes = await this.#scan();
    // If two packages write one path, the result depends on their order.
    if (isAddition && changes?.every((change) => change.isNew || BOOKKEEPING.has(change.path)) !== true)
      throw new ReuseError(kind, 'the new ones change files of the others');
    if (changes === undefined || missing.size === 0) return void (this.#top = undefined);
    this.#top = await this.#save(this.#tree, top, [...missing.keys()], changes)
      .then((layer) => this.#keep(layer))
      .catch((error: unknown) => this.#giveUp(error));
  }

  /** The SHA-256 of the tree's files by their paths, if they can be read. */
  async hashes(): Promise<[string, string][] | undefined> {
    return (await this.#scan()) && this.#tree.hashes();
  }

  /** Lets other builds link the layers. Removing the tree changes their files' times, so those that this build has changed are noted first. */
  async release(removeTree: () => Promise<void>): Promise<void> {
    await this.#updateCtimes((known, now) => known === now);
    await removeTree();
    await this.#updateCtimes((known) => known > 0);
    for (const layer of this.#linked) layer.isLinked = false;
  }

  async #updateCtimes(isIntact: (known: number, now: number) => boolean): Promise<void> {
    for (const layer of this.#linked) {
      const { folder, ctimes } = layer;
      let bytes = 0;
      for (const [n, known] of ctimes.entries()) {
        const stats = ifPossible(() => lstatSync(`${folder}/${n}`, { throwIfNoEntry: false }));
        const now = stats?.ctimeMs ?? NaN;
        bytes += stats?.size ?? 0;
        ctimes[n] = isIntact(known, now) ? now : NaN;
        if (n % FILES_PER_YIELD === 0) await yieldToLoop();
      }
      // A package has enlarged a linked file.
      if (bytes > layer.bytes) await this.#store.remove(layer).catch(() => undefined);
    }
  }

  async #restore(kind: LayerKind, layer: Layer): Promise<void> {
    // Two builds must never share a file, so the second one gets copies.
    const links = !layer.isLinked;
    if (links) this.#linked.push(layer);
    layer.isLinked = true;
    this.#cache.recordHolding(layer.name, 'builds');
    try {
      await this.#store.touch(layer);
      const text = await readFile(path.join(layer.folder, 'changes'));
      if (sha256Hex(text) !== layer.changesSha256) throw new DamagedFileError(layer.folder);
      await this.#apply(kind, JSON.parse(text.toString()) as Change[], layer.folder, links ? layer.ctimes : undefined);
      // Another build may have put an equal layer in the place of an evicted one.
      if (!this.#store.has(layer)) throw new DamagedFileError(layer.folder);
    } catch {
      this.#cache.paced.signal.throwIfAborted();
      await this.#store.remove(layer);
      throw new ReuseError(kind, 'their files in the builder’s cache were changed or removed');
    }
  }

  async #save(tree: TrackedTree, parent: string, packages: string[], changes: readonly Change[]): Promise<NewLayer> {
    const folder = await mkdtemp(`${this.#workspace.tree}-layer-`);
    const text = Buffer.from(JSON.stringify(changes));
    await writeFile(path.join(folder, 'changes'), text);
    const bytes = changes.reduce((sum, { state }) => sum + PATH_BYTES + (state?.size ?? 0), 0);
    const header = { parent, packages, changesSha256: sha256Hex(text), bytes };
    return { folder, header, changes, ctimes: await tree.save(changes, folder, tree === this.#tree ? 'link' : 'move') };
  }

  async #keep({ folder, header, ctimes }: NewLayer): Promise<string> {
    const layer = await this.#store.add(folder, header, ctimes);
    this.#cache.recordHolding(layer.name, 'builds');
    this.#linked.push(layer);
    return layer.name;
  }

  #scan(): Promise<Change[] | undefined> {
    return this.#tree.scan().catch((error: unknown) => this.#giveUp(error));
  }

  /** Layers only save time, so the build continues without them. */
  #giveUp(error: unknown): undefined {
    this.#cache.paced.signal.throwIfAborted();
    if (this.#top !== undefined) this.#workspace.note(`later builds cannot reuse these packages: ${messageOf(error)}`);
    this.#top = undefined;
    return undefined;
  }

  /** One requirement may stand for another wheel on a newer system. */
  #keyOf(kind: string, one: unknown): string {
    return cacheKeyOf(kind, JSON.stringify(one) + (this.#workspace.target.minSystem ?? ''));
  }
}
