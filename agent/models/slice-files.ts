import { createHash } from 'node:crypto';
import { readdir, readFile, rm, stat } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';
import { join } from 'node:path';

import { z } from 'zod';

import { objectBytes } from '#agent/bundle/fetch-object.ts';
import { type Transfer, TransferError } from '#agent/bundle/transfer.ts';
import { fileIdentity, type SliceFile } from '#agent/inference/model-file.ts';
import { writeDurably } from '#runtime/os/durable-file.ts';
import { CachedSlice } from '#contract/agent/stage-link.ts';
import { BadGguf } from '#contract/gguf/gguf-bytes.ts';
import { RangeTable, type SliceDelivery } from '#contract/gguf/range-table.ts';
import { planSlice, SLICE_FORMAT, type SlicePlan } from '#contract/gguf/slice-plan.ts';
import type { LayerRange } from '#contract/gguf/split-architectures.ts';
import { rename } from '#runtime/os/rename.ts';

import { fetchRanges, sizeOf } from './fetch-ranges.ts';

/** The suffix of the note beside a slice, which records that the file was verified. Its modification time is the slice's last use. */
export const SLICE_NOTE = '.slice';

const Note = z.object({ identity: z.string(), modelLayers: z.number().int().positive(), slice: CachedSlice.optional() });

/** The name of a slice in the cache: 64 hex digits. */
export function sliceKeyOf({ table, layers }: Pick<SliceDelivery, 'table' | 'layers'>): string {
  return createHash('sha256').update(`slice ${SLICE_FORMAT} ${table.sha256} ${layers.from} ${layers.to}`).digest('hex');
}

/** Null unless the file is unchanged since it was verified. */
export async function cachedSlice(path: string, { layers }: SliceDelivery): Promise<SliceFile | null> {
  try {
    const { identity, modelLayers } = Note.parse(JSON.parse(await readFile(`${path}${SLICE_NOTE}`, 'utf8')));
    return identity === (await fileIdentity(path)).identity ? { path, identity, layers, modelLayers } : null;
  } catch {
    return null;
  }
}

/** The slices in a folder, the most recently used first. Their files are verified only when they are used. */
export async function listSlices(folder: string): Promise<CachedSlice[]> {
  const found: { readonly slice: CachedSlice; readonly usedAt: number }[] = [];
  for (const name of (await readdir(folder).catch(() => [])).filter((one) => one.endsWith(SLICE_NOTE))) {
    try {
      const { slice } = Note.parse(JSON.parse(await readFile(join(folder, name), 'utf8')));
      if (slice !== undefined) found.push({ slice, usedAt: (await stat(join(folder, name))).mtimeMs });
    } catch {
      // A damaged note only makes the next load verify the file again.
    }
  }
  return found.sort((a, b) => b.usedAt - a.usedAt).map(({ slice }) => slice);
}

export interface SliceDownload {
  readonly transfer: Transfer;
  /** Makes room on the disk for a file of this size. */
  readonly reserve: (size: number) => Promise<void>;
  readonly onProgress: (received: number, size: number) => void;
}

/** @throws TransferError */
export async function downloadSlice(path: string, delivery: SliceDelivery, options: SliceDownload): Promise<SliceFile> {
  const { transfer, reserve, onProgress } = options;
  const { layers, get } = delivery;
  const part = `${path}.part`;
  await rm(`${path}${SLICE_NOTE}`, { force: true });
  // A file that was only touched or restored from a backup is verified again, and not downloaded.
  if ((await sizeOf(path)) > 0) await rename(path, part);
  const { parts, size, modelLayers } = planOf(await buffer(objectBytes(delivery.table, transfer)), layers);
  await reserve(size);
  await fetchRanges(parts, get, { path: part, transfer, onProgress: (received) => onProgress(received, size) });
  await rename(part, path);
  const { identity } = await fileIdentity(path);
  await writeDurably(`${path}${SLICE_NOTE}`, JSON.stringify({ identity, modelLayers, slice: { table: delivery.table.sha256, ...layers } }));
  return { path, identity, layers, modelLayers };
}

function planOf(table: Buffer, layers: LayerRange): SlicePlan {
  try {
    return planSlice(RangeTable.parse(JSON.parse(table.toString())), layers);
  } catch (cause) {
    throw new TransferError(
      cause instanceof BadGguf ? `the model cannot be sliced: ${cause.message}` : "the model's range table is invalid",
      { cause },
    );
  }
}
