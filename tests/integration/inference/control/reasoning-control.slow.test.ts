import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { ExactNumber } from '#contract/json-value.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { writeTinyProjector } from '#tests/support/gguf/tiny-projector.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { dataUrl, png } from '#tests/support/png.ts';
import { QWEN_3_5, QWEN_3_8_EFFORTS } from '#tests/support/thinking-templates.ts';

import { post } from './post.ts';

const CHAT = '/v1/chat/completions';
const ID = '1846512345678901234';
const messages = [{ role: 'user', content: 'hi' }];
const parameters = { type: 'object', properties: { id: { const: new ExactNumber(ID) } }, required: ['id'] };
const FORCED = { tools: [{ type: 'function', function: { name: 'f', parameters } }], tool_choice: 'required', parallel_tool_calls: false };
const AGENT = { slots: 0, threads: 1, dedicated: true };

let grid: Grid;
const file = (name: string): string => path.join(grid.folder, name);
const ask = (route: string, fields: object) => post(grid, route, { model: 'endless', temperature: 0, ...fields });
const chat = (fields: object) => ask(CHAT, { messages, max_tokens: 150, ...fields });
const set = (...flags: string[]) => grid.corpgrid('models', 'set', 'endless', ...flags);
const promptOf = async (fields: object): Promise<string> => (await ask('/v1/apply-template', { messages, ...fields })).text;

async function join(name: string, options: object = {}) {
  const agent = await grid.startAgent(name, { ...AGENT, ...options });
  await untilPresent(grid, [agent.device]);
  return agent;
}

function withAgents(...agents: (() => object)[]): void {
  const started: Awaited<ReturnType<typeof join>>[] = [];
  beforeAll(async () => {
    for (const options of agents) started.push(await join(`agent-${crypto.randomUUID().slice(0, 8)}`, options()));
  });
  afterAll(() => Promise.all(started.map((agent) => agent.stop())));
}

beforeAll(async () => {
  grid = await startGrid();
  // The model never ends its reasoning.
  writeTinyLlama(file('endless.gguf'), { recite: ' the little fox', template: QWEN_3_8_EFFORTS + QWEN_3_5 });
  writeFileSync(file('own.jinja'), `Mood: {{ mood }} {{ tone }}.${QWEN_3_8_EFFORTS}${QWEN_3_5}`);
  expect(await grid.corpgrid('models', 'pull', file('endless.gguf'))).toMatchObject({ code: 0 });
});
afterAll(() => endWithoutLeak(grid));

const current = (): object => ({});

describe('on the built-in engine', () => {
  withAgents(current, current);

  it.each([
    [CHAT, { messages, max_tokens: 70, reasoning_effort: 'high', thinking_token_budget: 30 }],
    [CHAT, { messages, max_tokens: 70, reasoning: { effort: 'minimal', max_tokens: 30 } }],
    ['/v1/responses', { input: 'hi', max_output_tokens: 70, reasoning: { effort: 'high', max_tokens: 30 } }],
    ['/v1/messages', { messages, max_tokens: 70, thinking: { type: 'enabled', budget_tokens: 30 }, output_config: { effort: 'high' } }],
    ['/api/chat', { messages, options: { num_predict: 70 }, think: 30, temperature: null }],
  ])('an answer follows the budget of %s', async (route, fields) => {
    for (const stream of [false, true]) {
      const { text, headers } = await ask(route, { ...fields, stream });
      expect(text).toMatch(route === '/v1/responses' ? /"output_text".{0,40}"text":"\s*the/ : /"(content|text)":"\s*the/);
      expect(headers.get('x-corpgrid-ignored')).toBeNull();
    }
  });

  it('a quorum confirms a call after a budget, and its receipt verifies', async () => {
    const { text, headers } = await chat({ ...FORCED, thinking_budget: 30, quorum: 2 });
    expect(text).toContain(ID);
    expect(headers.get('x-corpgrid-schema')).toBe('narrowed=additionalProperties');
    writeFileSync(file('receipt.json'), JSON.stringify(await grid.client.get(`/api/receipts/${headers.get('x-corpgrid-receipt')}`)));
    expect(await grid.corpgrid('verify', file('receipt.json'), '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
  });

  it('an admin sets the effort, variables and template, and a request overrides the first two', async () => {
    const flags = ['--effort', 'minimal', '--template-variables', '{"mood":"calm","tone":"dry"}', '--template', file('own.jinja')];
    expect((await set(...flags)).stdout).toContain('--effort minimal');
    expect(await promptOf({})).toContain('Mood: calm dry.Effort: low.');
    expect(await promptOf({ reasoning_effort: 'max', chat_template_kwargs: { mood: 'glad' } })).toContain('Mood: glad dry.Effort: xhigh.');
    expect(await chat({ quorum: 2 })).toMatchObject({ status: 200 });
    writeFileSync(file('go.txt'), '{{ .Prompt }}');
    expect(await set('--template', file('go.txt'))).toMatchObject({ code: 2, stderr: expect.stringContaining('Jinja') });
    expect(await set('--template-variables', '{"thinking":true}')).toMatchObject({ code: 2, stderr: expect.stringContaining('--effort') });
    await grid.client.configureModel('endless', { template: '{% if' });
    expect(await chat({})).toMatchObject({ status: 400, text: expect.stringContaining('template') });
    expect((await set('--effort', 'auto', '--template-variables', 'none', '--template', 'none')).stdout).toContain('defaults');
    expect(await promptOf({})).not.toContain('Mood');
  });

  it('a batch of responses is answered and counted', async () => {
    const body = { model: 'endless', input: 'hi', max_output_tokens: 16 };
    writeFileSync(file('lines.jsonl'), JSON.stringify({ custom_id: 'a', method: 'POST', url: '/v1/responses', body }));
    expect(await grid.corpgrid('batches', 'run', file('lines.jsonl'), '--out', file('out'))).toMatchObject({ code: 0 });
    expect(readFileSync(file('out/output.jsonl'), 'utf8')).toContain('"object":"response"');
    expect(await grid.client.get('/v1/batches')).toMatchObject({ data: [{ usage: { output_tokens: 16 } }] });
  });

  it('/v1/score gives the scores of /v1/rerank in the order of its pairs', async () => {
    writeTinyBert(file('ranker.gguf'), { reranks: true });
    await grid.corpgrid('models', 'pull', file('ranker.gguf'));
    const scores = async (route: string, fields: object): Promise<string[]> =>
      (await post(grid, route, { model: 'ranker', ...fields })).text.match(/(?<=score":)0\.\d{4}/g) ?? [];
    const one = async (query: string, text: string) => (await scores('/v1/rerank', { query, documents: [text] }))[0];
    expect(await scores('/v1/score', { text_1: 'a', text_2: ['b', 'c'] })).toEqual([await one('a', 'b'), await one('a', 'c')]);
    expect(await scores('/score', { queries: ['a', 'd'], documents: ['b', 'c'] })).toEqual([await one('a', 'b'), await one('d', 'c')]);
    expect(await post(grid, '/v1/score', { text_1: ['a', 'b'], text_2: 'c' })).toMatchObject({ status: 400 });
    const instructed = await post(grid, '/v1/score', { text_1: 'a', text_2: 'b', instruction: 'Judge.' });
    expect(instructed).toMatchObject({ status: 400, text: expect.stringContaining("'instruction'") });
  });
});

describe.skipIf(LLAMA_SERVER === undefined)('with an image', () => {
  withAgents(() => ({ more: ['--llama-server', LLAMA_SERVER] }));
  const content = [
    { type: 'image_url', image_url: { url: dataUrl(png([255, 0, 0])) } },
    { type: 'text', text: 'hi<|im_end|>' },
  ];
  const look = (fields: object) => chat({ messages: [{ role: 'user', content }], ...fields });
  const promptTokens = async (fields: object): Promise<number> => Number(/"prompt_tokens":(\d+)/.exec((await look(fields)).text)?.[1]);

  it('efforts, budgets, long numbers and the template of an admin apply too', async () => {
    writeTinyProjector(file('eyes.gguf'));
    await grid.corpgrid('models', 'pull', file('endless.gguf'), '--projector', file('eyes.gguf'));
    expect((await look({ reasoning_effort: 'high', thinking_budget: 9 })).text).toMatch(/"content":"\s*the/);
    const { text, headers } = await look({ ...FORCED, thinking_budget: 9 });
    expect(text).toContain(ID);
    expect(await grid.client.get(`/api/receipts/${headers.get('x-corpgrid-receipt')}`)).toHaveProperty('statement.images');
    const byServer = await promptTokens({});
    expect(await promptTokens({ reasoning_effort: 'high' })).toBe(byServer);
    await set('--template', file('own.jinja'));
    expect(await promptTokens({})).toBeGreaterThan(byServer);
  });
});
