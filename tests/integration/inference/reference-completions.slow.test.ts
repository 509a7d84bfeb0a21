import OpenAI from 'openai';
import { afterAll, beforeAll, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { hubFolder, SMOL } from '#tests/support/hub-models.ts';
import { type Prompt, transformersCompletions } from '#tests/support/transformers-completions.ts';

const TOKENS = 64;
/** In log-probability. The engine keeps keys and values in 16 bits, so it may rank two tokens differently that are this close. */
const NEAR_TIE = 0.02;

const TEXTS = [
  'The history of the bicycle begins',
  'def fibonacci(n):\n    """Return the n-th Fibonacci number."""\n',
  'Q: What is 12345 + 678?\nA:',
  '  Two spaces, a\ttab,\r\nand a Windows line end, then',
  "I don't think they've seen it; WE'LL",
  'Die Würde des Menschen ist unantastbar. Sie',
  '東京は日本の首都であり、',
  'Привет! Сегодня мы поговорим о',
  'Launch day 🚀🎉 was',
  '{"name": "Ada", "languages": ["',
  'Dear Sir or Madam,\n\nI am writing to',
  '1, 1, 2, 3, 5, 8, 13,',
  'SELECT name, count(*) FROM',
  'Le café était déjà fermé, alors',
  'Ingredients:\n- 200 g flour\n-',
  'The mitochondrion is',
  'https://example.org/docs/',
  'Once upon a time, in a small village by the sea, there lived a fisherman. '.repeat(12).trim(),
  'x = 3.14159; y = -0.5e10; z =',
  'A',
];
const user = (content: string) => ({ role: 'user', content });
const CHATS = [
  [user('What is the capital of France?')],
  [{ role: 'system', content: 'You answer in one sentence.' }, user('Why is the sky blue?')],
  [user('My name is Kim.'), { role: 'assistant', content: 'Hello, Kim!' }, user('What is my name?')],
  [user('Write a Python function that reverses a string.')],
  [user('Übersetze ins Englische: Der Zug fährt um 8 Uhr.')],
  [user('\n\nList three planets.  ')],
];

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('one', { slots: 0, dedicated: true })).device]);
});
afterAll(() => endWithoutLeak(grid));

async function complete(model: string, prompt: Prompt) {
  const openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
  const options = { model, max_tokens: TOKENS, temperature: 0 };
  if (typeof prompt === 'string') {
    const { choices, usage } = await openai.completions.create({ ...options, prompt });
    return { text: choices[0].text, promptTokens: usage.prompt_tokens };
  }
  const { choices, usage } = await openai.chat.completions.create({ ...options, messages: prompt });
  return { text: choices[0].message.content, promptTokens: usage.prompt_tokens };
}

it.each<[string, Prompt[]]>([
  [SMOL, [...CHATS, ...TEXTS.slice(0, 14)]],
  ['openai-community/gpt2', TEXTS],
])('%s completes 20 prompts as transformers does, except after a near tie', async (repository, prompts) => {
  const pulled = await grid.corpgrid('models', 'pull', `hf:${repository}`, '--name', repository, '--quantize', 'F32');
  expect(pulled).toMatchObject({ code: 0 });
  const references = await transformersCompletions(await hubFolder(repository), prompts, TOKENS);
  const results = await Promise.all(prompts.map((prompt) => complete(repository, prompt)));
  let equal = 0;
  for (const [index, { promptTokens, steps }] of references.entries()) {
    const { text, ...counts } = results[index];
    const what = JSON.stringify(prompts[index]);
    expect.soft(counts, what).toEqual({ promptTokens });
    const whole = steps.at(-1)?.text ?? '';
    // A token may end within a character.
    const differs = steps.find((step) => !text.startsWith(step.text.replace(/\uFFFD+$/, '')));
    if (differs === undefined) equal += 1;
    if ((differs?.lead ?? Infinity) > NEAR_TIE) expect.soft(text.replace(/\uFFFD+$/, ''), what).toBe(whole.replace(/\uFFFD+$/, ''));
  }
  expect(equal).toBeGreaterThanOrEqual(16);
  console.info(`${repository}: ${equal} of ${prompts.length} completions are equal throughout`);
});
