import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { type CheckedFile, inspectFile, inspectModelFile } from '#agent/inference/model-file.ts';
import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import { realHost } from '#runtime/host.ts';
import { recitingAdapter, writeAdapter } from '#tests/support/gguf/tiny-adapter.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { modelOnTrial } from './model-on-trial.ts';

const BASE = { recite: ' one two three four' };

async function adapterFile(recite: string): Promise<CheckedFile> {
  const file = path.join(await temporaryFolder('adapter'), 'adapter.gguf');
  writeAdapter(file, recitingAdapter(recite, BASE));
  return inspectFile(file);
}

describe('a model with an adapter', () => {
  it('generates the adapter’s text, and the base model’s text with scale 0', async () => {
    const file = await adapterFile(' a big red fox');
    const output: string[] = [];
    const memory: number[] = [];
    for (const adapter of [undefined, { file, scale: 1 }, { file, scale: 0 }]) {
      const { model, generate } = await modelOnTrial(BASE, { adapter });
      await model.load();
      memory.push(model.memoryBytes);
      const answer = generate('Say it', { maxTokens: 8 });
      await answer.ended;
      output.push(answer.text);
    }
    expect(output).toEqual([
      'one two three four one two three four',
      'a big red fox a big red fox',
      'one two three four one two three four',
    ]);
    expect(memory[1]).toBe((memory[0] ?? 0) + file.size);
  });

  it.skipIf(LLAMA_SERVER === undefined)('generates the same text on a llama-server', async () => {
    const modelPath = path.join(await temporaryFolder('served'), 'base.gguf');
    writeTinyLlama(modelPath, BASE);
    const engine = llamaServer({ host: realHost(), program: LLAMA_SERVER ?? '', file: await inspectModelFile(modelPath) });
    const { model, generate } = await modelOnTrial(modelPath, { engine, adapter: { file: await adapterFile(' a big red fox'), scale: 1 } });
    await model.load();
    const answer = generate('Say it', { maxTokens: 4 });
    await answer.ended;
    expect(answer.text.trim()).toBe('a big red fox');
  });

  it('refuses embeddings, which would be those of the base model', async () => {
    const { model } = await modelOnTrial(BASE, { adapter: { file: await adapterFile(' a fox'), scale: 1 } });
    await model.load();
    const end = await new Promise<GenerationOutcome>((ended) => {
      model.compute({ generation: randomUUID(), task: { kind: 'embedding', inputs: ['one'] } }, { tokens() {}, ended });
    });
    expect(end).toMatchObject({ outcome: 'failed', code: 'UNSUPPORTED', reason: expect.stringContaining('use the base model') });
  });

  it('is not loaded if the adapter file was replaced', async () => {
    const file = await adapterFile(' a fox');
    writeAdapter(file.path, recitingAdapter(' two', BASE));
    const { model } = await modelOnTrial(BASE, { adapter: { file, scale: 1 } });
    await expect(model.load()).rejects.toMatchObject({ code: 'HASH_MISMATCH' });
  });
});
