import type { ServerResponse } from 'node:http';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import type { Append, ResultsQuery, ShardsWait } from '#contract/api/open-jobs.ts';
import { workerReason } from '#contract/jobs/failure-words.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import type { Job } from '#sdk/job.ts';
import { openJobHandle } from '#sdk/open-job-handle.ts';
import { CallPool } from '#sdk/workers/call-pool.ts';
import { encode } from '#sdk/workers/values.ts';
import { json, scriptedHttp } from '#tests/support/scripted-http.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const JOB = '/api/jobs/job';
const REPLY = encode({ outcomes: [[true, encode('value'), 1]], hasPrinted: false });
const STORED = { state: 'done', output: { sha256: sha256Hex(REPLY), size: REPLY.length }, stderrBase64: '' };
const DONE = { ...STORED, outputBase64: Buffer.from(REPLY).toString('base64') };
const FAILED_START = {
  state: 'failed',
  reason: workerReason('start', 'no such module'),
  failure: { cause: 'exit', message: 'no such module', worker: 'start' },
};

/** An open job on which the test decides how the shards end. */
async function scriptedJob() {
  const results: object[] = [];
  const polls = new Map<ServerResponse, number>();
  const download = Promise.withResolvers<ServerResponse>();
  let shards = 0;
  function answer(waiting?: ShardsWait): void {
    for (const [response, seen] of polls) {
      if (seen === results.length && waiting === undefined) continue;
      polls.delete(response);
      response.end(JSON.stringify({ results: results.slice(seen), cursor: String(results.length), shards, waiting }));
    }
  }
  const { url, calls } = await scriptedHttp({
    [`${JOB}/shards`](response, { body }) {
      shards += (body as Append).shards.length;
      response.end('{}');
    },
    [`${JOB}/results`](response, { body }) {
      const { cursor, waitMs } = body as ResultsQuery;
      if (waitMs === 0) return void response.end('{}');
      polls.set(response, Number(cursor));
      answer();
    },
    [`${JOB}/shards/0/output`]: download.resolve,
    [`${JOB}/cancel`]: json({}),
    [`${JOB}/close`]: json({}),
    [JOB]: json({ warnings: [{ code: 'environment', text: 'it does not run on win32-x64' }], counts: { leased: 0 } }),
  });
  return {
    client: createGridClient({ url, key: 'cg_key' }),
    download: download.promise,
    shards: () => shards,
    isCancelled: () => calls.some(({ path }) => path === `${JOB}/cancel`),
    pings: () => calls.filter(({ body }) => (body as ResultsQuery | undefined)?.waitMs === 0).length,
    /** Waits until the job has these shards, and ends them. */
    async end(from: number, to: number, result: object): Promise<void> {
      await waitUntil(`the job has ${to} shards`, () => shards >= to);
      for (let shard = from; shard < to; shard++) results.push({ shard, ...result });
      answer();
    },
    async explain(waiting: ShardsWait): Promise<void> {
      await waitUntil('the client polls', () => polls.size > 0);
      answer(waiting);
    },
  };
}

async function scene(mayWarn = false) {
  const job = await scriptedJob();
  const printed: string[] = [];
  const output = (_stream: string, text: string): void => void printed.push(text);
  const pool = new CallPool({
    client: job.client,
    firstJob: 'job',
    submitAgain: () => expect.unreachable(),
    output,
    durable: true,
    mayWarn,
  });
  onTestFinished(() => pool.close(true));
  const call = () => new Promise((resolve, reject) => pool.add({ name: 'default', argument: encode(0), resolve, reject }));
  return { job, pool, printed, call, calls: (count: number) => Promise.allSettled(Array.from({ length: count }, call)) };
}

const returned = (count: number): unknown[] => Array.from({ length: count }, () => ({ status: 'fulfilled', value: 'value' }));

it('a system that lacks a package is named once, before the first result', async () => {
  const { job, printed, calls } = await scene(true);
  const settled = calls(2);
  await job.end(0, 2, DONE);
  expect(await settled).toEqual(returned(2));
  expect(printed).toEqual(['corpgrid: warning: it does not run on win32-x64\n']);
});

describe('failed starts of workers', () => {
  it('fail no call while another machine answers, however many they are', async () => {
    const { job, calls } = await scene();
    const settled = calls(8);
    for (let shard = 0; shard < 16; shard++) await job.end(shard, shard + 1, shard % 2 === 0 ? FAILED_START : DONE);
    expect(await settled).toEqual(returned(8));
    expect([job.shards(), job.isCancelled()]).toEqual([16, false]);
  });

  it('fail all calls after three rounds without a reply, of which the later ones have few shards', async () => {
    const { job, pool, call, calls } = await scene();
    const settled = calls(8);
    await job.end(0, 8, FAILED_START);
    await job.end(8, 12, FAILED_START);
    await job.end(12, 16, FAILED_START);
    const reason = { code: 'WORKER_FAILED', message: FAILED_START.reason };
    expect(await settled).toMatchObject(Array.from({ length: 8 }, () => ({ reason })));
    await expect(call()).rejects.toMatchObject(reason);
    await pool.close(false);
    expect([job.shards(), job.isCancelled()]).toEqual([16, true]);
  });

  it('are counted anew after a reply', async () => {
    const { job, calls } = await scene();
    for (const first of [0, 3]) {
      const settled = calls(1);
      for (const [n, result] of [FAILED_START, FAILED_START, DONE].entries()) await job.end(first + n, first + n + 1, result);
      expect(await settled).toEqual(returned(1));
    }
  });
});

it.each([
  [{ cause: 'signal', signal: 'SIGSEGV', item: 0 }, 2, 'twice'],
  [{ cause: 'signal', signal: 'SIGKILL', item: 0 }, 4, '4 times'],
  [{ cause: 'exit' }, 4, '4 times'],
])('a call whose shard fails with %o runs %i times', async (fields, runs, count) => {
  const { job, calls } = await scene();
  const settled = calls(1);
  const failed = { state: 'failed', reason: 'other words', failure: { ...fields, worker: 'shard', message: 'it ended' } };
  for (let shard = 0; shard < runs; shard++) await job.end(shard, shard + 1, failed);
  expect(await settled).toMatchObject([{ reason: { code: 'WORKER_FAILED', message: `the call failed ${count}: it ended` } }]);
});

it('cancels no job that it has closed', async () => {
  const { job, pool } = await scene();
  await pool.close(false);
  await pool.close(true);
  expect(job.isCancelled()).toBe(false);
});

describe('the job is kept alive', () => {
  function fakeIntervals(): void {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
    onTestFinished(() => void vi.useRealTimers());
  }

  it('by idle workers and during a slow download, until they are closed', async () => {
    fakeIntervals();
    const { job, pool, call } = await scene();
    vi.advanceTimersByTime(60_000);
    await waitUntil('the idle pool has sent a request', () => job.pings() === 1);
    const result = call();
    await job.end(0, 1, STORED);
    const download = await job.download;
    vi.advanceTimersByTime(60_000);
    await waitUntil('the downloading pool has sent a request', () => job.pings() === 2);
    download.end(REPLY);
    expect(await result).toBe('value');
    await pool.close(false);
    expect(vi.getTimerCount()).toBe(0);
  });

  it('by a reader of `finished` that holds a result, until it leaves its loop', async () => {
    fakeIntervals();
    const job = await scriptedJob();
    const handle = openJobHandle(job.client, { id: 'job' } as Job, 30);
    await handle.append([{}]);
    await job.end(0, 1, DONE);
    for await (const _result of handle.finished()) {
      vi.advanceTimersByTime(29_000);
      await waitUntil('the reader has sent two requests', () => job.pings() === 2);
      break;
    }
    expect([job.pings(), vi.getTimerCount()]).toEqual([2, 0]);
  });
});

it('calls that wait for a build show each change of its progress once', async () => {
  const { job, printed, call } = await scene();
  const result = call();
  for (const progress of [null, 0.4, 0.4, 0.6])
    await job.explain({ status: 'waiting', reason: 'environment', text: 'building', build: { job: 'build', progress, line: null } });
  await job.end(0, 1, DONE);
  await result;
  expect(printed).toEqual([
    'corpgrid: building\n',
    'corpgrid: building (40% of the build’s steps are done)\n',
    'corpgrid: building (60% of the build’s steps are done)\n',
  ]);
});
