import { setMaxListeners } from 'node:events';
import { chmod, mkdir, rm, stat } from 'node:fs/promises';
import path from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';

import { MAX_PART_LIST_BYTES, PartList } from '#contract/agent/part-list.ts';
import type { Body, ObjectRef } from '#contract/primitives.ts';
import type { ChunkSource } from '#runtime/chunks/fetch-chunks.ts';
import { isRefOfParts, keyOfPart, listingLimit, placeEntries } from '#runtime/files/file-set-parts.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { checkEntries, FileSetError } from '#runtime/files/file-set.ts';
import { windowsNamesProblem } from '#runtime/files/windows-names.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { rename } from '#runtime/os/rename.ts';
import { renameSync } from '#runtime/programs/rename-sync.js';

import { type Extracted, extractIntoEntry, type Tree } from './extract-tree.ts';
import { type Listed, listedOf, peerUseOf, scopeOf } from './fetch-listed.ts';
import { objectBytes } from './fetch-object.ts';
import { KEPT, keptPart, partFolder, writeChunkList, writePartIndex } from './kept-object.ts';
import { moveInto, removeEntries } from './part-files.ts';
import { type Transfer, TransferError } from './transfer.ts';

/** Enough to hide the round trips of small parts. */
const CONCURRENT_PARTS = 4;

export type PartBody = PartList['parts'][number];

/** The parts of a bundle, and the transfer that knows their chunk lists. */
export interface Parts {
  readonly bodies: readonly PartBody[];
  readonly transfer: Transfer;
}

/** @throws TransferError */
export async function fetchPartList(bundle: ObjectRef, list: Body, transfer: Transfer): Promise<Parts> {
  const json = gunzipSync(await buffer(objectBytes(list, transfer)), { maxOutputLength: MAX_PART_LIST_BYTES });
  const { parts, chunkLists } = PartList.parse(JSON.parse(json.toString()));
  if (!isRefOfParts(bundle, parts)) throw new TransferError(`the list ${list.sha256} does not have the parts of ${bundle.sha256}`);
  return { bodies: parts, transfer: { ...transfer, work: transfer.work && { ...transfer.work, chunkLists } } };
}

/** Lets peers read the parts of a complete entry of the cache. */
export function offerParts({ bodies, transfer }: Parts, entryFolder: string, removed: AbortSignal): void {
  setMaxListeners(0, removed);
  for (const body of bodies) {
    const use = peerUseOf(body, transfer);
    if (use !== undefined) transfer.peers?.offer({ ...body, use, file: { ...keptPart(entryFolder, body), removed } });
  }
}

/**
 * Builds the entry of a bundle with parts. Each part is either extracted into a folder of its own and moved into the tree at the end, or
 * taken over with the folder of an earlier version. So no file has a second link, and a sandbox mounts one folder, as for any bundle.
 */
export class TreeAssembly implements Disposable {
  readonly #folder: string;
  readonly #parts: Parts;
  /** The entries of each part that is on the disk, by its key. */
  readonly #listings = new Map<string, readonly Entry[]>();
  readonly #extracted: PartBody[] = [];
  /** Aborts when peers can no longer read the extracted parts in their own folders. */
  readonly #moved = new AbortController();
  readonly #counted = listingLimit();
  #inherited: Extracted['inherited'];

  constructor(entryFolder: string, parts: Parts) {
    this.#folder = entryFolder;
    this.#parts = parts;
    setMaxListeners(0, this.#moved.signal);
  }

  get missing(): PartBody[] {
    return this.#parts.bodies.filter((body) => !this.#listings.has(keyOfPart(body)));
  }

  /** `copiesOf` finds the chunks that the machine has. Nothing is being written any more when this rejects. */
  async extract(parts: readonly PartBody[], copiesOf: (listed: Listed) => readonly ChunkSource[]): Promise<void> {
    const { bodies, transfer } = this.#parts;
    await writePartIndex(this.#folder, scopeOf(transfer), bodies);
    const started: Promise<void>[] = [];
    const start = (body: PartBody): Promise<void> => {
      const extracting = this.#extractOne(body, copiesOf);
      started.push(extracting);
      return extracting;
    };
    try {
      await mapBounded(parts, CONCURRENT_PARTS, start);
    } finally {
      await Promise.allSettled(started);
    }
  }

  async #extractOne(body: PartBody, copiesOf: (listed: Listed) => readonly ChunkSource[]): Promise<void> {
    const { transfer } = this.#parts;
    const folder = partFolder(this.#folder, keyOfPart(body));
    const problem = process.platform === 'win32' && body.folder !== undefined ? windowsNamesProblem([body.folder]) : null;
    if (problem !== null) throw new FileSetError(problem);
    const listed = await listedOf(body, transfer);
    await mkdir(folder, { recursive: true, mode: 0o755 });
    if (listed !== null && listed.list.length > 1) await writeChunkList(folder, listed);
    const file = { ...keptPart(this.#folder, body), removed: this.#moved.signal };
    const copies = listed === null ? [] : copiesOf(listed);
    const entries = await extractIntoEntry({ body, listed, copies, file }, folder, transfer, body.folder);
    this.#listings.set(keyOfPart(body), this.#counted(placeEntries(body, entries)));
    this.#extracted.push(body);
  }

  /** Takes the missing parts from an intact tree that is being evicted. If a file is locked, they stay missing. */
  async takeFrom({ folder, listings = new Map<string, readonly Entry[]>(), snapshot }: Tree): Promise<void> {
    const taken = new Set(this.missing.map(keyOfPart).filter((key) => listings.has(key)));
    const entriesIf = (isTaken: boolean): Entry[] => [...listings].flatMap(([key, entries]) => (taken.has(key) === isTaken ? entries : []));
    const kept = entriesIf(true);
    try {
      // The other files go first: they must never be in an entry that the erasure of their job does not reach.
      await removeEntries(folder, entriesIf(false), kept);
      // The root has the mode of a new folder until a sandbox has made all files readable.
      await chmod(folder, (await stat(this.#folder)).mode);
      for (const key of taken) renameSync(partFolder(path.dirname(folder), key), partFolder(this.#folder, key));
      await rename(folder, path.join(this.#folder, KEPT.files));
    } catch {
      for (const key of taken) await rm(partFolder(this.#folder, key), { recursive: true, force: true });
      return;
    }
    for (const key of taken) this.#listings.set(key, listings.get(key) ?? []);
    this.#inherited = { snapshot, files: new Set(kept.filter(({ type }) => type !== 'folder')) };
  }

  /** Call it when no part is missing. @throws FileSetError if the parts do not form a tree */
  async finish(): Promise<Extracted> {
    const entries = this.#parts.bodies.flatMap((body) => this.#listings.get(keyOfPart(body)) ?? []);
    checkEntries(entries);
    const root = path.join(this.#folder, KEPT.files);
    await mkdir(root, { recursive: true, mode: 0o755 });
    this.#moved.abort();
    for (const body of this.#extracted) await moveInto(path.join(partFolder(this.#folder, keyOfPart(body)), KEPT.files), root);
    return { entries, listings: this.#listings, inherited: this.#inherited };
  }

  [Symbol.dispose](): void {
    this.#moved.abort();
  }
}
