import { writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { smallVocabulary, writeWithVocabulary } from '#tests/support/gguf/vocabularies.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { post } from '../control/post.ts';

const PIECES = ['git', ' add', ' .', ' && cd', ' ..', ' && test', ' a', ' !=', ' b'];
const CODE = PIECES.join('');
const CHAT = '/v1/chat/completions';
const messages = [{ role: 'user', content: 'Go.' }];

let grid: Grid;
const file = (name: string): string => path.join(grid.folder, name);
const ask = (route: string, fields: object) => post(grid, route, { model: 'llama-bpe', temperature: 0, max_tokens: 30, ...fields });
const chat = (fields: object = {}) => ask(CHAT, { messages, ...fields });

async function join(name: string): Promise<string> {
  const { device } = await grid.startAgent(name, { slots: 0, threads: 1, dedicated: true });
  await untilPresent(grid, [device]);
  return device;
}

async function expectConfirmed({ status, text, headers }: Awaited<ReturnType<typeof chat>>): Promise<void> {
  expect(status, text).toBe(200);
  writeFileSync(file('receipt.json'), JSON.stringify(await grid.client.get(`/api/receipts/${headers.get('x-corpgrid-receipt')}`)));
  expect(await grid.corpgrid('verify', file('receipt.json'), '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
}

beforeAll(async () => {
  grid = await startGrid();
  for (const kind of ['llama-bpe', 'qwen2']) {
    writeWithVocabulary(file(`${kind}.gguf`), smallVocabulary(kind, PIECES), PIECES.length);
    expect(await grid.corpgrid('models', 'pull', file(`${kind}.gguf`))).toMatchObject({ code: 0 });
  }
}, 600_000);
afterAll(() => endWithoutLeak(grid));

describe('on two agents', () => {
  beforeAll(async () => {
    await join('first');
    await join('second');
    await waitUntil('the text is exact', async () => (await chat()).text.includes(CODE), 90_000);
  });

  it.each([
    [CHAT, { messages }],
    ['/v1/completions', { prompt: 'Go' }],
    ['/v1/responses', { input: 'Go', max_tokens: undefined, max_output_tokens: 30 }],
    ['/v1/messages', { messages }],
    ['/api/chat', { messages, options: { temperature: 0 } }],
    ['/api/generate', { prompt: 'Go', options: { temperature: 0 } }],
  ])('%s returns the exact text, whole and streamed', async (route, fields) => {
    expect((await ask(route, { ...fields, stream: false })).text).toContain(CODE);
    const { text } = await ask(route, { ...fields, stream: true });
    const deltas = Array.from(text.matchAll(/"(?:content|text|delta|response)":"([^"]*)"/g), ([, delta]) => delta);
    expect(deltas.join('').slice(0, CODE.length)).toBe(CODE);
  });

  it('the arguments of a call, tokens and a prompt keep their spaces', async () => {
    const parameters = { type: 'object', properties: { command: { const: CODE } }, required: ['command'] };
    const tools = [{ type: 'function', function: { name: 'run', parameters, strict: true } }];
    const { text } = await chat({ tools, tool_choice: 'required', parallel_tool_calls: false, max_tokens: 300 });
    expect(text).toMatch(/"arguments":/);
    expect(text).toContain(CODE);
    expect((await post(grid, '/v1/detokenize', { model: 'llama-bpe', tokens: [...PIECES.keys()] })).text).toContain(CODE);
    expect((await ask('/v1/apply-template', { messages: [{ role: 'user', content: CODE }] })).text).toContain(CODE);
  });

  it.each(['llama-bpe', 'qwen2'])('the two confirm each other’s replies of %s, and neither gets a strike', async (model) => {
    await chat({ model, quorum: 2 });
    const requests = Array.from({ length: 8 }, (_, seed) => ({ model, quorum: 2, seed, temperature: 1, logprobs: seed % 2 === 0 }));
    const replies = await Promise.all(requests.map(chat));
    expect(new Set(replies.map(({ headers }) => headers.get('x-corpgrid-device'))).size).toBe(2);
    for (const reply of replies)
      expect([reply.status, reply.text.includes(CODE), reply.headers.get('x-corpgrid-ignored')]).toEqual([200, true, null]);
    await expectConfirmed(await chat({ model, quorum: 2 }));
  });
});
