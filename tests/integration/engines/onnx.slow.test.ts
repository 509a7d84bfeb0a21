import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { cp, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { inspectModelFile } from '#agent/inference/model-file.ts';
import { ONNX_FILES } from '#contract/gguf/gguf-onnx.ts';
import { packOnnx } from '#sdk/safetensors/onnx.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type HubDouble, startHubDouble } from '#tests/support/hub-double.ts';
import { hubFolder, hubModel } from '#tests/support/hub-models.ts';
import { MINILM, onnxGraph, onnxRepository } from '#tests/support/onnx-models.ts';

import { call, newKey } from '../gateway/visitors.ts';
import { modelOnTrial } from '../inference/model-on-trial.ts';

/** One trained encoder on both engines of a real grid. reference-encoders.slow.test.ts compares more models with Sentence Transformers. */

const LONG = Array.from({ length: 90 }, (_, day) => `On day ${day} the keeper counted ${(day * 7) % 13} ships.`).join(' ');
const SENTENCES = LONG.split('. ');
let hub: HubDouble;
let grid: Grid;
let key = '';
let folder = '';

const pull = (source: string, name: string, ...more: string[]) => grid.corpgrid('models', 'pull', source, '--name', name, ...more);
const ask = (route: string, model: string, fields: object) => call(grid.url, 'POST', route, { key, body: { model, ...fields } });

beforeAll(async () => {
  hub = await startHubDouble();
  const files = await onnxRepository(MINILM);
  hub.repositories.set('o/minilm', { files });
  hub.repositories.set('o/damaged', { files: { ...files, [ONNX_FILES.graph]: Buffer.from('no graph') } });
  grid = await startGrid({ environment: { HF_ENDPOINT: hub.url } });
  await untilPresent(grid, [(await grid.startAgent('one', { slots: 0, threads: 1, dedicated: true })).device]);
  ({ key } = await newKey(grid, 'search'));
  expect(await pull(await hubModel(MINILM), 'slow')).toMatchObject({ code: 0 });
  folder = path.join(grid.folder, 'minilm');
  await cp(await hubFolder(MINILM), folder, { recursive: true });
  await cp(await onnxGraph(MINILM), path.join(folder, ONNX_FILES.graph));
}, 600_000);
afterAll(async () => {
  await hub.close();
  await endWithoutLeak(grid);
});

it('previews and pulls the graph with only samples of the safetensors, and says so', async () => {
  expect((await pull('hf:o/minilm', 'fast', '--dry-run')).stdout).toMatch(
    /embeddings \(onnx\) +onnx\/model.onnx.*\nthe model runs on ONNX Runtime/,
  );
  expect(await pull('hf:o/minilm', 'fast')).toMatchObject({ code: 0, stderr: expect.stringContaining('runs on ONNX Runtime') });
  for (const { range } of hub.requests.filter((request) => request.path.endsWith('safetensors'))) {
    const [, first, last] = /(\d+)-(\d+)/.exec(range ?? '') ?? [];
    expect(Number(last) - Number(first)).toBeLessThan(2 ** 16);
  }
  expect((await pull('hf:o/minilm', 'fast', '--engine', 'llama.cpp')).stderr).toContain('already used for another file');
}, 600_000);

it('makes the same file from a folder', async () => {
  const { sha256 } = (await grid.client.models()).find(({ name }) => name === 'fast') ?? expect.unreachable();
  expect(await pull(folder, 'local', '--engine', 'onnx', '--sha256', sha256, '--context', '64')).toMatchObject({ code: 0 });
  expect((await ask('/v1/embeddings', 'local', { input: LONG, truncate: true })).body).toMatchObject({ usage: { prompt_tokens: 64 } });
}, 600_000);

it('normalizes the vectors of an export without modules', async () => {
  const bare = path.join(grid.folder, 'bare');
  await cp(folder, bare, { recursive: true, filter: (file) => !/modules\.json|1_Pooling|safetensors$/.test(file) });
  expect(await pull(bare, 'bare', '--engine', 'onnx')).toMatchObject({ code: 0 });
  const { data } = (await ask('/v1/embeddings', 'bare', { input: 'Oslo' })).body;
  expect(Math.hypot(...data[0].embedding)).toBeCloseTo(1);
}, 600_000);

it('keeps llama.cpp if the graph does not run', async () => {
  const said = expect.stringContaining('runs on llama.cpp, because ONNX Runtime cannot run the model');
  expect(await pull('hf:o/damaged', 'damaged')).toMatchObject({ code: 0, stderr: said });
}, 1_200_000);

it.each<[string, object, number]>([
  ['/v1/embeddings', { input: ['', 'a [SEP] b', 'half \ud83d of a pair', 'a\0b'], dimensions: 128 }, 200],
  ['/v1/embeddings', { input: [[101, 7592, 102], [7592]], tokenizer: 'model' }, 200],
  ['/v1/embeddings', { input: [[30_522]], tokenizer: 'model' }, 400],
  ['/v1/embeddings', { input: ['short', LONG] }, 400],
  ['/v1/embeddings', { input: LONG, truncate_prompt_tokens: 20, truncation_side: 'left' }, 200],
  ['/v1/embeddings', { input: '柏'.repeat(999_999), truncate: true }, 200],
  ['/v1/embeddings', { input: `${LONG.repeat(30)}${' '.repeat(16_380)}lighthouse`, truncate: 'START' }, 200],
  ['/api/embed', { input: LONG }, 200],
  ['/api/embeddings', { prompt: 'hello' }, 200],
  ['/v1/tokenize', { prompt: 'a [SEP] b', parse_special: false, add_special_tokens: false }, 200],
  ['/v1/detokenize', { tokens: [30_522] }, 400],
  ['/v1/rerank', { query: 'a', documents: ['b'] }, 400],
  ['/v1/completions', { prompt: 'a' }, 400],
])('answers request %# to %s as llama.cpp does', { timeout: 120_000 }, async (route, fields, status) => {
  const fast = await ask(route, 'fast', fields);
  const slow = await ask(route, 'slow', fields);
  expect([fast.status, slow.status], JSON.stringify(fast.body)).toEqual([status, status]);
  const expected = JSON.parse(JSON.stringify(slow.body).replaceAll('slow', 'fast'), (name, value) => {
    if (name.endsWith('_duration')) return expect.any(Number);
    return typeof value === 'number' ? expect.closeTo(value, 2) : value;
  });
  expect(fast.body).toEqual(expected);
});

it('detokenizes', async () => {
  expect(JSON.stringify((await ask('/v1/detokenize', 'fast', { tokens: [7592, 2088, 102] })).body)).toContain('"hello world [SEP]"');
});

it('gives a text the same vector alone and among others', async () => {
  const { body: all } = await ask('/v1/embeddings', 'fast', { input: SENTENCES });
  for (const at of [0, 50, 89])
    expect((await ask('/v1/embeddings', 'fast', { input: SENTENCES[at] })).body.data[0].embedding).toEqual(all.data[at].embedding);
});

it('gives up threads, stops a cancelled task, and has no telemetry', async () => {
  const file = path.join(grid.folder, 'packed.gguf');
  const packed = await packOnnx(folder);
  await writeFile(file, packed.read(0, packed.size));
  const { model } = await modelOnTrial(file, { file: await inspectModelFile(file), threads: 3, isDedicated: true });
  await model.load();
  expect(readFileSync(`/proc/${model.pid}/environ`, 'utf8')).toContain('ORT_DISABLE_TELEMETRY=1');
  const threads = (): number => readdirSync(`/proc/${model.pid}/task`).length;
  const before = threads();
  model.useThreads(1);
  const task = { kind: 'embedding', inputs: Array.from({ length: 2_000 }, () => LONG.slice(0, 500)) } as const;
  const end = await new Promise((ended) => {
    const handle = model.compute({ generation: randomUUID(), task }, { tokens() {}, values: () => handle.cancel(), ended });
  });
  expect([end, threads()]).toMatchObject([{ outcome: 'cancelled' }, before - 2]);
}, 120_000);
