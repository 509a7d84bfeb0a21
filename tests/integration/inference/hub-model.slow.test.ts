import OpenAI from 'openai';
import { expect, it, onTestFinished } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { startGrid } from '#tests/support/grid.ts';
import { SMOL } from '#tests/support/hub-models.ts';

const REVISION = '12fd25f77366fa6b3b4b768ec3050bf629380bac';
const QUESTION = 'What is the capital of France?';
/** From `transformersCompletions` for that revision, with transformers 4.57.6 in float32. */
const REFERENCE = {
  promptTokens: 37,
  text: 'The capital of France is Paris.',
  logprobs: [-0.185, -0.003, -0.014, -0.001, -0.035, -0.013, -0.254],
};
/** The model is stored in BF16, to which the engine rounds activations too. */
const TOLERANCE = 0.03;

it('a chat model from the hub answers as it does in transformers', async () => {
  const grid = await startGrid();
  onTestFinished(() => endWithoutLeak(grid));
  await untilPresent(grid, [(await grid.startAgent('one', { slots: 0, dedicated: true })).device]);
  expect(await grid.corpgrid('models', 'pull', `hf:${SMOL}@${REVISION}`, '--name', 'smol')).toMatchObject({ code: 0 });
  expect(await grid.corpgrid('chat', 'smol', '--temperature', '0', QUESTION)).toMatchObject({ code: 0, stdout: `${REFERENCE.text}\n` });

  const openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
  const messages = [{ role: 'user' as const, content: QUESTION }];
  const { choices, usage } = await openai.chat.completions.create({ model: 'smol', messages, temperature: 0, logprobs: true });
  expect(usage?.prompt_tokens).toBe(REFERENCE.promptTokens);
  const differences = REFERENCE.logprobs.map((expected, index) => Math.abs(expected - choices[0].logprobs.content[index].logprob));
  expect(Math.max(...differences)).toBeLessThan(TOLERANCE);
});
