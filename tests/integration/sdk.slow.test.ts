import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { type Client, connect, GridError, type JobDefinition, verifyReceipt } from '#sdk/index.ts';
import { verifyOutputs } from '#sdk/job-handle.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { readFiles } from '#tests/support/file-sets.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

let grid: Grid;
let client: Client;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { slots: 2 });
  client = await connect({ url: grid.url, key: grid.adminKey });
});
afterAll(() => endWithoutLeak(grid));

const shell = (script: string, more: JobDefinition = {}): JobDefinition => ({ run: ['sh', '-c', script], workdir: false, ...more });

describe.each(['http', 'socket.io'] as const)('over %s', (transport) => {
  const connected = (): Promise<Client> => connect({ url: grid.url, key: grid.adminKey, transport });

  it('a job runs on files, and has progress, logs, results and valid receipts', async () => {
    const { folder } = await userFolder(grid, { 'in/a.txt': 'one\n', 'in/b.txt': 'two ✓\n' });
    const definition = shell('echo reading >&2; cat {file}', { name: transport, shards: { each: 'in/*.txt' } });
    const job = await (await connected()).run(definition, { cwd: folder });
    const [summaries, logs] = await Promise.all([
      Array.fromAsync(job.progress()),
      Array.fromAsync(job.logs({ follow: true, stream: 'stderr' })),
    ]);
    expect(summaries.at(-1)).toMatchObject({ id: job.id, state: 'done', shards: 2 });
    expect(logs.map(({ shard, bytes }) => `${shard} ${Buffer.from(bytes).toString()}`).sort()).toEqual(['0 reading\n', '1 reading\n']);
    expect(await Array.fromAsync(job.logs({ shard: 1, stream: 'stderr' }))).toMatchObject([{ shard: 1, stream: 'stderr' }]);
    const results = await job.results();
    expect(results).toMatchObject([{ ok: true, error: null, exitCode: 0, input: { file: 'in/a.txt' } }, { shard: 1 }]);
    expect(await Promise.all(results.map((result) => result.text()))).toEqual(['one\n', 'two ✓\n']);
    expect(await job.verify({ gridKey: grid.gridKey })).toMatchObject({ ok: true, problems: [] });
    expect((await client.jobs.list({ limit: 1 })).map(({ id }) => id)).toEqual([job.id]);
    expect((await client.jobs.get(transport)).id).toBe(job.id);
  });

  it('a repeated submission returns the job, and another job with its id is refused', async () => {
    const [other, id] = [await connected(), randomUUID()];
    await other.run(shell('true'), { id });
    expect((await other.run(shell('true'), { id })).id).toBe(id);
    await expect(other.run(shell('false'), { id })).rejects.toMatchObject({ name: 'GridError', code: 'CONFLICT', path: 'id' });
  });
});

it('a failed job has the results of its good shards, and its declared outputs are downloaded', async () => {
  const { folder } = await userFolder(grid);
  const job = await client.run(shell('test {index} = 0 || exit 3; echo ok > out.txt', { shards: { array: '0-1' }, outputs: 'out.txt' }));
  expect(await job.wait()).toMatchObject({ state: 'failed' });
  const [good, bad] = await job.results();
  expect(bad).toMatchObject({ ok: false, exitCode: 3, error: expect.stringContaining('3') });
  await expect(bad?.text()).rejects.toMatchObject({ code: 'CONFLICT' });
  expect(await good?.text()).toBe('');
  expect(await job.download(folder)).toEqual({ folder, outputs: 1, missing: 1 });
  expect(await readFiles(folder)).toEqual({ 'out.txt': 'ok\n' });
  expect(await job.verify()).toMatchObject({ ok: true, warnings: expect.arrayContaining(['only 1 of 2 shards have an output']) });
});

it('an abort or a break ends the waiting but not the job, and cancel ends the job', async () => {
  const job = await client.run(shell('echo started >&2; sleep 600'));
  for await (const chunk of job.logs({ follow: true })) if (chunk.stream === 'stderr') break;
  const stop = new AbortController();
  const waits = [job.wait(stop), job.results(stop), Array.fromAsync(job.progress(stop))].map((wait) =>
    wait.catch((error: unknown) => error),
  );
  stop.abort('enough');
  expect(await Promise.all(waits)).toEqual(['enough', 'enough', 'enough']);
  expect(await job.status()).toMatchObject({ state: 'running' });
  await job.cancel();
  expect(await job.results()).toMatchObject([{ ok: false, error: expect.any(String) }]);
  await expect(job.verify()).rejects.toMatchObject({ code: 'NOT_FOUND' });
});

it('a receipt does not prove another job, another output or another grid', async () => {
  const job = await client.run(shell('echo proven'));
  const receipts = await job.receipts();
  const reports = await grid.client.shardReports(job.id, 0);
  const uncovered = { ok: false, problems: ['shard 0: no receipt covers its output'] };
  expect(verifyOutputs(randomUUID(), reports, receipts, grid.gridKey)).toMatchObject(uncovered);
  expect(verifyOutputs(job.id, [{ shard: 0, output: { sha256: '0'.repeat(64), size: 7 } }], receipts, grid.gridKey)).toMatchObject(
    uncovered,
  );
  expect(verifyOutputs(job.id, [], receipts, grid.gridKey).ok).toBe(false);
  expect(await job.verify({ gridKey: 'a'.repeat(64) })).toMatchObject({ ok: false, problems: [expect.stringContaining('grid-key')] });
  expect([receipts[0], {}, null].map((receipt) => verifyReceipt(receipt, { gridKey: grid.gridKey }).ok)).toEqual([true, false, false]);
  expect(() => verifyReceipt(receipts[0], { gridKey: 'short' })).toThrow(GridError);
});

it('a job file is submitted with all its jobs', async () => {
  const { folder } = await userFolder(grid, {
    'jobs.yaml':
      'version: 1\njobs:\n  second: { run: [cat], workdir: false, shards: { outputsOf: first } }\n  first: { run: [echo, hi], workdir: false }\n',
  });
  const jobs = await client.runFile(path.join(folder, 'jobs.yaml'));
  expect((await Promise.all(jobs.map((job) => job.wait()))).map(({ name, state }) => `${name} ${state}`)).toEqual([
    'first done',
    'second done',
  ]);
});

it('models are listed, loaded and unloaded', async () => {
  const file = path.join(grid.folder, 'tiny.gguf');
  writeTinyLlama(file);
  expect(await grid.corpgrid('models', 'pull', '--no-trial', file)).toMatchObject({ code: 0 });
  const states = async () => (await client.models.list()).flatMap(({ replicas }) => replicas.map(({ state }) => state));
  expect(await client.models.load('tiny')).toMatchObject({ name: 'tiny' });
  await expect.poll(states).toEqual(['ready']);
  await client.models.unload('tiny');
  await expect.poll(states).not.toContain('ready');
});

it('connects with the credentials of `corpgrid login`, and sends the stored key to no other URL', async () => {
  const file = path.join((await userFolder(grid)).folder, 'credentials.json');
  const { key } = (await grid.client.post('/api/keys', { name: 'logged in' })) as { key: string };
  expect(await runCorpgrid(['login', grid.url, '--key', key], { CORPGRID_CREDENTIALS: file })).toMatchObject({ code: 0 });
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('CORPGRID_CREDENTIALS', file);
  vi.stubEnv('CORPGRID_URL', undefined);
  vi.stubEnv('CORPGRID_KEY', undefined);
  expect((await connect()).identity).toMatchObject({ name: 'logged in', role: 'submitter' });
  expect((await connect({ key: grid.adminKey })).identity.role).toBe('admin');
  const otherName = grid.url.replace('127.0.0.1', 'localhost');
  await expect(connect({ url: otherName })).rejects.toMatchObject({ code: 'UNAUTHENTICATED', path: 'key' });
});

it.each<[string, () => Promise<unknown>, object]>([
  ['a wrong key', () => connect({ url: grid.url, key: 'cg_wrong' }), { code: 'UNAUTHENTICATED' }],
  ['a bad URL', () => connect({ url: 'grid', key: 'cg_x' }), { code: 'BAD_URL', path: 'url' }],
  ['a URL in place of the options', () => connect(grid.url as never), { code: 'BAD_CONFIGURATION' }],
  ['an unknown transport', () => connect({ url: grid.url, key: 'cg_x', transport: 'ws' as never }), { path: 'transport' }],
  [
    'a misspelt field',
    () => client.run({ ...shell('true'), shard: 2 } as never),
    { code: 'BAD_SPEC', message: expect.stringContaining('shard') },
  ],
  ['a bad field', () => client.run(shell('true', { shards: { count: 0 } })), { code: 'BAD_SPEC', path: 'shards.count' }],
  ['a path in place of a job', () => client.run(path.join(ROOT, 'job.yaml') as never), { fix: expect.stringContaining('runFile') }],
  ['a missing folder', () => client.run(shell('true'), { cwd: path.join(grid.folder, 'none') }), { code: 'NOT_FOUND', path: 'cwd' }],
  ['a bad id', () => client.run(shell('true'), { id: 'one' }), { code: 'BAD_REQUEST', path: 'id' }],
  ['an unknown job', () => client.jobs.get(randomUUID()), { code: 'NOT_FOUND' }],
])('%s is refused', async (_, call, expected) => {
  await expect(call()).rejects.toMatchObject({ name: 'GridError', ...expected });
});
