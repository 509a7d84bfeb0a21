import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { MIB } from '#contract/primitives.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { createLog } from '#runtime/observe/log.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { folderWith, sha256Of } from '#tests/support/packed-jobs.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const HASH = 'sha256sum < {file} > {stem}.sum';
const RUN = ['run', '--no-workdir', '--each', 'in/*', '--output', '*.sum', '--json'];
const COMMAND = ['--', 'sh', '-c', HASH];

let dataFolder: string;
let database: Awaited<ReturnType<typeof openDatabase>>;
let grid: Grid;
let seed = 0;

beforeAll(async () => {
  dataFolder = mkdtempSync(path.join(tmpdir(), 'corpgrid-'));
  database = await openDatabase({ dataFolder, log: createLog('test', 'error') });
  grid = await startGrid({ environment: { DATABASE_URL: database.url } });
  await grid.startAgent('desk', { slots: 2 });
}, 180_000);
afterAll(async () => {
  await grid.end();
  await database.close();
  rmSync(dataFolder, { recursive: true });
}, 120_000);

/** A relay to a coordinator that holds back each request with these bytes until `release`. */
async function relayHolding(marker: Buffer, url: string) {
  const held = Promise.withResolvers<void>();
  const released = Promise.withResolvers<void>();
  const server = createServer((near) => {
    const far = connect(Number(new URL(url).port), '127.0.0.1');
    let seen = Buffer.alloc(0);
    far.on('error', () => near.destroy()).pipe(near);
    near.on('error', () => {}).on('close', () => far.destroy());
    near.on('data', (chunk: Buffer) => {
      seen = Buffer.concat([seen.subarray(-marker.length), chunk]);
      if (!seen.includes(marker)) return void far.write(chunk);
      near.pause();
      held.resolve();
      void released.promise.then(() => far.write(chunk, () => near.resume()));
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, held: held.promise, release: released.resolve };
}

/** Starts a command on three new files, and returns when the upload of the last one, or else the request with `text`, is held back. */
async function start(args: readonly string[], { text = '', url = grid.url, key = grid.adminKey } = {}) {
  const name = `job${(seed += 1)}`;
  const last = seededBytes(9 * MIB, name);
  const files = [seededBytes(MIB, `${name}a`), seededBytes(1_000, `${name}b`), last];
  const step = { workdir: false, run: HASH, shards: { each: ['in/*'] }, outputs: ['*.sum'] };
  const copy = { workdir: false, from: [name], run: 'cat *.sum > all', outputs: ['all'] };
  const folder = await folderWith({
    ...Object.fromEntries(files.map((bytes, n) => [`in/${n}.bin`, bytes])),
    'job.json': JSON.stringify({ version: 1, name, ...step }),
    'steps.json': JSON.stringify({ version: 1, jobs: { [name]: step, copy } }),
  });
  const relay = await relayHolding(text === '' ? last.subarray(100, 132) : Buffer.from(text), url);
  const env = { CORPGRID_URL: relay.url, CORPGRID_KEY: key, CORPGRID_CREDENTIALS: 'none' };
  const child = spawn(process.execPath, [CORPGRID, ...args], {
    cwd: folder,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const output = { stdout: '', stderr: '' };
  for (const stream of ['stdout', 'stderr'] as const)
    child[stream].on('data', (chunk: Buffer) => void (output[stream] += chunk.toString()));
  const ended = once(child, 'close').then(([code]) => ({ code: code as number | null, ...output }));
  expect(await Promise.race([relay.held, ended]), 'the command still runs').toBeUndefined();
  const results = path.join(folder, 'results');
  const sums = files.map((bytes) => `${sha256Of(bytes)}  -\n`);
  return {
    ...relay,
    folder,
    results,
    child,
    ended,
    output,
    sums,
    corpgrid: (...more: string[]) => runCorpgrid(more, { ...env, CORPGRID_URL: url, DATABASE_URL: database.url }, folder),
    expectResults: () => expect(sums.map((_, n) => readFileSync(path.join(results, `${n}.sum`), 'utf8'))).toEqual(sums),
  };
}

async function latestJob(): Promise<JobSummary> {
  return (await grid.client.jobs()).find(({ from }) => from === undefined) ?? expect.unreachable('there is no job');
}

const untilTwoAreDone = () => waitUntil('two shards are done', async () => (await latestJob()).counts.provisional === 2, undefined, 100);

describe('a job that starts during its upload', { timeout: 180_000 }, () => {
  it.each([
    [...RUN, ...COMMAND],
    ['submit', 'job.json', '--out', 'results'],
  ])('has its first outputs downloaded by %s before its last input arrives', async (...args) => {
    const run = await start(args);
    const staged = () => readdirSync(run.results, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
    await waitUntil('two outputs are staged', () => existsSync(run.results) && staged().length === 2);
    expect(await grid.client.why((await latestJob()).id)).toMatchObject({ hold: 'upload' });
    run.release();
    expect(await run.ended).toMatchObject({ code: 0, stderr: expect.stringContaining('3 files, 10 MiB, uploaded') });
    run.expectResults();
  });

  it('can be the first step of a pipeline', async () => {
    const run = await start(['submit', 'steps.json', '--out', 'results']);
    await untilTwoAreDone();
    run.release();
    expect(await run.ended).toMatchObject({ code: 0 });
    expect(readFileSync(path.join(run.results, 'all'), 'utf8')).toBe(run.sums.join(''));
  });

  it('lets --no-wait return only when the grid has everything', async () => {
    const run = await start([...RUN, '--no-wait', ...COMMAND]);
    await untilTwoAreDone();
    expect([run.child.exitCode, run.output.stdout]).toEqual([null, '']);
    run.release();
    expect(JSON.parse((await run.ended).stdout)).toMatchObject({ upload: { objects: 3, finishedAt: expect.any(Number) } });
  });

  it('says so when its client was killed, and the repeated command sends only the rest', async () => {
    const run = await start([...RUN, ...COMMAND]);
    await untilTwoAreDone();
    const { id } = await latestJob();
    run.child.kill('SIGKILL');
    for (const args of [
      ['objects', 'verify'],
      ['db', 'export', '--data', path.join(grid.folder, 'data'), path.join(grid.folder, 'export')],
    ])
      expect(await run.corpgrid(...args)).toMatchObject({ code: 0 });
    expect(await run.corpgrid(...RUN, ...COMMAND)).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('9 MiB uploaded, the rest already'),
    });
    run.expectResults();
    await waitUntil('the upload counts as stopped', async () => (await grid.client.job(id)).upload?.stopped === true, undefined, 200);
    expect((await run.corpgrid('jobs', id)).stdout).toContain('its upload has stopped at 1 MiB of 10 MiB');
  });

  it.each([
    ['cancelled', [...RUN, ...COMMAND]],
    ['failed', [...RUN, '--no-wait', ...COMMAND]],
    ['failed', ['submit', 'job.json']],
  ])('is %s after Ctrl-C in %j', async (state, args) => {
    const run = await start(args);
    await untilTwoAreDone();
    run.child.kill('SIGINT');
    expect(await run.ended).toMatchObject({ code: 130, stderr: expect.stringContaining('uploads only the rest') });
    await waitUntil(`the job is ${state}`, async () => (await latestJob()).state === state, 60_000);
  });

  it('ends its command when someone cancels it', async () => {
    const run = await start([...RUN, ...COMMAND]);
    await grid.client.control((await latestJob()).id, 'cancel');
    expect(await run.ended).toMatchObject({ code: 1, stdout: expect.stringContaining('"cancelled"') });
  });

  it('fails if a file changes before it is sent', async () => {
    const run = await start([...RUN, ...COMMAND], { text: '"continues"' });
    writeFileSync(path.join(run.folder, 'in/2.bin'), seededBytes(9 * MIB, 'other'));
    run.release();
    const { code, stderr } = await run.ended;
    expect([code === 0, stderr]).toEqual([false, expect.stringContaining('in/2.bin changed')]);
    expect((await latestJob()).failure?.message).toContain('in/2.bin changed');
    expect(existsSync(path.join(run.results, '0.sum'))).toBe(false);
  });

  it('names the upload if that took most of its time', async () => {
    const submission = { id: crypto.randomUUID(), spec: JobSpec.parse({ version: 1, name: 'slow', run: ['true'], shards: { count: 3 } }) };
    await grid.client.submit({ ...submission, upload: { seconds: 3_600 } });
    const { stdout, stderr } = await grid.corpgrid('results', submission.id, '--wait', '--json', '--out', await folderWith({}));
    expect(stderr).toMatch(/^ {2}took 1h( \d+m)?; its shards add up to [\d.]+m?s; the upload took 1h$/m);
    expect(JSON.parse(stdout)).toMatchObject({ timing: { shards: 3, mostly: { cause: 'upload', seconds: 3_600 } } });
  });

  it('can be retried after it failed early', async () => {
    const run = await start([...RUN, '--fail-fast', '--', 'false']);
    await waitUntil('the failure is shown', () => run.output.stderr.includes('its upload continues for a retry'));
    run.release();
    expect(await run.ended).toMatchObject({ code: 1 });
    expect(await grid.client.retry((await latestJob()).id)).toMatchObject({ shards: 3 });
  });

  it('continues after its coordinator was killed', async () => {
    const run = await start([...RUN, ...COMMAND]);
    await untilTwoAreDone();
    await grid.coordinator.kill();
    run.release();
    await grid.restartCoordinator();
    expect(await run.ended).toMatchObject({ code: 0 });
    run.expectResults();
  });

  it('continues while one of two coordinators leaves and returns', async () => {
    const second = await grid.joinCoordinator();
    const run = await start([...RUN, ...COMMAND], { url: second.url });
    await untilTwoAreDone();
    await grid.coordinator.stop();
    await grid.restartCoordinator();
    run.release();
    expect(await run.ended).toMatchObject({ code: 0 });
    run.expectResults();
    await second.stop();
  });
});
