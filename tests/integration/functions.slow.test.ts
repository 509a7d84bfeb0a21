import { readdirSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { type Client, connect, type Workers, type WorkersOptions } from '#sdk/index.ts';
import { openWorkers } from '#sdk/workers/open-workers.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { processesWith } from '#tests/support/command-driver.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** `grid.workers` with the machine's own Node. builds/functions.slow.test.ts has the environments. */

const NAME = `functions-${process.pid}.mjs`;
const FILES = {
  [NAME]: `
    import { square } from './lib/square.cjs';
    const started = Math.random();
    export default square;
    export const echo = (value) => value;
    export const process_ = () => started;
    export const data = (_, { workerData }) => workerData;
    export const slow = (n) => new Promise((resolve) => setTimeout(resolve, 5, n));
    export const print = (text) => { console.log(text); console.error('warning'); };
    export const text = (size) => 'x'.repeat(size);
    export const buffers = (mib) => Array.from({ length: mib }, () => Buffer.alloc(2 ** 20, 1)).length;
    export const heap = (mib) => Array.from({ length: mib }, () => new Array(2 ** 17).fill(0.5)).length;
    export const unclonable = () => () => 1;
    export function fail() { throw Object.assign(new RangeError('too far', { cause: new Error('root') }), { code: 'E_FAR' }); }
    export function risky(n) {
      if (n === 300) process.exit(7);
      for (const kept = []; n === 400; ) kept.push(Buffer.alloc(50e6, 1));
      while (n === 500);
      return n;
    }`,
  'lib/square.cjs': 'exports.square = (n) => n * n;',
  'broken.mjs': 'throw new Error("no model");',
};

let grid: Grid;
let client: Client;
let cwd: string;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { slots: 2 });
  client = await connect({ url: grid.url, key: grid.adminKey });
  cwd = path.join(grid.folder, 'project');
  writeTree(cwd, FILES);
});
afterAll(() => endWithoutLeak(grid));

const optionsOf = (more: Partial<WorkersOptions> = {}): WorkersOptions => ({ module: NAME, cwd, environment: false, output() {}, ...more });
const MODES = [true, false];
const numbers = (length: number): number[] => Array.from({ length }, (_, n) => n);
const sandboxes = (): string[] => readdirSync(path.join(grid.folder, 'desk', 'work')).filter((name) => name.startsWith('sandbox-'));

async function start(more?: Partial<WorkersOptions>): Promise<Workers> {
  const workers = await client.workers(optionsOf(more));
  onTestFinished(() => workers.close({ force: true }));
  return workers;
}

it.each([
  ['buffers', 3000],
  ['heap', 1700],
])('repeats a call whose %s exceed the default memory', async (name, mib) => {
  const workers = await start();
  expect([await workers.run(1, { name }), await workers.run(mib, { name })]).toEqual([1, mib]);
  expect((await grid.client.job(workers.jobId)).notes).toEqual([expect.stringContaining('started again with up to 4 GiB')]);
});

it('does not repeat a call with more memory if the job sets its own heap size', async () => {
  const workers = await start({ env: { NODE_OPTIONS: '--max-old-space-size=64' } });
  await expect(workers.run(200, { name: 'heap' })).rejects.toThrow('the program ended with');
  expect((await grid.client.job(workers.jobId)).notes ?? []).toEqual([]);
});

it('maps in order and in batches, reuses its process, and seals its job at the end', async () => {
  const workers = await start();
  expect(await workers.run(0, { name: 'process_' })).toBe(await workers.run(0, { name: 'process_' }));
  expect(await Array.fromAsync(workers.map(numbers(20_000)))).toEqual(numbers(20_000).map((n) => n * n));
  const last = workers.run(3);
  await workers.close();
  expect(await last).toBe(9);
  await expect(workers.run(1)).rejects.toMatchObject({ code: 'CONFLICT', message: 'the workers are closed' });
  const job = await (await client.jobs.get(workers.jobId)).wait();
  expect(job.state).toBe('done');
  expect(job.shards).toBeLessThan(2_000);
  await waitUntil('the workers have ended', () => sandboxes().length === 0);
});

it('carries structured clones, errors and console output, and stays usable after each failure', async () => {
  const printed = { stdout: '', stderr: '' };
  const workers = await start({ workerData: new Set([1n]), output: (stream, text) => void (printed[stream] += text) });
  const value = { at: new Date(5), map: new Map([[1, /a/g]]), floats: new Float32Array([1.5]), large: 'x'.repeat(1e6) };
  expect(await workers.run(value, { name: 'echo' })).toEqual(value);
  expect(await workers.run(null, { name: 'data' })).toEqual(new Set([1n]));
  const error = await workers.run(0, { name: 'fail' }).catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(RangeError);
  expect(error).toMatchObject({
    message: 'too far',
    code: 'E_FAR',
    cause: { message: 'root' },
    stack: expect.stringContaining(`${NAME}:`),
  });
  await expect(workers.run(() => 1)).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'value' });
  await expect(workers.run(0, { name: 'unclonable' })).rejects.toThrow(/^result.* is a function/);
  await expect(workers.run(0, { name: 'missing' })).rejects.toThrow(/exports no function "missing"; it has: buffers, data, default/);
  await workers.run('héllo\u001B]0;title\u0007', { name: 'print' });
  expect(printed).toEqual({ stdout: 'héllo]0;title\n', stderr: expect.stringMatching(/warning\n$/) });
});

it('delivers a durable result as it is stored, with a receipt', async () => {
  const workers = await start();
  await workers.run(1);
  const waiting = grid.client.nextResults(workers.jobId, { cursor: (await grid.client.nextResults(workers.jobId, {})).cursor });
  await grid.client.job(workers.jobId);
  expect(await workers.run(2)).toBe(4);
  const { results } = await waiting;
  expect(results).toEqual((await grid.client.nextResults(workers.jobId, {})).results.slice(1));
  expect(results).toMatchObject([{ deviceName: 'desk', seconds: expect.any(Number) }]);
  await workers.close();
  await (await client.jobs.get(workers.jobId)).wait();
  expect(await grid.client.get(`/api/jobs/${workers.jobId}/shards/1/receipt`)).toHaveProperty('leaf');
});

it('without `durable`, calls share a lease, and large values, errors and console output still arrive', async () => {
  let printed = '';
  const workers = await start({ durable: false, output: (stream, text) => void (printed += stream === 'stdout' ? text : '') });
  for (const n of numbers(200)) expect(await workers.run(n)).toBe(n * n);
  expect((await grid.client.job(workers.jobId)).shards).toBeLessThan(20);
  for (const size of [1e5, 1e6]) expect(await workers.run('x'.repeat(size), { name: 'echo' })).toHaveLength(size);
  expect(await workers.run(2e6, { name: 'text' })).toHaveLength(2e6);
  await expect(workers.run(0, { name: 'fail' })).rejects.toBeInstanceOf(RangeError);
  expect(await Array.fromAsync(workers.map(numbers(20_000)))).toEqual(numbers(20_000).map((n) => n * n));
  await workers.run('first', { name: 'print' });
  await waitUntil('the output is shown', () => printed === 'first\n');
  await workers.run('last', { name: 'print' });
  await workers.close();
  expect(printed).toBe('first\nlast\n');
  expect(await (await client.jobs.get(workers.jobId)).wait()).toMatchObject({ state: 'done' });
});

it.for(MODES)('a call that crashes or exceeds a limit fails alone, with the reason (durable: %s)', async (durable) => {
  const workers = await start({ durable, limits: { memoryMiB: 300, timeoutSeconds: 8 } });
  const results = await Promise.allSettled(numbers(600).map((n) => workers.run(n, { name: 'risky' })));
  const failed = results.flatMap((result, n) => (result.status === 'fulfilled' && result.value === n ? [] : [[n, result]]));
  const rejected = (text: RegExp) => ({ reason: { code: 'WORKER_FAILED', message: expect.stringMatching(text) } });
  expect(failed).toMatchObject([
    [300, rejected(/exit code 7/)],
    [400, rejected(/memory limit of 300 MiB/)],
    [500, rejected(/time limit/)],
  ]);
});

it.for(MODES)('a module that cannot be loaded fails all calls with its error (durable: %s)', async (durable) => {
  const workers = await start({ durable, module: 'broken.mjs' });
  await expect(Array.fromAsync(workers.map(numbers(5_000)))).rejects.toThrow(/^worker failed to start: Error: no model/);
  await expect(workers.run(1)).rejects.toMatchObject({ code: 'WORKER_FAILED' });
});

it.for(MODES)('calls are rejected by their signal, and when the job is cancelled (durable: %s)', async (durable) => {
  const workers = await start({ durable });
  const stop = new AbortController();
  const [aborted, endless] = [workers.run(1, { signal: stop.signal }), workers.run(500, { name: 'risky' })];
  stop.abort(new Error('enough'));
  await expect(aborted).rejects.toThrow('enough');
  const cancelled = expect(endless).rejects.toMatchObject({ code: 'CONFLICT', message: expect.stringContaining('was cancelled') });
  await grid.client.control(workers.jobId, 'cancel');
  await cancelled;
});

it('continues in another job when one has all its shards', async () => {
  const workers = await openWorkers(grid.client, optionsOf(), 10);
  const first = workers.jobId;
  expect(await Array.fromAsync(workers.map(numbers(30)))).toEqual(numbers(30).map((n) => n * n));
  await workers.close();
  expect(await (await client.jobs.get(first)).wait()).toMatchObject({ state: 'done', shards: 10 });
  expect(workers.jobId).not.toBe(first);
});

it('continues in another job when one has all its leases', async () => {
  const workers = await openWorkers(grid.client, optionsOf({ durable: false }), 1);
  const first = workers.jobId;
  expect([await workers.run(2), await workers.run(3)]).toEqual([4, 9]);
  await workers.close();
  expect(workers.jobId).not.toBe(first);
});

it('an idle worker stays beside other work that fits, and gives way to work that needs its slot, and to a drain', async () => {
  await waitUntil('the earlier workers have ended', () => sandboxes().length === 0);
  const workers = await start();
  const identity = (): Promise<unknown> => workers.run(0, { name: 'process_' });
  const other = async (cores: number): Promise<unknown> =>
    (await client.run({ run: ['true'], workdir: false, resources: { cores } })).wait();
  const first = await identity();
  await other(1);
  expect(await identity()).toBe(first);
  await other(Math.max(2, (await client.devices.list())[0]?.cores ?? 0));
  expect(await identity()).not.toBe(first);
  await grid.corpgrid('drain', 'desk');
  await waitUntil('the worker has ended', () => processesWith(NAME).length === 0);
  await grid.corpgrid('undrain', 'desk');
  expect(await workers.run(4)).toBe(16);
});

it.for(MODES)('a map delivers each result once while a worker, an agent and the coordinator are killed (durable: %s)', async (durable) => {
  const second = await grid.startAgent('second');
  await untilPresent(grid, [second.device]);
  const workers = await start({ durable });
  const results = [];
  for await (const result of workers.map(numbers(2_000), { name: 'slow', readAhead: 300 })) {
    results.push(result);
    // The module's name contains the id of this process, so these are the workers of this test.
    if (result === 200) for (const pid of processesWith(NAME).slice(0, 1)) process.kill(pid, 'SIGKILL');
    if (result === 700) await second.kill();
    if (result === 1_200) await grid.coordinator.kill().then(() => grid.restartCoordinator());
  }
  expect(results).toEqual(numbers(2_000));
});
