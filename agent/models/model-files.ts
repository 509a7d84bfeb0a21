import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { CacheIndex } from '#agent/bundle/cache-index.ts';
import type { Admit, CacheEntry, SharedCache } from '#agent/bundle/caches.ts';
import { evictUntilFits } from '#agent/bundle/evict.ts';
import { type Transfer, TransferError } from '#agent/bundle/transfer.ts';
import { checkAdapterFile, checkProjectorFile } from '#agent/inference/gguf-header.ts';
import {
  type CheckedFile,
  inspectFile,
  inspectModelFile,
  isUnchanged,
  type ModelFile,
  type SliceFile,
} from '#agent/inference/model-file.ts';
import { writeDurably } from '#runtime/os/durable-file.ts';
import type { AdapterDelivery, FileDelivery, ModelDelivery, ProjectorDelivery } from '#contract/agent/agent-link.ts';
import type { SliceDelivery } from '#contract/gguf/range-table.ts';
import { AdapterScale } from '#contract/inference/adapted-model.ts';
import { parseJson } from '#contract/json-value.ts';
import { Label, Sha256 } from '#contract/primitives.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';
import { rename } from '#runtime/os/rename.ts';

import { fetchModelFile, sizeOf } from './fetch-ranges.ts';
import { filesOf, identityOf, type OfferedModel } from './offered-model.ts';
import { cachedSlice, downloadSlice, SLICE_NOTE, sliceKeyOf } from './slice-files.ts';

const File = z.object({ path: z.string(), size: z.number(), sha256: Sha256, identity: z.string() });

/** The JSON file that records a model's verified files, so that unchanged ones are not hashed again at every start. */
const ModelRecord = z.object({
  name: Label,
  contextSize: z.number().int().positive(),
  file: z.object({ ...File.shape, header: z.record(z.string(), z.unknown()) }),
  adapter: z.object({ file: File, scale: AdapterScale }).optional(),
  projector: File.optional(),
});

export interface ModelFilesOptions {
  readonly folder: string;
  /** The total size limit of the downloaded files. */
  readonly quotaBytes: number;
  /** Files that must not be deleted now: models by hash, and slices by `sliceKeyOf`. */
  readonly inUse: () => ReadonlySet<string>;
  /** The machine's own model files, which need no download. */
  readonly own?: readonly ModelFile[];
  readonly admit?: Admit;
}

type Progress = (received: number) => void;

/**
 * The model files that this machine downloaded from the grid. Each is downloaded once, however many models use it, is verified by chunk and
 * as a whole, and is evicted when space is needed. A model that has lost a file is forgotten.
 */
export class ModelFiles implements SharedCache {
  readonly #options: ModelFilesOptions;
  /** The model files, and their companions (adapters and projectors), by hash. */
  readonly #models = new CacheIndex<ModelFile>(isUnchanged);
  readonly #companions = new CacheIndex<CheckedFile>(isUnchanged);
  /** No entry counts as valid here, because `cachedSlice` checks the slice's file at each load. */
  readonly #slices = new CacheIndex<SliceFile>(() => false);
  /** The final sizes of the downloads in progress, by hash. */
  readonly #reserved = new Map<string, number>();
  /** Serializes the reservations of disk space. */
  readonly #serially = oneAtATime();

  constructor(options: ModelFilesOptions) {
    this.#options = options;
  }

  /** The downloaded models whose files are unchanged. */
  async list(): Promise<OfferedModel[]> {
    const names = await readdir(this.#options.folder).catch(() => []);
    const found: OfferedModel[] = [];
    for (const name of names.filter((n) => n.endsWith('.json')).sort()) {
      const recordFile = path.join(this.#options.folder, name);
      // A concurrent fetch may just have deleted the record of an incomplete model.
      const read = ModelRecord.safeParse(parseJson(await readFile(recordFile, 'utf8').catch(() => '')));
      if (!read.success) continue;
      const { file: known, adapter, projector: knownProjector, ...rest } = read.data;
      const file = await this.#verifyOrDelete(known as unknown as ModelFile, inspectModelFile);
      const adapterFile = adapter && (await this.#verifyOrDelete(adapter.file, inspectFile));
      if (file === null || adapterFile === null) {
        await rm(recordFile, { force: true });
        continue;
      }
      // Without its projector the model still serves text.
      const projector = (knownProjector && (await this.#verifyOrDelete(knownProjector, inspectFile))) ?? undefined;
      const model: OfferedModel = {
        ...rest,
        file,
        ...(adapter && adapterFile && { adapter: { ...adapter, file: adapterFile } }),
        ...(projector && { projector }),
      };
      const before = [known, adapter?.file, knownProjector];
      if ([file, adapterFile, projector].some((now, at) => now?.identity !== before[at]?.identity))
        await this.#updateRecord(recordFile, model);
      found.push(model);
    }
    return found;
  }

  /** Records the new identity of unchanged files, as after a restore, so they are not hashed again. This does not count as a use. */
  async #updateRecord(recordFile: string, model: OfferedModel): Promise<void> {
    try {
      const { atime, mtime } = await stat(recordFile);
      await writeDurably(recordFile, JSON.stringify(model));
      await utimes(recordFile, atime, mtime);
    } catch {
      // The old record still works; its files are only hashed once more.
    }
  }

  #pathOf(sha256: string): string {
    return path.join(this.#options.folder, `${sha256}.gguf`);
  }

  /** Null if the file's content has changed; the cached file is then deleted. */
  async #verifyOrDelete<T extends CheckedFile>(known: T, inspect: (path: string, known: T) => Promise<T>): Promise<T | null> {
    const file = await inspect(known.path, known).catch(() => null);
    if (file?.sha256 === known.sha256) return file;
    await rm(this.#pathOf(known.sha256), { force: true });
    return null;
  }

  /**
   * Downloads a model's files, resuming earlier partial downloads.
   *
   * @param sha256 the model's identity (`modelIdentityOf`)
   * @throws TransferError if there is no space, or the bytes do not match their hashes
   */
  async fetch(name: string, sha256: string, order: ModelDelivery, transfer: Transfer, onProgress: Progress): Promise<OfferedModel> {
    const { folder, own = [] } = this.#options;
    const { adapter, projector, contextSize } = order;
    await mkdir(folder, { recursive: true, mode: 0o700 });
    const downloaded = await this.list();
    const base = adapter?.base ?? sha256;
    const wanted = { name, keep: deliveredHashes(sha256, order), transfer };
    const ownFile = own.find((known) => known.sha256 === base);
    const ownNow = ownFile && (await inspectModelFile(ownFile.path, ownFile, transfer.signal).catch(() => undefined));
    const file =
      [ownNow, ...downloaded.map((model) => model.file)].find((known) => known?.sha256 === base) ??
      (await this.#models.load(base, transfer, () => this.#download(base, order, { ...wanted, inspect: inspectModelFile, onProgress })));
    const model: OfferedModel = {
      name,
      contextSize,
      file,
      ...(adapter && { adapter: { file: await this.#fetchCompanion(adapter, downloaded, wanted), scale: adapter.scale } }),
      ...(projector && { projector: await this.#fetchCompanion(projector, downloaded, wanted) }),
    };
    if (model.adapter !== undefined) checkAdapterFile(model.adapter.file.path, file.path);
    if (model.projector !== undefined) checkProjectorFile(model.projector.path, file.path);
    if (identityOf(model) !== sha256) throw new TransferError(`model ${name} has other files than the coordinator declared`);
    await writeFile(path.join(folder, `${sha256}.json`), JSON.stringify(model), { mode: 0o600 });
    return model;
  }

  /**
   * Makes the file of a slice from ranges of a stored model. A cached slice needs no request, and a partial or damaged one is continued
   * after its last intact range.
   *
   * @throws TransferError if there is no space, or a range does not match its hash
   */
  fetchSlice(delivery: SliceDelivery, transfer: Transfer, onProgress: (received: number, size: number) => void): Promise<SliceFile> {
    const key = sliceKeyOf(delivery);
    const target = this.#pathOf(key);
    return this.#slices.load(key, transfer, async () => {
      await mkdir(this.#options.folder, { recursive: true, mode: 0o700 });
      const cached = await cachedSlice(target, delivery);
      if (cached !== null) return cached;
      try {
        return await downloadSlice(target, delivery, { transfer, onProgress, reserve: (size) => this.#reserve(key, size, []) });
      } finally {
        this.#reserved.delete(key);
      }
    });
  }

  /** Returns the file of an adapter or a projector, and downloads it if necessary. */
  async #fetchCompanion(
    order: AdapterDelivery | ProjectorDelivery,
    downloaded: readonly OfferedModel[],
    wanted: Pick<DownloadOptions<CheckedFile>, 'name' | 'keep' | 'transfer'>,
  ): Promise<CheckedFile> {
    const { sha256 } = order;
    return (
      downloaded.flatMap(filesOf).find((known) => known.sha256 === sha256) ??
      this.#companions.load(sha256, wanted.transfer, () =>
        this.#download(sha256, order, { ...wanted, inspect: inspectFile, onProgress() {} }),
      )
    );
  }

  async #download<T extends CheckedFile>(sha256: string, order: FileDelivery, wanted: DownloadOptions<T>): Promise<T> {
    const { name, keep, transfer, inspect, onProgress } = wanted;
    const target = this.#pathOf(sha256);
    const part = `${target}.part`;
    // The file may be left from a model whose other file was evicted.
    const existing = await inspect(target, undefined, transfer.signal).catch(() => null);
    if (existing?.sha256 === sha256) return existing;
    transfer.signal.throwIfAborted();
    await rm(target, { force: true });
    await this.#reserve(sha256, order.size, keep);
    try {
      const read = (start: number, end: number) => diskFile(existsSync(part) ? part : target, order.size).read(start, end);
      await fetchModelFile(name, { ...order, sha256 }, { read }, { path: part, transfer, onProgress });
      await rename(part, target);
      const file = await inspect(target, undefined, transfer.signal).catch(async (error: unknown) => {
        // The next load checks the file again.
        if (!transfer.signal.aborted) await rm(target, { force: true });
        throw error;
      });
      if (file.sha256 === sha256 && file.size === order.size) return file;
      await rm(target, { force: true });
      throw new TransferError(`model ${name} has other bytes than promised`);
    } finally {
      this.#reserved.delete(sha256);
    }
  }

  /** Marks the model or slice as recently used, so that its files are evicted last. */
  async used(sha256: string, now: Date): Promise<void> {
    for (const ending of ['json', `gguf${SLICE_NOTE}`])
      await utimes(path.join(this.#options.folder, `${sha256}.${ending}`), now, now).catch(() => {});
  }

  /** When each file was last used. A use touches the model's record, because touching the file would look like a change. */
  async #lastUseTimes(): Promise<ReadonlyMap<string, number>> {
    const uses = new Map<string, number>();
    for (const model of await this.list()) {
      const recordFile = await stat(path.join(this.#options.folder, `${identityOf(model)}.json`)).catch(() => null);
      for (const { sha256 } of filesOf(model)) uses.set(sha256, Math.max(uses.get(sha256) ?? 0, recordFile?.mtimeMs ?? 0));
    }
    return uses;
  }

  #reserve(sha256: string, size: number, keep: readonly string[]): Promise<void> {
    return this.#serially(async () => {
      await this.#makeRoom(sha256, size, keep);
      await this.#options.admit?.(size - (await sizeOf(`${this.#pathOf(sha256)}.part`)));
      this.#reserved.set(sha256, size);
    });
  }

  /** The whole and partial files, without the downloads in progress. */
  async #listStored(uses?: ReadonlyMap<string, number>): Promise<{ sha256: string; size: number; usedAt: number }[]> {
    const { folder } = this.#options;
    const files = [];
    for (const entry of await readdir(folder).catch(() => [])) {
      const sha256 = entry.slice(0, 64);
      if ((!entry.endsWith('.gguf') && !entry.endsWith('.part')) || this.#reserved.has(sha256)) continue;
      const sliceNote = await stat(path.join(folder, `${entry}${SLICE_NOTE}`)).catch(() => null);
      files.push({ sha256, size: await sizeOf(path.join(folder, entry)), usedAt: uses?.get(sha256) ?? sliceNote?.mtimeMs ?? 0 });
    }
    return files;
  }

  async bytes(): Promise<number> {
    return [...(await this.#listStored()).map(({ size }) => size), ...this.#reserved.values()].reduce((sum, size) => sum + size, 0);
  }

  async entries(): Promise<CacheEntry[]> {
    const evict = async (sha256: string): Promise<void> => {
      if (!this.#options.inUse().has(sha256) && !this.#slices.isPinned(sha256)) await this.#delete(sha256);
    };
    return (await this.#listStored(await this.#lastUseTimes())).map(({ sha256, usedAt }) => ({ usedAt, evict: () => evict(sha256) }));
  }

  /** Evicts the least recently used files until this file and all downloads in progress fit. */
  async #makeRoom(wanted: string, bytes: number, keep: readonly string[]): Promise<void> {
    const { quotaBytes, inUse } = this.#options;
    const files = (await this.#listStored(await this.#lastUseTimes())).filter(({ sha256 }) => sha256 !== wanted);
    let usedBytes = [...files.map(({ size }) => size), ...this.#reserved.values()].reduce((sum, size) => sum + size, bytes);
    const busy = new Set([...keep, ...inUse()]);
    const idle = files.filter((f) => !busy.has(f.sha256) && !this.#slices.isPinned(f.sha256));
    const reclaimable = idle.reduce((sum, f) => sum + f.size, 0);
    // Check before deleting anything, so that no file is evicted needlessly.
    if (usedBytes - reclaimable > quotaBytes)
      throw new TransferError(`not enough space: the file has ${bytes} bytes, and --models-disk allows ${quotaBytes} in total`);
    await evictUntilFits({
      idle: () => idle,
      fits: () => usedBytes <= quotaBytes,
      evict: ({ sha256, size }) => this.#delete(sha256).then(() => void (usedBytes -= size)),
    });
  }

  async #delete(sha256: string): Promise<void> {
    for (const ending of ['json', 'gguf', 'gguf.part', 'gguf.part.hashes', `gguf${SLICE_NOTE}`])
      await rm(path.join(this.#options.folder, `${sha256}.${ending}`), { force: true });
  }
}

/** The hashes of all files of a delivery. @param identity of the model, which is its file's hash unless it has an adapter */
export function deliveredHashes(identity: string, { adapter, projector }: ModelDelivery): string[] {
  return [adapter?.base ?? identity, adapter?.sha256, projector?.sha256].filter((hash) => hash !== undefined);
}

interface DownloadOptions<T> {
  /** The model's name. */
  readonly name: string;
  /** The hashes of the model's own files, which must not be evicted for each other. */
  readonly keep: readonly string[];
  readonly transfer: Transfer;
  readonly inspect: (path: string, known: undefined, signal: AbortSignal) => Promise<T>;
  readonly onProgress: Progress;
}
