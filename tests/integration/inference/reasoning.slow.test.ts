import { randomUUID } from 'node:crypto';

import { expect, it } from 'vitest';

import type { InferenceHost } from '#agent/inference/inference-host.ts';
import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { realHost } from '#runtime/host.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { DEEPSEEK_R1, QWEN_3_5 } from '#tests/support/thinking-templates.ts';

import { modelOnTrial, sampling } from './model-on-trial.ts';

/** The model continues after the `<think>` of its prompt, with one letter of reasoning and then its text. */
const RECITED = 'a</think> the little fox ran';
const TEXT = `<think>${RECITED}`;

interface Answer {
  readonly request: GenerationRequest;
  readonly tokens: number[];
  readonly text: string;
  readonly outcome: string;
}

function answer(model: InferenceHost, changes: Partial<GenerationRequest> = {}): Promise<Answer> {
  const request: GenerationRequest = { messages: [{ role: 'user', content: 'hi' }], sampling: sampling(), thinking: 'auto', ...changes };
  const tokens: number[] = [];
  let text = '';
  return new Promise((resolve) => {
    const handle = model.generate(
      { generation: randomUUID(), request },
      {
        tokens(_from, more, piece) {
          tokens.push(...more);
          text += piece;
          handle.credit(more.length);
        },
        ended: (end) => resolve({ request, tokens, text, outcome: end.outcome === 'failed' ? end.reason : end.outcome }),
      },
    );
  });
}

it('reasoning that the prompt opened is complete in the text', async () => {
  const { model } = await modelOnTrial({ recite: RECITED, ends: true, template: DEEPSEEK_R1 });
  await model.load();
  expect(await answer(model)).toMatchObject({ text: TEXT, outcome: 'stop' });
});

it('a stop string applies only to the text after the reasoning', async () => {
  const { model } = await modelOnTrial({ recite: RECITED, ends: true, template: QWEN_3_5 });
  await model.load();
  expect(await answer(model, { sampling: sampling({ stop: ['a', 'k'] }) })).toMatchObject({ text: '<think>a</think> the little fox r' });
  expect(await answer(model, { sampling: sampling({ stop: [' fox'] }) })).toMatchObject({
    text: '<think>a</think> the little',
    outcome: 'stop',
  });
});

it('a grammar applies only to the text after the reasoning, and an audit confirms that', async () => {
  const { model } = await modelOnTrial({ recite: RECITED, ends: true, template: QWEN_3_5 });
  await model.load();
  const grammar = 'root ::= " the little" [a-z ]*';
  for (const changes of [sampling(), sampling({ logprobs: 1 }), sampling({ temperature: 0.1 })]) {
    const { request, tokens, text, outcome } = await answer(model, { grammar, sampling: changes });
    expect({ text, outcome }).toEqual({ text: TEXT, outcome: 'stop' });
    const gaps: number[] = [];
    await new Promise((resolve) => {
      model.compute(
        { generation: randomUUID(), task: { kind: 'audit', textFrom: 0, request, tokens, outcome: 'stop' } },
        { tokens() {}, values: (values) => gaps.push(...(values.gaps ?? [])), ended: resolve },
      );
    });
    expect(gaps).toHaveLength(tokens.length + 1);
    expect(Math.max(...gaps)).toBeLessThan(0.01);
  }
});

it('a completion that moves during its reasoning resumes at the same position', async () => {
  const { model } = await modelOnTrial({ recite: RECITED, ends: true, template: QWEN_3_5 });
  await model.load();
  const grammar = 'root ::= " the little" [a-z ]*';
  const { tokens } = await answer(model, { grammar });
  for (let moved = 1; moved <= tokens.length; moved++) {
    const before = await answer(model, { grammar, sampling: sampling({ maxTokens: moved }) });
    const resume = { tokens: before.tokens, textLength: before.text.length };
    const after = await answer(model, { grammar, resume });
    expect(before.text + after.text).toBe(TEXT);
  }
});

it.each([
  ['greedily', {}],
  ['with log-probabilities', { sampling: sampling({ logprobs: 1 }) }],
  ['under a grammar', { grammar: 'root ::= "yes"', sampling: sampling({ temperature: 1 }) }],
  ['deterministically', { deterministic: true }],
])('a budget closes reasoning that is drawn %s, alike after a move and in an audit', async (_how, fields) => {
  const { model } = await modelOnTrial({ recite: 'é the little fox', template: QWEN_3_5 });
  await model.load();
  const budgeted = { reasoningBudget: 1, ...fields } as const;
  const whole = await answer(model, budgeted);
  expect(whole.text).toMatch(/^<think>é\s+<\/think>\s+\S/);
  for (let moved = 1; moved < 14; moved++) {
    const after = await answer(model, { ...budgeted, resume: { tokens: whole.tokens.slice(0, moved), textLength: 0 } });
    expect(after).toMatchObject({ text: whole.text, tokens: whole.tokens.slice(moved) });
  }
  async function largestGap({ tokens, outcome }: Answer): Promise<number> {
    const { deterministic: _deterministic, ...request } = whole.request;
    const task = { kind: 'audit', textFrom: 0, request, tokens, outcome: outcome === 'stop' ? 'stop' : 'length' } as const;
    const gaps: number[] = [];
    await new Promise((ended) => {
      model.compute({ generation: randomUUID(), task }, { tokens() {}, values: (values) => gaps.push(...(values.gaps ?? [])), ended });
    });
    expect(gaps).toHaveLength(tokens.length + 1);
    return Math.max(...gaps);
  }
  expect(await largestGap(whole)).toBeLessThan(0.01);
  expect(await largestGap(await answer(model, { ...budgeted, reasoningBudget: 4 }))).toBeGreaterThan(1);
});

it.skipIf(LLAMA_SERVER === undefined)('a budget closes the reasoning on a llama-server, and the grammar applies after it', async () => {
  const { modelPath } = await modelOnTrial({ recite: ' the little fox', template: QWEN_3_5 });
  const engine = llamaServer({ host: realHost(), program: LLAMA_SERVER ?? '', file: await inspectModelFile(modelPath), isDedicated: true });
  const { model } = await modelOnTrial(modelPath, { engine });
  await model.load();
  const { text, outcome } = await answer(model, { reasoningBudget: 2, grammar: 'root ::= "yes"' });
  expect([text, outcome]).toEqual([expect.stringMatching(/^<think>the little\s+<\/think>\s+yes$/), 'stop']);
});
