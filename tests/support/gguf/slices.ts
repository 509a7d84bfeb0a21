import { readFileSync, writeFileSync } from 'node:fs';

import { rangeTableOf } from '#actors/services/models/range-hashes.ts';
import type { SliceFile } from '#agent/inference/model-file.ts';
import { bytesFile, readRange } from '#contract/gguf/gguf-writer.ts';
import { planSlice, type SlicePlan } from '#contract/gguf/slice-plan.ts';

/** The file that a plan describes, without a download. */
export async function sliceBytes(model: Uint8Array, { parts }: SlicePlan): Promise<Buffer> {
  const pieces: Uint8Array[] = [];
  for (const part of parts)
    pieces.push('sha256' in part ? model.subarray(part.offset, part.offset + part.size) : await readRange(part, 0, part.size));
  return Buffer.concat(pieces);
}

/** Writes a model's slices beside it. @param cuts the first layers of the second and later stages */
export async function writeSlices(modelPath: string, cuts: readonly number[]): Promise<SliceFile[]> {
  const model = readFileSync(modelPath);
  const table = await rangeTableOf(bytesFile(model));
  const { modelLayers } = planSlice(table, { from: 0, to: 1 });
  const slices: SliceFile[] = [];
  for (const [index, from] of [0, ...cuts].entries()) {
    const layers = { from, to: cuts[index] ?? modelLayers };
    const path = `${modelPath}.${layers.from}-${layers.to}`;
    writeFileSync(path, await sliceBytes(model, planSlice(table, layers)));
    slices.push({ path, layers, modelLayers });
  }
  return slices;
}
