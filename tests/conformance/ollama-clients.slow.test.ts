import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import path from 'node:path';
import { promisify, stripVTControlCharacters } from 'node:util';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { hubModel, SMOL } from '#tests/support/hub-models.ts';
import { type ProxyProcess, startProxyProcess } from '#tests/support/model-proxy.ts';
import { type Ollama, OLLAMA_CLIENTS, OLLAMA_PROGRAM, startOllama } from '#tests/support/ollama.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';

/** Ollama's own clients, through `corpgrid proxy`, against a grid with `--tls auto`; and a real Ollama with the same files. */

const QUESTION = 'What is the capital of France?';
const ANSWER = 'The capital of France is Paris.';
const messages = [{ role: 'user', content: QUESTION }];
/** `num_predict` is the length of the answer. Ollama 0.24 has a default `repeat_penalty` of 1.1, which its later source has dropped. */
const options = { temperature: 0, num_predict: 7, repeat_penalty: 1, num_thread: 1 };
const CITY = { type: 'object', properties: { city: { enum: ['Paris'] } }, required: ['city'] };
const NAMES = ['mini:latest', 'smol:latest'];

let grid: Grid;
let proxy: ProxyProcess;
let real: Ollama;

beforeAll(async () => {
  const files = { smol: await hubModel(SMOL, 'Q8_0'), mini: await hubModel('sentence-transformers/all-MiniLM-L6-v2', 'Q8_0') };
  grid = await startGrid({ more: ['--tls', 'auto'] });
  await untilPresent(grid, [(await grid.startAgent('one', { slots: 0, dedicated: true, threads: 1 })).device]);
  real = await startOllama({});
  for (const [name, file] of Object.entries(files)) {
    expect(await grid.corpgrid('models', 'pull', '--no-trial', file, '--name', name)).toMatchObject({ code: 0 });
    await real.create(name, [await readFile(file)]);
  }
  // No list of Ollama's API may show it.
  const reranker = path.join(grid.folder, 'reranker.gguf');
  writeTinyBert(reranker, { reranks: true });
  expect(await grid.corpgrid('models', 'pull', reranker, '--name', 'reranker')).toMatchObject({ code: 0 });
  const login = { CORPGRID_CREDENTIALS: path.join(grid.folder, 'credentials.json') };
  expect(await runCorpgrid(['login', grid.url, '--key', grid.adminKey, '--pin', grid.pin], login)).toMatchObject({ code: 0 });
  proxy = await startProxyProcess(login);
}, 600_000);
afterAll(async () => {
  await Promise.all([proxy?.stop(), real?.stop()]);
  await endWithoutLeak(grid);
});

async function run(program: string, args: string[]): Promise<string> {
  const running = promisify(execFile)(program, args, { env: { PATH: process.env['PATH'], HOME: grid.folder, OLLAMA_HOST: proxy.url } });
  running.child.stdin?.end();
  return stripVTControlCharacters((await running).stdout);
}

it('the ollama CLI lists, shows and runs models', async () => {
  const ollama = (...args: string[]): Promise<string> => run(OLLAMA_PROGRAM, args);
  expect(await ollama('list')).toMatch(/^smol:latest +[\da-f]{12} +14\d MB/m);
  expect(await ollama('show', 'smol')).toMatch(/architecture +llama\s+parameters +134\.52M[^]*quantization +Q8_0[^]*completion/);
  expect(await grid.corpgrid('models', 'set', 'smol', '--temperature', '0')).toMatchObject({ code: 0 });
  expect((await ollama('run', 'smol', QUESTION)).slice(0, ANSWER.length)).toBe(ANSWER);
  expect(JSON.parse(await ollama('run', 'mini', 'a'))).toHaveLength(384);
  expect(await ollama('ps')).toMatch(/^smol:latest .* 100% CPU +\d+ +(?:29|30) minutes from now/m);
  await expect(ollama('run', 'missing', QUESTION)).rejects.toThrow('corpgrid models pull');
  await ollama('stop', 'smol');
  expect(await ollama('ps')).toMatch(/^smol:latest /m);
});

it('the ollama package for Python works', async () => {
  const script = path.join(import.meta.dirname, 'ollama-client.py');
  expect(JSON.parse(await run(path.join(OLLAMA_CLIENTS, 'python/bin/python'), [script, proxy.url]))).toEqual({
    list: NAMES,
    show: 'llama',
    chat: ANSWER,
    stream: ANSWER,
    generate: ANSWER,
    format: { city: 'Paris' },
    tools: true,
    embed: [384, 384],
    embeddings: 384,
    ps: NAMES,
    missing: [404, expect.stringContaining("'missing'")],
    pull: [400, expect.stringContaining('corpgrid models pull')],
  });
});

it('the ollama package for JavaScript works', async () => {
  const client = new (createRequire(path.join(OLLAMA_CLIENTS, 'package.json'))('ollama').Ollama)({ host: proxy.url });
  const names = ({ models }) => models.map(({ name }) => name).sort();
  expect(names(await client.list())).toEqual(NAMES);
  expect((await client.show({ model: 'smol' })).capabilities).toEqual(['completion', 'tools']);
  const parts = await Array.fromAsync(await client.chat({ model: 'smol', messages, options, stream: true }));
  expect(parts.map(({ message }) => message.content).join('')).toBe(ANSWER);
  expect((await client.generate({ model: 'smol:latest', prompt: QUESTION, options })).response).toBe(ANSWER);
  expect(JSON.parse((await client.chat({ model: 'smol', messages, format: CITY })).message.content)).toEqual({ city: 'Paris' });
  expect((await client.embed({ model: 'mini', input: 'a '.repeat(2_000), dimensions: 8 })).embeddings[0]).toHaveLength(8);
  expect((await client.embeddings({ model: 'mini', prompt: 'a' })).embedding).toHaveLength(384);
  expect(names(await client.ps())).toEqual(NAMES);
  await expect(client.delete({ model: 'smol' })).rejects.toThrow('corpgrid models rm');
});

it('a long conversation is shortened with the model’s own tokenizer', async () => {
  expect(await grid.corpgrid('models', 'pull', await hubModel(SMOL, 'Q8_0'), '--name', 'short', '--context', '256')).toMatchObject({
    code: 0,
  });
  const history = Array.from({ length: 100 }, (_, at) => ({ role: at % 2 === 0 ? 'user' : 'assistant', content: `Message ${at}.` }));
  const body = { model: 'short', messages: [...history, ...messages], options, stream: false };
  const [fitted] = (await ask(proxy.url, '/api/chat', body)).objects;
  expect(fitted.prompt_eval_count).toBeGreaterThan(150);
  expect(fitted.prompt_eval_count).toBeLessThanOrEqual(256 - options.num_predict);
  expect((await ask(proxy.url, '/api/chat', { ...body, truncate: false })).status).toBe(400);
  expect(await grid.corpgrid('models', 'rm', 'short')).toMatchObject({ code: 0 });
});

async function ask(url: string, route: string, body?: object) {
  const response = await fetch(url + route, body && { method: 'POST', body: JSON.stringify(body) });
  const objects = (await response.text())
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));
  return { status: response.status, type: response.headers.get('content-type'), objects };
}

/** The path and type of every value. */
function shapeOf(value: unknown, at = ''): string[] {
  if (Array.isArray(value)) return [`${at}: list`, ...value.flatMap((item) => shapeOf(item, `${at}[]`))];
  if (typeof value !== 'object' || value === null) return [`${at}: ${value === null ? 'null' : typeof value}`];
  return Object.entries(value).flatMap(([name, member]) => shapeOf(member, `${at}.${name}`));
}

describe('the responses have the shape of a real Ollama’s', () => {
  /** The fields that docs/reference/ollama-api.md lists as absent. */
  const ABSENT = /^\[\]\.(?:modelfile|template|tensors|license|model_info\.[\w.]+)[:[]/;
  /** Ollama leaves out `parameters` if a model has none. Its source has the others, but not yet its release 0.24. */
  const ADDED = /^\[\]\.(?:parameters|models\[\]\.(?:capabilities|details\.(?:context|embedding)_length))[:[]/;
  const chat = { model: 'smol', messages, options };
  const prompt = { model: 'smol', prompt: QUESTION, options };

  it.each([
    ['a streamed chat', '/api/chat', chat],
    ['a whole chat', '/api/chat', { ...chat, stream: false }],
    ['log-probabilities', '/api/chat', { ...chat, logprobs: true, top_logprobs: 2 }],
    ['a format', '/api/chat', { ...chat, format: CITY, stream: false }],
    ['a chat without messages', '/api/chat', { model: 'smol', options }],
    ['a streamed generation', '/api/generate', prompt],
    ['a raw generation', '/api/generate', { ...prompt, prompt: 'Once upon a time', raw: true, stream: false }],
    ['a generation without a prompt', '/api/generate', { model: 'smol', options }],
    ['embed', '/api/embed', { model: 'mini', input: ['a', 'b'] }],
    ['embed without input', '/api/embed', { model: 'mini' }],
    ['embeddings', '/api/embeddings', { model: 'mini', prompt: 'a' }],
    ['show', '/api/show', { model: 'smol' }],
    ['a missing model', '/api/chat', { ...chat, model: 'missing' }],
    ['an invalid field', '/api/chat', { ...chat, think: 'hard' }],
    ['tags', '/api/tags', undefined],
    ['ps', '/api/ps', undefined],
    ['version', '/api/version', undefined],
  ])('for %s', async (_, route, body) => {
    const [ours, theirs] = [await ask(proxy.url, route, body), await ask(real.url, route, body)];
    expect([ours.status, ours.type]).toEqual([theirs.status, theirs.type]);
    const [own, expected] = [new Set(shapeOf(ours.objects)), new Set(shapeOf(theirs.objects))];
    expect([...expected.difference(own)].filter((field) => !ABSENT.test(field))).toEqual([]);
    expect([...own.difference(expected)].filter((field) => !ADDED.test(field))).toEqual([]);
  });

  it('with the same text, token counts, details and vectors', async () => {
    const both = (route: string, body: object) =>
      Promise.all([proxy.url, real.url].map(async (url) => (await ask(url, route, body)).objects[0]));
    // Without a system message only the grid adds the default of the model's own template.
    const system = { role: 'system', content: 'You are a helpful assistant.' };
    const [ours, theirs] = await both('/api/chat', { ...chat, messages: [system, ...messages], stream: false });
    for (const field of ['model', 'message', 'done_reason', 'prompt_eval_count']) expect(ours[field], field).toEqual(theirs[field]);
    const [shown, expected] = await both('/api/show', { model: 'smol' });
    // Ollama names the path of its own copy as the parent.
    expect(shown.details).toEqual({ ...expected.details, parent_model: '' });
    for (const options of [{}, { num_ctx: 5 }]) {
      const [[a], [b]] = (await both('/api/embed', { model: 'mini', input: QUESTION, options })).map(({ embeddings }) => embeddings);
      expect(a.reduce((sum, value, at) => sum + value * b[at], 0)).toBeGreaterThan(0.99);
    }
    for (const { error } of await both('/api/embed', { model: 'mini', input: 'a '.repeat(2_000), truncate: false }))
      expect(error).toContain('the input length exceeds the context length');
  });
});
