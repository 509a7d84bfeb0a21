import { randomUUID } from 'node:crypto';

import { expect, it } from 'vitest';

import type { InferenceHost } from '#agent/inference/inference-host.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { DEEPSEEK_R1, QWEN_3, QWEN_3_5 } from '#tests/support/thinking-templates.ts';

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
  const { model } = await modelOnTrial({ recite: RECITED, ends: true, template: QWEN_3 });
  await model.load();
  const grammar = 'root ::= " the little" [a-z ]*';
  for (const changes of [
    sampling(),
    sampling({ logprobs: 1 }),
    sampling({ temperature: 0.1, seedPerPosition: true, unsortedDraws: true }),
  ]) {
    const { request, tokens, text, outcome } = await answer(model, { grammar, sampling: changes });
    expect({ text, outcome }).toEqual({ text: TEXT, outcome: 'stop' });
    const gaps: number[] = [];
    await new Promise((resolve) => {
      model.compute(
        { generation: randomUUID(), task: { kind: 'audit', request, tokens, outcome: 'stop' } },
        { tokens() {}, values: (values) => gaps.push(...(values.gaps ?? [])), ended: resolve },
      );
    });
    expect(gaps).toHaveLength(tokens.length + 1);
    expect(Math.max(...gaps)).toBeLessThan(0.01);
  }
});

it('a completion that moves during its reasoning resumes at the same position', async () => {
  const { model } = await modelOnTrial({ recite: RECITED, ends: true, template: QWEN_3 });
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
