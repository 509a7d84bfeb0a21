import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { PROCESSOR } from '#agent/inference/compute-device.ts';
import { createInferenceHost, type InferenceHost } from '#agent/inference/inference-host.ts';
import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { sampleVocabulary, type VocabularySample } from '#agent/inference/llama-server/vocabulary-check.ts';
import { inspectFile, inspectModelFile } from '#agent/inference/model-file.ts';
import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import { VisionHost } from '#agent/inference/vision-host.ts';
import { realHost } from '#runtime/host.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { writeTinyProjector } from '#tests/support/gguf/tiny-projector.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { png } from '#tests/support/png.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const IMAGES = [{ mediaType: 'image/png' as const, data: png([255, 0, 0]).toString('base64'), at: 0 }];

async function scene(fitsBeside: boolean) {
  const folder = await temporaryFolder('vision');
  const modelPath = path.join(folder, 'tiny.gguf');
  writeTinyLlama(modelPath);
  writeTinyProjector(path.join(folder, 'eyes.gguf'));
  const file = await inspectModelFile(modelPath);
  const shared = { host: realHost(), file, projector: await inspectFile(path.join(folder, 'eyes.gguf')) };
  const vocabulary: VocabularySample = await sampleVocabulary(modelPath, new AbortController().signal);
  const server = llamaServer({ ...shared, program: LLAMA_SERVER ?? '', vocabulary, isDedicated: true });
  const options = { ...shared, modelPath, name: 'tiny', contextSize: 256, sequences: 2, threads: 1, isDedicated: true };
  const engines: InferenceHost[] = [];
  const states: string[] = [];
  const vision = new VisionHost({
    ...shared,
    onState: (state) => void (state === states.at(-1) || states.push(state)),
    createHost(onState) {
      const engine = createInferenceHost({ ...options, onState, log: { info() {}, warn() {} } });
      engines.push(engine);
      return engine;
    },
    findServer: (load) => load({ ...PROCESSOR, server }, fitsBeside),
  });
  onTestFinished(() => vision.unload());
  await vision.load(PROCESSOR);
  const running = (): number => engines.filter(({ absent }) => !absent).length;
  /** Returns the engine that has answered, and how many were running. */
  async function ask(kind: 'text' | 'image', cancels = false): Promise<string> {
    const messages = [{ role: 'user' as const, content: 'Hello', ...(kind === 'image' && { images: IMAGES }) }];
    const request = { messages, sampling: { maxTokens: 8, temperature: 0, topP: 1, seed: 0, stop: [] } };
    const { promise, resolve: ended } = Promise.withResolvers<GenerationOutcome>();
    const handle = vision.generate({ generation: randomUUID(), request }, { tokens() {}, ended });
    if (cancels) handle.cancel();
    const end = await promise;
    return end.outcome === 'failed' ? end.reason : `${end.proof?.engine.split(' ')[0] ?? end.outcome} of ${running()}`;
  }
  return { vision, engines, states, vocabulary, running, ask };
}

describe.skipIf(LLAMA_SERVER === undefined)('the two engines of a vision model', () => {
  it('alternate where memory holds one, lose no request, and stay one ready replica', async () => {
    const { vision, states, running, ask } = await scene(false);
    expect(await ask('image', true)).toBe('cancelled of 1');
    const serially = async (first: 'text' | 'image', second: 'text' | 'image'): Promise<string[]> => [await ask(first), await ask(second)];
    expect(await Promise.all([serially('text', 'text'), serially('image', 'text')])).toEqual([
      ['llama.cpp of 1', 'llama.cpp of 1'],
      ['llama-server of 1', 'llama.cpp of 1'],
    ]);
    const waiting = ask('image');
    await expect.poll(() => vision.device?.server, { interval: 1 }).toBeDefined();
    await vision.unload();
    expect([await waiting, states, running()]).toEqual(['the model was unloaded', ['loading', 'ready', 'unloaded'], 0]);
  });

  it('run together where both fit; a lost server starts again, and a lost built-in engine fails the replica', async () => {
    const { vision, engines, states, running, ask } = await scene(true);
    const alone = vision.memoryBytes;
    expect([await ask('image'), await ask('text')]).toEqual(['llama-server of 2', 'llama.cpp of 2']);
    expect(vision.memoryBytes).toBeGreaterThan(alone);
    process.kill(engines[1]?.pid ?? expect.unreachable(), 'SIGKILL');
    await expect.poll(running).toBe(1);
    expect(await ask('image')).toBe('llama-server of 2');
    process.kill(engines[0]?.pid ?? expect.unreachable(), 'SIGKILL');
    await expect.poll(() => [states, running()]).toEqual([['loading', 'ready', 'failed'], 0]);
  });

  it('refuse images on a server with other end tokens or other tokens, and still serve text', async () => {
    const { vocabulary, ask } = await scene(false);
    vocabulary.ends.shift();
    expect(await ask('image')).toContain('in whether "</s>" ends a reply');
    vocabulary.tokens.splice(5, 1);
    expect(await ask('image')).toContain('differs from the built-in engine in the tokens of');
    expect(await ask('text')).toBe('llama.cpp of 1');
  });
});
