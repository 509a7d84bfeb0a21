import { readFileSync, statSync } from 'node:fs';

import { z } from 'zod';

import type { ObjectFault } from '#contract/api/upkeep/object-faults.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { diskReader, objectFile } from '#runtime/objects/disk-reader.ts';
import type { HeldObject, ObjectRef, Objects } from '#runtime/objects/objects.ts';

import { type DumpHeader, ObjectLine, parseLine, readDump } from './dump-file.ts';
import { inParallel, SMALL_BYTES } from './object-list.ts';

const MAX_BATCH_OBJECTS = 256;

export interface ObjectTarget extends Pick<Objects, 'put' | 'putAll' | 'head' | 'delete'> {
  /** If it exists, the objects of `putAll` are durable only after this call. Their hashes are checked before `putAll`. */
  flush?(): Promise<void>;
}

interface Source {
  readonly file: string;
  readonly header: DumpHeader;
  readonly copiesFolder?: string | undefined;
  readonly onObjects: (count: number, bytes: number) => void;
  readonly signal?: AbortSignal;
}

/** An object of the export. `bytes` is absent if the export only lists it. */
interface Entry {
  readonly ref: ObjectRef;
  readonly bytes?: Uint8Array | AsyncIterable<Uint8Array>;
}

/** Stores the objects of an export, and reads the grid's key. `beforeStoring` gets the hashes that are new to the store. */
export async function loadObjects(objects: ObjectTarget, source: Source, beforeStoring: (hashes: readonly string[]) => Promise<void>) {
  const { file, header, copiesFolder, onObjects, signal } = source;
  const result = { pem: '', objects: 0, bytes: 0, damaged: [] as ObjectFault[] };

  function record({ sha256, size }: ObjectRef, isIntact: boolean): void {
    if (!isIntact) return void result.damaged.push({ sha256, usedBy: [] });
    result.objects += 1;
    result.bytes += size;
  }

  async function store(entries: readonly Entry[]): Promise<void> {
    signal?.throwIfAborted();
    const absent = new Set<string>();
    await inParallel(entries, async ({ ref }) => {
      const found = await objects.head(ref.sha256);
      // A power cut during an earlier restore may have left a file without its bytes.
      if (found === null || (copiesFolder !== undefined && found.size !== ref.size)) absent.add(ref.sha256);
    });
    await beforeStoring([...absent]);
    const held: HeldObject[] = [];
    for (const entry of entries) {
      const { ref } = entry;
      const bytes = entry.bytes ?? (absent.has(ref.sha256) ? copyOf(copiesFolder, ref) : undefined);
      if (bytes instanceof Uint8Array) {
        const isIntact = bytes.length === ref.size && sha256Hex(bytes) === ref.sha256;
        if (isIntact) held.push({ ref, bytes });
        record(ref, isIntact);
      } else record(ref, bytes === undefined || (await objects.put(bytes, ref).then(() => true, falseIfDamaged)));
    }
    if (held.length > 0) await objects.putAll(held);
    onObjects(result.objects, result.bytes);
  }

  const batch: Entry[] = [];
  await using lines = readDump(file, signal, 'KOB');
  let line = await lines.next();
  while (line.done !== true) {
    const { kind, json } = line.value;
    line = await lines.next();
    if (kind === 'K') result.pem = parseLine(z.string(), json);
    if (kind !== 'O') continue;
    const ref = parseLine(ObjectLine, json);
    if (header.objects === 'listed') batch.push({ ref });
    else if (ref.size <= SMALL_BYTES) batch.push({ ref, bytes: await joinChunks(bytesOf(ref.size)) });
    else await store([{ ref, bytes: bytesOf(ref.size) }]);
    if (batch.length === MAX_BATCH_OBJECTS) await store(batch.splice(0));
  }
  await store(batch);
  await objects.flush?.();
  return result;

  /** The data lines of the current object. They end once they exceed its size. */
  async function* bytesOf(size: number): AsyncGenerator<Uint8Array> {
    for (let read = 0; read <= size && line.done !== true && line.value.kind === 'B'; line = await lines.next()) {
      const bytes = Buffer.from(line.value.json.subarray(1, -1).toString('latin1'), 'base64');
      read += bytes.length;
      yield bytes;
    }
  }
}

function falseIfDamaged(error: unknown): false {
  if (error instanceof GridError && ['HASH_MISMATCH', 'TOO_LARGE'].includes(error.code)) return false;
  throw error;
}

/** The bytes of a listed object. A missing copy is empty, and so fails its hash check. */
function copyOf(folder: string | undefined, { sha256 }: ObjectRef): Entry['bytes'] {
  if (folder === undefined) {
    throw new GridError('OBJECT_MISSING', `object ${sha256} is only listed in the export, and not in the store of this installation`, {
      fix: 'use the same S3 store, or export again without --list-objects',
    });
  }
  const file = objectFile(folder, sha256);
  const found = statSync(file, { throwIfNoEntry: false });
  if (found === undefined) return new Uint8Array();
  return found.size <= SMALL_BYTES ? readFileSync(file) : streamOf(folder, sha256);
}

async function* streamOf(folder: string, sha256: string): AsyncGenerator<Uint8Array> {
  yield* (await diskReader(folder).open(sha256))?.stream ?? [];
}
