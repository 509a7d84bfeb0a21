import { writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { joinFiles } from '#actors/services/models/check-model.ts';
import { ModelChat } from '#agent/inference/chat/model-chat.ts';
import { bytesFile, readRange } from '#contract/gguf/gguf-writer.ts';
import type { GenerationRequest, ToolChoice } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { answerGrammar } from '#contract/inference/grammar/answer-grammar.ts';
import { AnswerReader } from '#gateway/inference/answer-reader.ts';
import { SAMPLE_QUESTION, SAMPLE_TOOLS, sampleReply } from '#tests/support/family-samples.ts';
import { writeScriptedLlama } from '#tests/support/gguf/scripted-llama.ts';
import { splitGguf } from '#tests/support/gguf/split-gguf.ts';
import { SLIDING_WINDOW, splitModel, writeSplitModel } from '#tests/support/gguf/split-models.ts';
import { chatTemplates } from '#tests/support/llama-source.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { modelOnTrial, sampling } from './model-on-trial.ts';
import { compute, resultOf, startRing } from './stage-ring.ts';

function requestFor(choice: ToolChoice): GenerationRequest {
  const toolUse = { tools: SAMPLE_TOOLS, choice, parallel: true };
  const toolSchemas = SAMPLE_TOOLS.map(({ parameters }) => ({ schema: JSON.parse(parameters), isStrict: false }));
  const grammar = answerGrammar({ toolUse, toolSchemas });
  return { messages: [SAMPLE_QUESTION], toolUse, grammar, thinking: 'auto', sampling: sampling({ maxTokens: 100 }) };
}

it('a split model calls tools and tokenizes like the whole one', async () => {
  const template = chatTemplates().get('Qwen-Qwen3-0.6B') ?? '';
  const { text: reply, calls } = sampleReply(ModelChat.of(template, { controlNames: [], bos: '', eos: '', isSpaced: true }) as ModelChat);
  const file = path.join(await temporaryFolder('stage-tools'), 'model.gguf');
  writeScriptedLlama(file, { template, reply });
  const load = { contextSize: 8_192, isDedicated: true };
  const { model: whole } = await modelOnTrial(file, load);
  const [{ head }] = await Promise.all([startRing(file, [1], load), whole.load()]);

  for (const choice of ['auto', 'required'] as const) {
    const { outcome, ids, text } = await resultOf(head.model, requestFor(choice));
    expect(outcome).toMatchObject({ outcome: 'stop' });
    const parts = new AnswerReader({ thoughts: true, calls: true }).push(text);
    const values = parts.flatMap((part) => (part.type === 'arguments' ? [JSON.parse(part.text) as unknown] : []));
    expect(parts.flatMap((part) => (part.type === 'call' ? [{ name: part.name, arguments: values[part.index] }] : []))).toEqual(calls);
    expect(await resultOf(whole, requestFor(choice))).toMatchObject({ ids, text, outcome: { promptTokens: outcome.promptTokens } });
  }

  // The tokenizer is on the head, so its tasks need no route.
  head.hold();
  const text = 'Grüße, 灯台 <|im_end|>';
  const tasks: ModelTask[] = [
    { kind: 'tokenize', text, controlTokens: true, addSpecial: true },
    { kind: 'tokenize', text, controlTokens: false, addSpecial: false },
    { kind: 'detokenize', tokens: [300, 301, 302] },
    { kind: 'tokenize-prompt', request: requestFor('auto') },
  ];
  for (const task of tasks) {
    const result = await compute(head.model, task);
    expect(result.values.some((each) => (each.tokens ?? each.text ?? '').length > 0)).toBe(true);
    expect(result).toEqual(await compute(whole, task));
  }
  expect((await compute(head.model, { kind: 'detokenize', tokens: [1_000_000] })).outcome).toMatchObject({ code: 'PROMPT' });
});

it('a model that came in three files can be split, and completes like the single file', async () => {
  const folder = await temporaryFolder('stage-parts');
  const [single, stored] = [path.join(folder, 'single.gguf'), path.join(folder, 'stored.gguf')];
  writeSplitModel(single, 'llama');
  const parts = Object.entries(splitGguf('model', splitModel('llama'), 3)).map(([name, bytes]) => ({ name, file: bytesFile(bytes) }));
  const joined = await joinFiles(parts);
  writeFileSync(stored, await readRange(joined, 0, joined.size));
  const { model: whole } = await modelOnTrial(single, { isDedicated: true });
  // Each stage has tensors of two files.
  const [{ head }] = await Promise.all([startRing(stored, [6]), whole.load()]);

  const request = { prompt: [300, 301, 302, 303], sampling: sampling({ logprobs: 3, maxTokens: 12 }), deterministic: true };
  const [own, other] = [await resultOf(head.model, request), await resultOf(whole, request)];
  expect(own.logprobs).toHaveLength(12);
  expect(own).toEqual(other);
});

it('a prompt that shares a prefix with a longer one gets its whole sliding window, whole or split', async () => {
  const file = path.join(await temporaryFolder('stage-window'), 'model.gguf');
  writeSplitModel(file, 'gpt-oss');
  const load = { contextSize: 2_048, sequences: 1, isDedicated: true };
  const { model: whole } = await modelOnTrial(file, load);
  const [{ head }] = await Promise.all([startRing(file, [6], load), whole.load()]);
  const long = Array.from({ length: 1_000 }, (_, n) => 260 + ((n * n) % 101));
  // The cache of the window has 768 cells, so its first position after the long prompt is 233.
  const firstCached = long.length + 1 - 768;
  const ask = (prompt: number[]): GenerationRequest => ({ prompt, sampling: sampling({ maxTokens: 1, logprobs: 5 }) });

  for (const shared of [-20, 5, SLIDING_WINDOW - 10, SLIDING_WINDOW + 20].map((offset) => firstCached + offset)) {
    const request = ask([...long.slice(0, shared), 365]);
    const [expected] = (await resultOf(whole, { ...request, deterministic: true })).logprobs;
    expect(expected?.top).toHaveLength(5);
    // Other batches round differently, which may swap tokens of nearly equal probability.
    const top = expected?.top.map(({ logprob }) => ({ logprob: expect.closeTo(logprob, 1) }));
    for (const model of [whole, head.model]) {
      await resultOf(model, { ...ask(long), deterministic: true });
      const { logprobs, outcome } = await resultOf(model, request);
      expect(logprobs, `${shared} shared tokens`).toMatchObject([{ top }]);
      if (shared > firstCached + SLIDING_WINDOW) expect(outcome).toMatchObject({ cachedTokens: shared });
    }
  }
});

it('a split hybrid model reuses as much of a chat as the whole model, with the same replies', async () => {
  const file = path.join(await temporaryFolder('stage-chat'), 'model.gguf');
  writeSplitModel(file, 'qwen35');
  const load = { contextSize: 512, sequences: 1, isDedicated: true };
  const { model: whole } = await modelOnTrial(file, load);
  const [{ head }] = await Promise.all([startRing(file, [4], load), whole.load()]);
  const question = { role: 'user', content: 'word '.repeat(20) } as const;
  const next = [question, { role: 'assistant', content: 'Yes.' } as const, question];
  let cachedTokens = 0;
  for (const messages of [[question], next, next]) {
    const request = { messages, sampling: sampling({ maxTokens: 4 }) };
    const [expected, split] = [await resultOf(whole, request), await resultOf(head.model, request)];
    expect([expected.outcome, split.outcome]).toMatchObject([{ cachedTokens }, { cachedTokens }]);
    expect(split.ids).toEqual(expected.ids);
    cachedTokens = expected.outcome.promptTokens - 1;
  }
});
