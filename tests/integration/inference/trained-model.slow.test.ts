import path from 'node:path';

import { expect, it } from 'vitest';

import { checkAdapterFile } from '#agent/inference/gguf-header.ts';
import { inspectFile } from '#agent/inference/model-file.ts';
import { randomAdapter, writeAdapter } from '#tests/support/gguf/tiny-adapter.ts';
import { hubModel, SMOL } from '#tests/support/hub-models.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { modelOnTrial } from './model-on-trial.ts';

const PROMPT = 'Tell me a long story about a lighthouse.';

it('a trained model tells a story', async () => {
  const file = await hubModel(SMOL, 'Q8_0');
  const { model, generate } = await modelOnTrial(file, { contextSize: 512 });
  await model.load();
  const [first, second] = [generate(PROMPT, { maxTokens: 24 }), generate(PROMPT, { maxTokens: 24, temperature: 0.8, seed: 3 })];
  expect((await first.ended).outcome).toMatch(/^(stop|length)$/);
  await second.ended;
  for (const { text } of [first, second]) {
    expect(text.length).toBeGreaterThan(40);
    expect(text).toMatch(/\b(the|a|was|to|and)\b/);
    expect(text).not.toMatch(/<\|\w+\|>|\uFFFD/);
  }
});

it('an adapter changes a trained model’s story', async () => {
  const file = await hubModel(SMOL, 'Q8_0');
  const adapter = path.join(await temporaryFolder('adapter'), 'adapter.gguf');
  writeAdapter(adapter, randomAdapter([0, 1, 2, 3, 4].map((layer) => ({ name: `blk.${layer}.attn_q.weight`, shape: [576, 576] }))));
  checkAdapterFile(adapter, file);
  const stories: string[] = [];
  for (const scale of [undefined, 0, 1]) {
    const changes = scale === undefined ? {} : { adapter: { file: await inspectFile(adapter), scale } };
    const { model, generate } = await modelOnTrial(file, { contextSize: 512, ...changes });
    await model.load();
    const story = generate(PROMPT, { maxTokens: 24 });
    await story.ended;
    stories.push(story.text);
  }
  const [plain, unchanged, changed] = stories;
  expect(unchanged).toBe(plain);
  expect(changed).not.toBe(plain);
  expect(changed?.length).toBeGreaterThan(20);
});
