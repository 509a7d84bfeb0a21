import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { TaskValues } from '#agent/inference/host-protocol.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import type { GenerationRequest, ToolUse } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { realHost } from '#runtime/host.ts';
import { type TinyLlamaOptions, writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { BEGIN_TOKEN, spell, tinyVocabulary } from '#tests/support/gguf/tiny-vocabulary.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { modelOnTrial, sampling } from './model-on-trial.ts';

/** The repetition penalty, fill-in-the-middle and the tokenizer, on both engines that have tokens. */

const PROMPT = 'one day the little fox ran to the old river';
const VOCABULARY = tinyVocabulary().tokens.length;
const PENALTY = sampling({ repetition: { penalty: 1.6, window: 24 }, frequencyPenalty: 0.2 });

async function load(program: string | undefined, options: TinyLlamaOptions = {}): Promise<InferenceHost> {
  const file = path.join(await temporaryFolder('extras'), 'tiny.gguf');
  writeTinyLlama(file, options);
  const engine = program === undefined ? {} : { engine: llamaServer({ host: realHost(), program, file: await inspectModelFile(file) }) };
  const { model } = await modelOnTrial(file, engine);
  await model.load();
  return model;
}

function complete(model: InferenceHost, request: Partial<GenerationRequest>): Promise<{ ids: number[]; end: GenerationOutcome }> {
  const ids: number[] = [];
  return new Promise((resolve) => {
    const handle = model.generate(
      { generation: randomUUID(), request: { prompt: PROMPT, sampling: sampling(), ...request } },
      {
        tokens(_from, more) {
          ids.push(...more);
          handle.credit(more.length);
        },
        ended: (end) => resolve({ ids, end }),
      },
    );
  });
}

function compute(model: InferenceHost, task: ModelTask): Promise<Partial<TaskValues> & { end: GenerationOutcome }> {
  let result: TaskValues | undefined;
  return new Promise((resolve) => {
    model.compute(
      { generation: randomUUID(), task },
      { tokens: () => expect.unreachable(), values: (values) => (result = values), ended: (end) => resolve({ ...result, end }) },
    );
  });
}

async function tokenize(model: InferenceHost, text: string, changes: object = {}): Promise<number[]> {
  const { tokens, end } = await compute(model, { kind: 'tokenize', text, controlTokens: true, addSpecial: false, ...changes });
  expect(end.outcome).toBe('stop');
  return tokens ?? [];
}

const engines: [string, string | undefined][] = [['the built-in engine', undefined]];
if (LLAMA_SERVER !== undefined) engines.push(['llama-server', LLAMA_SERVER]);

describe.each(engines)('%s', (_name, program) => {
  it('applies the repetition penalty, also to a completion that it resumes', async () => {
    const model = await load(program);
    const distinct = async (request: Partial<GenerationRequest>): Promise<number> => new Set((await complete(model, request)).ids).size;
    expect(await distinct({ sampling: sampling({ repetition: { penalty: 100, window: 1_000_000 } }) })).toBeGreaterThan(await distinct({}));
    const { ids } = await complete(model, { sampling: PENALTY });
    for (const cut of [3, 30]) {
      const rest = await complete(model, { sampling: PENALTY, resume: { tokens: ids.slice(0, cut), textLength: 0 } });
      expect(rest.ids).toEqual(ids.slice(cut));
    }
    // With log-probabilities the built-in engine samples outside llama.cpp.
    expect((await complete(model, { sampling: { ...PENALTY, logprobs: 0 } })).ids).toEqual(ids);
  });

  it('puts prompt and suffix between the fill-in-the-middle tokens, as plain text', async () => {
    const model = await load(program, { infill: true });
    const suffix = 'and saw <|im_end|> a tree';
    const [before, after] = [await tokenize(model, PROMPT), await tokenize(model, suffix, { controlTokens: false })];
    const prompt = [BEGIN_TOKEN, VOCABULARY - 3, ...before, VOCABULARY - 2, ...after, VOCABULARY - 1];
    const filled = await complete(model, { suffix });
    expect(filled.end.promptTokens).toBe(prompt.length);
    expect(filled.ids).toEqual((await complete(model, { prompt })).ids);
  });

  it('returns the tokens of a chat prompt with tools, also beyond its context', async () => {
    const model = await load(program);
    const toolUse: ToolUse = { tools: [{ name: 'add', parameters: '{"type":"object"}' }], choice: 'auto', parallel: true };
    const chat = (content: string): GenerationRequest => ({
      messages: [{ role: 'user', content }],
      toolUse,
      sampling: sampling({ maxTokens: 1 }),
    });
    const count = async (content: string): Promise<number> =>
      (await compute(model, { kind: 'tokenize-prompt', request: chat(content) })).tokens?.length ?? 0;
    const short = await count('the fox');
    expect((await complete(model, { ...chat('the fox'), prompt: undefined })).end).toMatchObject({
      outcome: 'length',
      promptTokens: short,
    });
    expect(await count(`the fox${'!'.repeat(3_000)}`)).toBe(short + 3_000);
  });

  it('ends the text with the stop string on request', async () => {
    const model = await load(program, { recite: ' the little fox ran' });
    let text = '';
    const request = { prompt: '\n', sampling: sampling({ stop: ['le f'], includeStop: true }) };
    await new Promise((ended) =>
      model.generate({ generation: randomUUID(), request }, { tokens: (_from, _ids, more) => void (text += more), ended }),
    );
    expect(text).toBe(' the little f');
  });

  it('converts between text and tokens, beyond its context, and refuses what the model lacks', async () => {
    const model = await load(program);
    const text = 'a größe 😀\n'.repeat(300);
    const tokens = await tokenize(model, text);
    expect(tokens.length).toBeGreaterThan(1_024);
    expect((await compute(model, { kind: 'detokenize', tokens })).text).toBe(text);
    expect(await tokenize(model, 'a', { addSpecial: true })).toEqual([BEGIN_TOKEN, ...spell(' a')]);
    expect(await tokenize(model, '<|im_end|>')).toEqual([4]);
    expect(await tokenize(model, '')).toEqual([]);
    expect((await compute(model, { kind: 'detokenize', tokens: [VOCABULARY] })).end).toMatchObject({ outcome: 'failed', code: 'PROMPT' });
    expect((await complete(model, { suffix: 'a' })).end).toMatchObject({ outcome: 'failed', code: 'UNSUPPORTED' });
  });
});

if (LLAMA_SERVER !== undefined) {
  it('both engines choose the same tokens under a repetition penalty', async () => {
    const [builtIn, server] = [await load(undefined), await load(LLAMA_SERVER)];
    expect((await complete(builtIn, { sampling: PENALTY })).ids).toEqual((await complete(server, { sampling: PENALTY })).ids);
  });
}
