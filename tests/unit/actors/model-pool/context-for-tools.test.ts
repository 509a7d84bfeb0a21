import path from 'node:path';

import { expect, it } from 'vitest';

import { chooseContext } from '#actors/model-pool/choose-context.ts';
import { modelFit } from '#actors/model-pool/model-fit.ts';
import { readGgufHeader } from '#agent/inference/gguf-header.ts';
import { contextNote } from '#contract/inference/model-fit.ts';
import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import { writeChatModel } from '#tests/support/gguf/chat-models.ts';
import { inventHeader } from '#tests/support/gguf/invented-header.ts';
import { writeSplitModel } from '#tests/support/gguf/split-models.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const GIB = 1024 ** 3;

function pulled(callsTools: boolean, gpuGib: number): [number, string | undefined] {
  const files = { size: 1, header: { ...inventHeader(), ...(callsTools && { callsTools }) } };
  const machines = [{ memoryBytes: 32 * GIB, gpuBytes: gpuGib * GIB }];
  const contextSize = chooseContext(files, DEFAULT_SETTINGS, machines);
  return [contextSize, contextNote('coder', modelFit(files, contextSize, DEFAULT_SETTINGS, machines))];
}

it('a model that calls tools gets 64K of context, with a note if that costs sequences', () => {
  expect(pulled(true, 16)).toEqual([
    65_536,
    'coder calls tools, so it gets a context of 65536 tokens for coding agents. The best device then serves 1 request at a time. ' +
      'For 2 at a time, run `corpgrid models set coder --context 32768`.',
  ]);
  expect(pulled(true, 48)).toEqual([65_536, undefined]);
  expect(pulled(false, 16)).toEqual([32_768, undefined]);
});

it('the header says whether the chat template knows tools', async () => {
  const file = path.join(await temporaryFolder('tools'), 'model.gguf');
  writeChatModel(file, 'dense');
  expect(readGgufHeader(file).callsTools).toBe(true);
  writeSplitModel(file, 'qwen3');
  expect(readGgufHeader(file).callsTools).toBe(false);
});
