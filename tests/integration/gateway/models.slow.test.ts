import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import path from 'node:path';

import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import type { ModelReport, PullReport } from '#contract/inference/models.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { serveFile, type FileServer } from '#tests/support/file-server.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { newKey, upload } from './visitors.ts';

describe('models that are pulled', () => {
  let grid: Grid;
  let hub: FileServer;
  let file = '';
  let devices: string[] = [];

  beforeAll(async () => {
    grid = await startGrid();
    file = path.join(grid.folder, 'origin.gguf');
    writeTinyLlama(file, { contextLength: 1_024 });
    hub = await serveFile(readFileSync(file));
    // The agents have no model files, so whatever they serve came from the grid.
    const agents = [await grid.startAgent('one', { slots: 0, sequences: 2 }), await grid.startAgent('two', { slots: 0, sequences: 2 })];
    devices = agents.map((a) => a.device);
    await untilPresent(grid, devices);
  });
  afterAll(async () => {
    await hub.close();
    await endWithoutLeak(grid);
  });

  const models = async (): Promise<ModelReport[]> => (await grid.client.get('/api/models')) as ModelReport[];
  const readyOn = async (name: string): Promise<string[]> =>
    ((await models()).find((m) => m.name === name)?.replicas ?? []).filter((r) => r.state === 'ready').map((r) => r.device);

  it('reach no device that --trusted-only or --pools excludes, also for their trial', async () => {
    const pull = (...args: string[]) => grid.corpgrid('models', 'pull', ...args, '--json');
    const other = await serveFile(readFileSync(file));
    onTestFinished(() => other.close());
    const pooled = [`${other.url}/tiny.gguf`, '--name', 'pooled', '--pools', 'lab'];
    expect((await pull(...pooled)).stderr).toContain('there is no pool lab');
    await grid.corpgrid('pools', 'create', 'lab', '--tenants', 'default');
    expect(JSON.parse((await pull(...pooled)).stdout)).toMatchObject({ trial: null, replicas: [], settings: { pools: ['lab'] } });
    const { stdout } = await pull(file, '--name', 'private', '--trusted-only', 'on');
    expect(JSON.parse(stdout)).toMatchObject({ trial: null, replicas: [], settings: { trustedOnly: true } });
    for (const name of ['pooled', 'private']) await grid.client.deleteModel(name);
  });

  it('are downloaded once, are listed with their requirements, and are served by any device', async () => {
    const pulled = await grid.corpgrid('models', 'pull', '--no-trial', `${hub.url}/linked/tiny.gguf`, '--json');
    expect(pulled).toMatchObject({ code: 0 });
    const sha256 = createHash('sha256').update(readFileSync(file)).digest('hex');
    const report = JSON.parse(pulled.stdout) as ModelReport;
    expect(report).toMatchObject({ name: 'tiny', sha256, stored: true, fitsOn: ['one', 'two'], replicas: [] });
    expect(report.facts).toMatchObject({ architecture: 'llama', contextLength: 1_024, hasChatTemplate: true, purpose: 'text' });
    expect(report.needsBytes).toBeGreaterThan(report.facts?.weightBytes ?? Infinity);

    const { key } = await newKey(grid, 'writers');
    const openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: key, maxRetries: 0 });
    const request = { model: 'tiny', messages: [{ role: 'user' as const, content: 'Hello' }], max_tokens: 8 };
    const answer = await openai.chat.completions.create(request);
    expect(answer.usage?.completion_tokens).toBe(8);
    const listed = JSON.parse((await grid.corpgrid('models', 'list', '--json')).stdout) as ModelReport[];
    expect(listed.map(({ name }) => name)).toEqual(['tiny']);
    const [first] = await readyOn('tiny');
    expect(devices).toContain(first);

    const second = devices.find((d) => d !== first) ?? '';
    expect(await grid.corpgrid('models', 'load', 'tiny', '--device', second)).toMatchObject({ code: 0 });
    await waitUntil('both devices have the model', async () => (await readyOn('tiny')).length === 2);
    // One more byte, for the request that asks for the file's size.
    expect(hub.sent).toBeLessThanOrEqual(readFileSync(file).length + 1);

    expect(await grid.corpgrid('models', 'unload', 'tiny')).toMatchObject({ code: 0 });
    await waitUntil('no device has the model', async () => (await readyOn('tiny')).length === 0);
    expect((await openai.chat.completions.create(request)).usage?.completion_tokens).toBe(8);
  });

  it('may be local files, and keep their name for one file', async () => {
    expect(await grid.corpgrid('models', 'pull', file, '--name', 'mine')).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('mine'),
    });
    const other = path.join(grid.folder, 'other.gguf');
    writeTinyLlama(other, { contextLength: 2_048 });
    const refused = await grid.corpgrid('models', 'pull', other, '--name', 'mine');
    expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('is already used for another file') });
    await grid.client.configureModel('tiny', { fallback: 'mine' });
    expect(await grid.corpgrid('models', 'rm', 'mine')).toMatchObject({ code: 0 });
    expect((await grid.client.model('tiny')).settings).not.toHaveProperty('fallback');
    expect((await models()).map((m) => m.name)).not.toContain('mine');
    expect(await grid.corpgrid('models', 'rm', 'mine')).toMatchObject({ code: 2 });
    expect(await grid.corpgrid('models', 'pull', other, '--name', 'mine')).toMatchObject({ code: 0 });
    expect((await models()).find((m) => m.name === 'mine')?.facts).toMatchObject({ contextLength: 2_048 });
  });

  it('are loaded once however often that is requested, and are not served after removal', async () => {
    expect(await grid.corpgrid('models', 'pull', file, '--name', 'brief')).toMatchObject({ code: 0 });
    for (let n = 0; n < 3; n++) {
      expect(await grid.corpgrid('models', 'load', 'brief')).toMatchObject({ code: 0, stderr: '' });
      await waitUntil('it is ready', async () => (await readyOn('brief')).length > 0);
    }
    const { replicas = [] } = (await models()).find(({ name }) => name === 'brief') ?? {};
    expect(replicas).toHaveLength(1);
    const unknown = (devices[0] ?? '').replace(/.{4}$/, 'aaaa');
    expect(await grid.corpgrid('models', 'load', 'brief', '--device', unknown)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(`${unknown} is not connected`),
    });
    expect(await grid.corpgrid('models', 'unload', 'brief', '--device', unknown)).toMatchObject({ code: 2 });

    const openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
    const ask = (): Promise<unknown> =>
      openai.chat.completions.create({ model: 'brief', messages: [{ role: 'user', content: 'Hi' }], max_tokens: 1 });
    await ask();
    expect(await grid.client.remove('/api/models/brief')).toEqual({ name: 'brief', removed: true, offeredBy: [] });
    await expect(ask()).rejects.toMatchObject({ status: 404, code: 'model_not_found' });
    expect((await models()).map(({ name }) => name)).not.toContain('brief');
    const stateThere = async (): Promise<unknown> =>
      (await grid.client.device(replicas[0]?.device ?? '')).models.find(({ name }) => name === 'brief')?.state;
    await waitUntil('its device has unloaded it', async () => (await stateThere()) === 'unloaded');
  });

  it('may be named as on other servers, with a slash', async () => {
    const name = 'Tiny/Llama-1';
    expect(await grid.corpgrid('models', 'pull', file, '--name', name)).toMatchObject({ code: 0, stdout: expect.stringContaining(name) });
    const openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
    const request = { model: name, messages: [{ role: 'user' as const, content: 'Hello' }], max_tokens: 2 };
    expect((await openai.chat.completions.create(request)).model).toBe(name);
    for (const path of [name, encodeURIComponent(name)]) {
      const found = await fetch(`${grid.url}/v1/models/${path}`, { headers: { authorization: `Bearer ${grid.adminKey}` } });
      expect(await found.json()).toMatchObject({ id: name });
    }
    expect(await grid.corpgrid('models', 'unload', name)).toMatchObject({ code: 0 });
    expect(await grid.corpgrid('models', 'rm', name)).toMatchObject({ code: 0 });
  });

  it('may come in parts when they are large', async () => {
    const bytes = readFileSync(file);
    const parts = await Promise.all([bytes.subarray(0, 200_000), bytes.subarray(200_000)].map((part) => upload(grid.client, part)));
    const whole = { sha256: createHash('sha256').update(bytes).digest('hex'), size: bytes.length };
    const { id } = (await grid.client.post('/api/models/parts', { name: 'large', file: whole, parts })) as PullReport;
    const pull = async (): Promise<PullReport> => (await grid.client.get(`/api/models/pulls/${id}`)) as PullReport;
    await waitUntil('the pull is done', async () => (await pull()).state === 'done');
    expect((await models()).find((m) => m.name === 'large')).toMatchObject({ ...whole, stored: true });
  });

  it('are refused with a fix if they are not models', async () => {
    const broken = await serveFile(Buffer.from('<html>not found</html>'.repeat(100)));
    const pulled = await grid.corpgrid('models', 'pull', `${broken.url}/broken.gguf`);
    expect(pulled).toMatchObject({ code: 2, stderr: expect.stringContaining('does not begin with "GGUF"') });
    broken.status = 404;
    expect(await grid.corpgrid('models', 'pull', `${broken.url}/gone.gguf`)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('404'),
    });
    await broken.close();
    expect(await grid.corpgrid('models', 'pull', 'tiny')).toMatchObject({ code: 2, stderr: expect.stringContaining('there is no file') });
    expect(await grid.corpgrid('models', 'pull', 'hf:a')).toMatchObject({ code: 2, stderr: expect.stringContaining('hf:OWNER') });
    expect((await models()).map((m) => m.name)).not.toContain('broken');
  });
});
