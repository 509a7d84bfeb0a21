import path from 'node:path';

import { expect, it } from 'vitest';

import { inspectModelFile } from '#agent/inference/model-file.ts';
import { withProjectors } from '#agent/models/own-projectors.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { writeTinyProjector } from '#tests/support/gguf/tiny-projector.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.each<[model: string, projectors: Record<string, number>, chosen: string | undefined]>([
  ['gemma-3-4b-it-Q4_K_M', { 'mmproj-model-f16': 64 }, 'mmproj-model-f16'],
  ['Qwen2.5-VL-7B-Q8_0', { 'mmproj-BF16': 64, 'mmproj-Qwen2.5-VL-7B-f16': 64 }, 'mmproj-Qwen2.5-VL-7B-f16'],
  ['llava.Q4_0', { 'llava.mmproj-Q8_0': 64 }, 'llava.mmproj-Q8_0'],
  ['mistral-7b', { 'mmproj-llava-f16': 64 }, undefined],
  ['gemma', { 'mmproj-F16': 128 }, undefined],
])('the model %s among the projectors %o gets %s', async (name, widths, chosen) => {
  const folder = await temporaryFolder('projectors');
  const at = (stem: string): string => path.join(folder, `${stem}.gguf`);
  writeTinyLlama(at(name));
  for (const [stem, width] of Object.entries(widths)) writeTinyProjector(at(stem), { width });
  const model = { name, file: await inspectModelFile(at(name)), contextSize: 64 };
  const [paired] = await withProjectors([model], Object.keys(widths).map(at), logRecord());
  expect(paired?.projector?.path).toBe(chosen && at(chosen));
});
