import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { JobSpec } from '#contract/jobs/job-spec.ts';
import { diskWarnings } from '#sdk/client/server-room.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';

import { type ServedModel, servedModel } from './served-model.ts';

/** A server that reveals little and crashes, in real sandboxes. The tests continue one another. */

const HERE = import.meta.dirname;
const POLL = { timeout: 60_000, interval: 200 };
const COMMAND = ['--input', 'faulty-server.py', '--', 'python3', 'faulty-server.py', 'base', 'adapter'];

let grid: Grid;
let first: AgentProcess;
let model: ServedModel;
beforeAll(async () => {
  grid = await startGrid();
  first = await grid.startAgent('first', { slots: 2 });
  model = servedModel(grid, 'm');
  await model.serve(HERE, ...COMMAND);
});
afterAll(() => grid.end());

const load = (name: string) => grid.corpgrid('models', 'load', name, '--wait');

it('refuses a server that lists several models, and lets the admin choose', async () => {
  expect((await load('m')).stderr).toContain('lists several models: give --model one of base, adapter');
  await model.serve(HERE, '--model', 'other', ...COMMAND);
  expect((await load('m')).stderr).toContain('give --model one of base, adapter');
  await model.serve(HERE, '--model', 'adapter', ...COMMAND);
  expect((await load('m')).stdout).not.toContain('warning');
  expect(await model.ask('hi')).toBe('adapter 1');
});

it('does not count a server among the shards of its device', async () => {
  expect([(await model.report())?.state, (await grid.client.device(first.device)).running]).toEqual(['ready', 0]);
});

it('lists no context or kind that nobody has reported or set', async () => {
  const listed = () => grid.client.get('/v1/models/m');
  expect(await listed()).toMatchObject({ context_length: null, kind: null });
  for (const lists of [
    await grid.client.post('/api/show', { model: 'm' }),
    await grid.client.get('/api/tags'),
    await grid.corpgrid('models'),
  ])
    expect(JSON.stringify(lists)).not.toContain('32768');
  expect(await grid.corpgrid('models', 'set', 'm', '--kind', 'rerank', '--context', '512')).toMatchObject({ code: 0 });
  await expect.poll(listed, POLL).toMatchObject({ context_length: 512, kind: 'rerank' });
  await expect(model.ask('hi')).rejects.toThrow(/^400 .*its kind is rerank/);
  expect(await grid.corpgrid('models', 'set', 'm', '--kind', 'auto', '--context', 'auto')).toMatchObject({ code: 0 });
  await expect.poll(listed, POLL).toMatchObject({ context_length: null, kind: null });
});

it('does not take the logits of an unknown server for scores', async () => {
  const body = { model: 'm', query: 'q', documents: ['-9', '0.5', '-1.5'], raw_scores: true };
  const results = [0.5, -1.5, -9].map((logit) => ({ relevance_score: expect.closeTo(logit) }));
  expect(await grid.client.post('/v1/rerank', body)).toMatchObject({ results, converted_logits: true });
});

it('shortens a chat of Ollama for a server that cannot count tokens', async () => {
  const messages = Array.from({ length: 21 }, (_, at) => ({ role: at % 2 === 0 ? 'user' : 'assistant', content: 'hi' }));
  const chat = (more: object) => grid.client.post('/api/chat', { model: 'm', messages, stream: false, ...more });
  expect(await chat({})).toMatchObject({ message: { content: expect.stringMatching(/^adapter [35]$/) } });
  await expect(chat({ truncate: false })).rejects.toThrow();
});

it('refuses a request that crashes the server, and answers the colleagues', async () => {
  const job = await model.job();
  const fatal = expect(model.ask('fatal')).rejects.toThrow(/^400 .*stopped the model’s server more than once/);
  await expect.poll(model.job, POLL).not.toBe(job);
  expect(await Promise.all(['a', 'b'].map((prompt) => model.ask(prompt)))).toEqual(['adapter 1', 'adapter 1']);
  await fatal;
  expect(await model.ask('c')).toBe('adapter 1');
  await expect(model.ask('fatal')).rejects.toMatchObject({ status: 400 });
  expect(await model.exec('cat ~/crashes')).toBe('crash\ncrash\n');
  await grid.client.deleteModel('m');
});

it('shows the cause of a failed start, although a long traceback follows', async () => {
  await servedModel(grid, 'broken').serve(HERE, '--', 'sh', '-c', 'seq 3000; echo "ValueError: too little memory"; seq 3000; exit 1');
  expect((await load('broken')).stderr).toMatch(/ValueError: too little memory[^]*3000/);
});

it('avoids a machine that cannot start a server, and pauses when no other is left', async () => {
  const second = await grid.startAgent('second');
  const picky = servedModel(grid, 'picky');
  // The home folder of each machine counts its starts, and only the second one works.
  const script = 'echo >> ~/starts; test $(wc -l < ~/starts) -eq 2 && exec python3 faulty-server.py picky';
  await picky.serve(HERE, '--input', 'faulty-server.py', '--', 'sh', '-c', script);
  const loadOn = (device: string) => grid.corpgrid('models', 'load', 'picky', '--device', device, '--wait');
  expect(await loadOn(second.device)).toMatchObject({ code: 1 });
  expect(await loadOn(first.device)).toMatchObject({ code: 1 });
  expect(await loadOn(first.device)).toMatchObject({ code: 0 });
  await grid.client.modelAction('picky', 'unload');
  await picky.untilNoJob();
  // From now on, only the second machine's next start works.
  expect(await loadOn(first.device)).toMatchObject({ code: 1 });
  expect(await picky.ask('hi')).toBe('picky 1');
  await grid.client.modelAction('picky', 'unload');
  await picky.untilNoJob();
  const before = (await picky.jobs()).length;
  expect(await load('picky')).toMatchObject({ code: 1 });
  await expect(picky.ask('hi')).rejects.toThrow(/its server has failed.*try again in/);
  expect(await picky.jobs()).toHaveLength(before + 2);
  await second.stop();
});

it.each([
  ['/v1/chat/completions', { messages: [{ role: 'user', content: 'hi' }] }],
  ['/v1/messages', { messages: [{ role: 'user', content: 'hi' }], max_tokens: 1, stream: true }],
  ['/v1/embeddings', { input: 'hi' }],
])('tells a client of %s when the pause of a failed server ends', async (route, fields) => {
  const headers = { authorization: `Bearer ${grid.adminKey}`, 'content-type': 'application/json' };
  const response = await fetch(grid.url + route, { method: 'POST', headers, body: JSON.stringify({ model: 'picky', ...fields }) });
  expect(await response.text()).toContain(`try again in ${response.headers.get('retry-after')} s`);
});

it('warns of files that exceed the disk limit of every machine', async () => {
  expect(await grid.corpgrid('agent', 'set', '--disk', '2M', '--state', path.join(grid.folder, 'first'))).toMatchObject({ code: 0 });
  await expect.poll(async () => JSON.stringify(await grid.client.devices()), POLL).toContain('"diskMiB":2');
  await writeFile(path.join(grid.folder, 'weights'), Buffer.alloc(3e6));
  const args = ['models', 'serve', 'large', '--port', '8000', '--no-workdir', '--input', 'weights', '--', 'true'];
  const { stderr } = await runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey }, grid.folder);
  expect(stderr).toMatch(/warning: the server’s files need .*Raise --disk/);
});

it('warns of files that exceed the free space of every machine', async () => {
  const { limits: _limits, ...device } = await grid.client.device(first.device);
  const warningsFor = (size: number) =>
    diskWarnings(JobSpec.parse({ version: 1, name: 'm', run: ['serve'], stdin: { sha256: 'a'.repeat(64), size }, shards: { count: 1 } }), [
      device,
    ]);
  const { diskRoomBytes: room = 0 } = device;
  expect([warningsFor(room), warningsFor(room + 1)]).toEqual([[], [expect.stringContaining('Free some space')]]);
});
