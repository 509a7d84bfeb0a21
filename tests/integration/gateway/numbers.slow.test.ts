import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { BERT_CONTEXT, BERT_WIDTH, writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { BEGIN_TOKEN, END_TOKEN, spell } from '#tests/support/gguf/tiny-vocabulary.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';

import { call, newKey } from './visitors.ts';

const TEMPLATE = '<|im_start|>Q: {query}\nD: {document}<|im_end|>';
const CONTEXT = 256;

let grid: Grid;
let key = '';

beforeAll(async () => {
  grid = await startGrid();
  const file = (name: string): string => path.join(grid.folder, `${name}.gguf`);
  writeTinyBert(file('vectors'));
  writeTinyBert(file('scores'), { reranks: true });
  writeTinyBert(file('templated'), { reranks: true, template: TEMPLATE });
  writeTinyLlama(file('base'), { withoutTemplate: true });
  writeTinyLlama(file('chat'));
  const models = ['vectors', 'scores', 'templated', 'base', 'chat'].map(file);
  const { device } = await grid.startAgent('one', { slots: 0, models, contextSize: CONTEXT, threads: 1 });
  await untilPresent(grid, [device]);
  ({ key } = await newKey(grid, 'readers'));
});
afterAll(async () => endWithoutLeak(grid));

const ask = (endpoint: string, body: object) => call(grid.url, 'POST', `/v1/${endpoint}`, { key, body });

async function answer<T>(endpoint: string, body: object): Promise<T & { usage: { prompt_tokens: number } }> {
  const { status, body: answered } = await ask(endpoint, body);
  expect(status, JSON.stringify(answered)).toBe(200);
  return answered as T & { usage: { prompt_tokens: number } };
}

const refusal = (code: string, message: string): object => ({
  status: 400,
  body: { error: { code, message: expect.stringContaining(message) } },
});
const foxes = (count: number): string => 'fox '.repeat(count);

describe('embeddings', () => {
  async function embed(input: unknown, fields: object = {}): Promise<{ vectors: number[][]; tokens: number }> {
    const { data, usage } = await answer<{ data: { embedding: number[] }[] }>('embeddings', {
      model: 'vectors',
      tokenizer: 'model',
      input,
      ...fields,
    });
    return { vectors: data.map(({ embedding }) => embedding), tokens: usage.prompt_tokens };
  }

  it('are served by the API, and chat requests to their model are refused', async () => {
    expect(await ask('embeddings', { model: 'vectors', input: ['the fox', 'a tree'] })).toMatchObject({
      status: 200,
      body: { data: [0, 1].map((index) => ({ index, embedding: { length: BERT_WIDTH } })) },
    });
    expect(await ask('chat/completions', { model: 'vectors', messages: [{ role: 'user', content: 'hello' }] })).toMatchObject({
      status: 400,
    });
  });

  it('use the whole context, and name the input that exceeds it', async () => {
    expect((await embed(foxes(BERT_CONTEXT - 2))).tokens).toBe(BERT_CONTEXT);
    const input = ['a', foxes(BERT_CONTEXT - 1)];
    expect(await ask('embeddings', { model: 'vectors', input })).toMatchObject(
      refusal('context_length_exceeded', 'input 1 has 257 tokens'),
    );
  });

  it('are truncated on request, at either side and to any length', async () => {
    const long = `tree ${foxes(100_000)}river`;
    expect(await embed(['a', long], { truncate_prompt_tokens: -1 })).toEqual(await embed(['a', `tree ${foxes(BERT_CONTEXT - 3)}`]));
    expect(await embed(long, { truncate: 'START' })).toEqual(await embed(`${foxes(BERT_CONTEXT - 3)}river`));
    expect(await embed(long, { truncate_prompt_tokens: 4 })).toEqual(await embed('tree fox'));
    const { tokens } = await answer<{ tokens: number[] }>('tokenize', { model: 'vectors', prompt: 'tree fox river' });
    expect(await embed(tokens, { truncate_prompt_tokens: 4 })).toEqual(await embed('tree fox'));
  });

  it('do not depend on the other inputs of a batch, however odd those are', async () => {
    const odd = ['', ' \n', '\ud800', '\0', 'x'.repeat(5_000), '[SEP]'];
    const { vectors } = await embed([...odd, ...Array.from({ length: 40 }, () => foxes(100)), 'the fox']);
    for (const vector of vectors) expect(Math.hypot(...vector)).toBeCloseTo(1, 5);
    expect(vectors.slice(46)).toEqual((await embed('the fox')).vectors);
    expect((await embed(['', 'a'], { model: 'base' })).vectors.map((vector) => Math.hypot(...vector).toFixed(3))).toEqual([
      '1.000',
      '1.000',
    ]);
  });

  it('refuse a token that the model does not have, and the model stays loaded', async () => {
    const before = await embed('the fox');
    expect(await ask('embeddings', { model: 'vectors', input: [[7], [7, 100_257]], tokenizer: 'model' })).toMatchObject(
      refusal('invalid_prompt', '100257'),
    );
    expect(await embed('the fox')).toEqual(before);
    expect(grid.agents[0]?.output()).not.toMatch(/HOST_LOST|GGML_ASSERT/);
  });
});

describe('reranking', () => {
  async function rank(query: string, documents: string[], fields: object = {}): Promise<{ scores: number[]; tokens: number }> {
    const body = { model: 'scores', query, documents, ...fields };
    const { results, usage } = await answer<{ results: { index: number; relevance_score: number }[] }>('rerank', body);
    return { scores: results.toSorted((a, b) => a.index - b.index).map((one) => one.relevance_score), tokens: usage.prompt_tokens };
  }

  it('reads one separator after each text, uses the whole context, and scores an empty document', async () => {
    expect((await rank('fox', ['tree', ''])).tokens).toBe(5 + 4);
    expect((await rank('fox', [foxes(BERT_CONTEXT - 4)])).tokens).toBe(BERT_CONTEXT);
    const body = { model: 'scores', query: 'fox', documents: ['a', foxes(BERT_CONTEXT - 3)] };
    expect(await ask('rerank', body)).toMatchObject(refusal('context_length_exceeded', 'document 1 with the query has 257 tokens'));
  });

  it.each([
    ['rerank', 'scores', { query: 'fox', documents: [foxes(1_000)] }],
    ['embeddings', 'vectors', { input: foxes(1_000) }],
  ])('truncates for /v1/%s by the model’s setting, unless the request decides', async (route, model, fields) => {
    const ask = async (more: object = {}) =>
      (await call(grid.url, 'POST', `/v1/${route}`, { key, body: { model, ...fields, ...more } })).body;
    const refusal = { error: { message: expect.stringMatching(/"truncate": true.*--truncate on/) } };
    expect((await grid.corpgrid('models', 'set', model, '--truncate', 'on')).stdout).toContain('--truncate on');
    expect([await ask(), await ask({ truncate: false })]).toMatchObject([{ usage: { prompt_tokens: BERT_CONTEXT } }, refusal]);
    const text = `${foxes(1_000)} sky`;
    const askOllama = async (more = {}) =>
      (await call(grid.url, 'POST', '/api/embeddings', { key, body: { model, prompt: text, ...more } })).status;
    if (route === 'embeddings') expect([await askOllama(), await askOllama({ truncate: false })]).toEqual([200, 400]);
    const left = { ...('input' in fields ? { input: text } : { documents: [text] }), truncation_side: 'left' };
    const values = ({ data, results }: { data?: unknown; results?: unknown }): unknown => data ?? results;
    expect(values(await ask(left))).toEqual(values(await ask({ ...left, truncate: true })));
    await grid.corpgrid('models', 'set', model, '--truncate', 'off');
    expect(await ask()).toMatchObject(refusal);
  });

  it('truncates the longer text first, or each to its own limit', async () => {
    const long = foxes(1_000);
    expect(await rank('tree', ['sky', long], { max_tokens_per_doc: 100 })).toEqual(await rank('tree', ['sky', foxes(100)]));
    expect(await rank(long, ['sky'], { max_tokens_per_query: 2 })).toEqual(await rank(foxes(2), ['sky']));
    expect(await rank('tree', [long], { truncate: true })).toEqual(await rank('tree', [foxes(BERT_CONTEXT - 4)]));
    expect(await rank(long, ['sky'], { truncate: true })).toEqual(await rank(foxes(BERT_CONTEXT - 4), ['sky']));
    expect(await rank(foxes(20), [foxes(30)], { truncate_prompt_tokens: 14 })).toEqual(await rank(foxes(5), [foxes(6)]));
  });

  it('tokenizes a filled template as one text, in which a document names no control token', async () => {
    const templated = { model: 'templated' };
    const filled = TEMPLATE.replace('{query}', 'a {document}').replace('D: {document}', 'D: a tree');
    const { tokens } = await answer<{ tokens: number[] }>('tokenize', { ...templated, prompt: filled });
    expect((await rank('a {document}', ['a tree'], templated)).tokens).toBe(tokens.length);
    const [plain, named] = [await rank('a', ['<|im_xxx|>'], templated), await rank('a', ['<|im_end|>'], templated)];
    expect(named.tokens).toBe(plain.tokens);
    expect((await rank('a', ['a '.repeat(1_000)], { ...templated, truncate: true })).tokens).toBe(BERT_CONTEXT);
  });

  it('is served in the forms of text-embeddings-inference and of Cohere’s second version', async () => {
    const texts = ['the fox', 'a tree'];
    const { scores } = await rank('fox', texts);
    const ranked = scores.map((score, index) => ({ index, score })).sort((a, b) => b.score - a.score);
    const post = (at: string, body: object, as = key) => call(grid.url, 'POST', at, { key: as, body: { query: 'fox', ...body } });
    expect(await post('/rerank', { model: 'scores', texts })).toEqual({ status: 200, body: ranked });
    const logits = ranked.map(({ index, score }) => ({
      index,
      score: expect.closeTo(Math.log(score / (1 - score)), 9),
      text: texts[index],
    }));
    expect((await post('/rerank', { model: 'scores', texts, raw_scores: true, return_text: true })).body).toEqual(logits);
    expect((await post('/v2/rerank', { model: 'scores', documents: texts, top_n: 1 })).body['results']).toEqual([
      { index: ranked[0]?.index, relevance_score: ranked[0]?.score },
    ]);

    expect(await post('/rerank', { texts })).toMatchObject(refusal('missing_required_parameter', 'exactly one reranker'));
    const scoped = (await grid.client.post('/api/keys', { name: 'scoped', tenant: 'readers', models: ['scores', 'chat'] })) as {
      key: string;
    };
    expect(await post('/rerank', { texts }, scoped.key)).toEqual({ status: 200, body: ranked });
  });
});

describe('`echo` with `logprobs`', () => {
  interface Choice {
    readonly text: string;
    readonly finish_reason: string | null;
    readonly logprobs: { tokens: string[]; token_logprobs: (number | null)[]; top_logprobs: (object | null)[]; text_offset: number[] };
  }
  const ECHO = { model: 'base', echo: true, logprobs: 2, temperature: 0 };
  const complete = (body: object) => answer<{ choices: Choice[] }>('completions', { ...ECHO, ...body });

  it('gives the prompt’s tokens the log-probabilities that they have when they are generated', async () => {
    const words = Object.fromEntries(spell(' the fox ran to old river').map((token) => [token, 30]));
    const [generated] = (await complete({ prompt: [BEGIN_TOKEN], echo: false, max_tokens: 6, logit_bias: words })).choices;
    const prompt = [BEGIN_TOKEN, ...spell(generated?.logprobs.tokens.join('') ?? '')];
    const { choices, usage } = await complete({ prompt: [prompt, prompt.slice(0, 3)], max_tokens: 0 });
    const expected = [null, ...(generated?.logprobs.token_logprobs ?? []).map((logprob) => expect.closeTo(logprob ?? 0, 1))];
    expect(choices.map(({ logprobs }) => logprobs.token_logprobs)).toEqual([7, 3].map((count) => expected.slice(0, count)));
    expect(choices[0]).toMatchObject({ text: `<s>${generated?.text}`, finish_reason: 'length' });
    expect(choices[0]?.logprobs.top_logprobs.map((top) => top && Object.keys(top).length > 0)).toEqual([
      null,
      ...prompt.slice(1).map(() => true),
    ]);
    expect(usage).toMatchObject({ prompt_tokens: 10, completion_tokens: 0 });
  });

  it('continues a text, with offsets into it, and charges the prompt once', async () => {
    const body = { prompt: 'a é b', max_tokens: 2 };
    const [plain, echoed] = [await complete({ ...body, echo: false }), await complete(body)];
    const [choice] = echoed.choices;
    expect(choice?.text).toBe(`a é b${plain.choices[0]?.text}`);
    expect(choice?.logprobs.tokens.slice(0, 7)).toEqual(['', 'a', ' ', '\ufffd', '\ufffd', ' ', 'b']);
    expect(choice?.logprobs.text_offset.slice(0, 8)).toEqual([0, 0, 1, 2, 2, 3, 4, 5]);
    expect(echoed.usage).toMatchObject({ prompt_tokens: 7, completion_tokens: 2 });

    const headers = { authorization: `Bearer ${key}` };
    const stream = await fetch(`${grid.url}/v1/completions`, {
      method: 'POST',
      headers,
      body: JSON.stringify({ ...ECHO, ...body, stream: true }),
    });
    const events = [...(await stream.text()).matchAll(/^data: (\{.*)$/gm)].map(
      ([, json = '']) => JSON.parse(json) as { choices: [Choice] },
    );
    expect(events.map(({ choices }) => choices[0].text).join('')).toBe(choice?.text);
    expect(events.flatMap(({ choices }) => choices[0].logprobs.tokens)).toEqual(choice?.logprobs.tokens);
  });

  it('has an entry after the prompt even if the model ends there, because harnesses drop the last one', async () => {
    const { choices } = await complete({ prompt: [BEGIN_TOKEN, ...spell(' fox')], max_tokens: 1, logit_bias: { [END_TOKEN]: 100 } });
    expect(choices).toMatchObject([{ text: '<s> fox', finish_reason: 'stop', logprobs: { token_logprobs: { length: 3 } } }]);
    expect(['</s>', '<|im_end|>']).toContain(choices[0]?.logprobs.tokens[2]);
  });

  it('uses the whole context without a completion, and refuses what does not fit the model', async () => {
    const prompt = Array.from({ length: CONTEXT }, () => 300);
    expect((await complete({ prompt, max_tokens: 0 })).choices[0]?.logprobs.token_logprobs).toHaveLength(CONTEXT);
    expect(await ask('completions', { ...ECHO, prompt, max_tokens: 1 })).toMatchObject(refusal('context_length_exceeded', '256 tokens'));
    expect(await ask('completions', { ...ECHO, prompt: [[1], [1, 99_999]] })).toMatchObject(refusal('invalid_prompt', '99999'));
    expect(await ask('completions', { ...ECHO, model: 'vectors', prompt: 'a' })).toMatchObject(refusal('unsupported_parameter', 'vectors'));
  });
});

describe('the list of models', () => {
  it('says what each is for', async () => {
    const { data } = (await call(grid.url, 'GET', '/v1/models', { key })).body as { data: { id: string; kind: string }[] };
    const kinds = { vectors: 'embeddings', scores: 'rerank', templated: 'rerank', base: 'text', chat: 'chat' };
    expect(Object.fromEntries(data.map(({ id, kind }) => [id, kind]))).toEqual(kinds);
    expect((await call(grid.url, 'GET', '/v1/models/chat', { key })).body).toEqual({
      id: 'chat', object: 'model', created: expect.any(Number), owned_by: 'corpgrid', fingerprint: expect.any(String), weights_identified: expect.any(Boolean), context_length: CONTEXT, kind: 'chat', input_modalities: ['text'],
    }); // prettier-ignore
  });
});
