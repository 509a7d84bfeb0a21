import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';

import { Server, type Socket } from 'socket.io';

import { JOBS_AT_ONCE, JobsBefore, type Answer, type DeviceSummary, type JobDelta, type ProblemJson } from '#contract/api/live.ts';
import { dateOf } from '#contract/api/words/usage-words.ts';
import type { UsageReport } from '#contract/api/usage.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import { SHARD_STATES, type ShardState } from '#contract/jobs/job-states.ts';
import { NO_RECORD } from '#contract/agent/watch-record.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { UI_HEADERS } from '#gateway/http/security-headers.ts';
import { actionsOf } from '#gateway/openapi/document.ts';

import { newestFirst } from '../../ui/src/routes/jobs/job-filter.ts';
import { fakeFleet } from './fake-fleet.ts';
import { countStates, descriptionOf, detailOf, outputOf, receiptOf, type InventedJob } from './invented-jobs.ts';

/** A fake grid for tests of the web UI only. It serves the live protocol over real sockets, with invented jobs. */
export interface FakeGrid {
  readonly url: string;
  readonly key: string;
  /** The socket and HTTP requests in order, such as `watch` and `POST /api/jobs/…/pause`. */
  readonly asked: string[];
  add(job: InventedJob): void;
  /** Deletes a job, as another client would. */
  remove(job: string): void;
  /** Changes the states of shards and notifies the watchers. `unheard` numbers the delta but does not send it, which leaves a gap. */
  move(job: string, changes: readonly (readonly [index: number, state: ShardState])[], how?: 'told' | 'unheard'): void;
  setDevice(device: DeviceSummary): void;
  /** Makes completions stall after their first word, until the returned function is called. */
  hush(): () => void;
  /** Makes every request fail with a database error, even before its key is checked, until the returned function is called. */
  loseDatabase(): () => void;
  /** Keeps the sockets open but delays their replies, until the returned function is called. */
  holdAnswers(): () => void;
  /** Cuts every connection and refuses new ones until `restore`. */
  cut(): void;
  restore(): void;
  close(): Promise<void>;
}

export interface FakeGridOptions {
  readonly key?: string;
  readonly jobs?: readonly InventedJob[];
  readonly devices?: readonly DeviceSummary[];
  /** Every model replies with the same sentence. */
  readonly models?: readonly ModelReport[];
  readonly usage?: readonly UsageReport[];
  /** The folder of the built web UI. Without it, no pages are served. */
  readonly pages?: string;
  /** Changes each receipt before it is sent, as a forger would. */
  readonly forge?: (receipt: Receipt) => unknown;
}

const TYPES: Record<string, string> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.svg': 'image/svg+xml',
  '.woff2': 'font/woff2',
};
const NOT_THE_KEY: ProblemJson = {
  code: 'UNAUTHENTICATED',
  message: 'This key is unknown or was revoked.',
  fix: 'Ask an administrator for a key of this grid.',
};

const NO_DATABASE: ProblemJson = { code: 'DATABASE', message: 'the database is unavailable', fix: 'try again in a moment' };

/** The reply of every model, word by word. */
const TEXT = ['Once', ' upon', ' a', ' time.'];

export async function startFakeGrid({
  key = 'test-key',
  jobs = [],
  devices = [],
  models = [],
  usage = [],
  pages,
  forge = (receipt) => receipt,
}: FakeGridOptions = {}): Promise<FakeGrid> {
  const known = new Map(jobs.map((job) => [job.summary.id, job]));
  const asked: string[] = [];
  let away = false;
  let hasDatabase = true;
  let silence = Promise.resolve();
  let held: (() => void)[] | null = null;

  const http = createServer((request, response) => {
    if (away) return void request.socket.destroy();
    const { pathname } = new URL(request.url ?? '/', 'http://grid');
    if (pathname === '/readyz') return void response.end(JSON.stringify({ missing: [] }));
    if (pathname.startsWith('/api/') || pathname.startsWith('/v1/')) api(request, response, pathname);
    else page(response, pathname);
  });
  const io = new Server(http, { serveClient: false, perMessageDeflate: false, allowRequest: (_, decide) => decide(null, !away) });
  const fleet = fakeFleet(io, devices);

  function page(response: ServerResponse, pathname: string): void {
    if (pages === undefined) return void response.writeHead(404).end();
    const file = path.join(pages, path.extname(pathname) === '' ? 'index.html' : path.normalize(pathname));
    try {
      const body = readFileSync(file);
      response.writeHead(200, { 'content-type': TYPES[path.extname(file)] ?? 'application/octet-stream', ...UI_HEADERS }).end(body);
    } catch {
      response.writeHead(404).end();
    }
  }

  function api(request: IncomingMessage, response: ServerResponse, pathname: string): void {
    asked.push(`${request.method} ${pathname}`);
    const refuse = (status: number, problem: ProblemJson): void =>
      void response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(problem));
    if (!hasDatabase) return refuse(503, NO_DATABASE);
    if (request.headers.authorization !== `Bearer ${key}`) return refuse(401, NOT_THE_KEY);
    const lists: Readonly<Record<string, readonly unknown[]>> = {
      '/api/models': models,
      '/api/models/pulls': [],
      '/api/deployments': [],
      '/api/builders': [],
      '/api/notices': [],
      '/api/schedules': [],
      '/api/storage': [],
      '/api/usage': usage,
    };
    const list = pathname.endsWith('/history') && pathname.startsWith('/api/devices/') ? [] : lists[pathname];
    if (pathname === '/api/usage/totals') return void response.writeHead(200).end(JSON.stringify(totalsOf(usage, request.url ?? '')));
    if (pathname === '/api/usage/now') return void response.end(JSON.stringify({ tenants: [], others: { running: 0, cores: 0, gpus: 0 } }));
    if (list !== undefined) return void response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(list));
    if (pathname.endsWith('/resources')) return void response.end(JSON.stringify({ times: [], cores: [], memoryBytes: [] }));
    if (pathname === '/v1/batches') return void response.end(JSON.stringify({ data: [] }));
    if (pathname.startsWith('/v1/')) return void speak(request, response);
    if (pathname === '/api/whoami')
      return void response
        .writeHead(200)
        .end(JSON.stringify({ name: 'ann', tenant: 'default', role: 'admin', actions: actionsOf('admin') }));
    if (/^\/api\/(devices\/|history)/.test(pathname)) return void fleet.respond(response, pathname, refuse);
    const [, , , id = '', what = '', index = '', part = ''] = pathname.split('/');
    const job = known.get(id);
    if (!job) return refuse(404, { code: 'NOT_FOUND', message: `There is no job ${id}.` });
    if (request.method === 'POST' && what === 'retry') {
      const again = { ...job, summary: { ...job.summary, id: randomUUID(), state: 'running' as const } };
      known.set(again.summary.id, again);
      return void response.writeHead(201, { 'content-type': 'application/json' }).end(JSON.stringify(again.summary));
    }
    if (request.method === 'POST') {
      const state = { pause: 'paused', suspend: 'paused', resume: 'running', cancel: 'cancelled' }[what];
      if (state !== 'paused' && state !== 'running' && state !== 'cancelled')
        return refuse(404, { code: 'NOT_FOUND', message: 'There is no such action.' });
      if (job.summary.state === 'done') return refuse(409, { code: 'CONFLICT', message: 'The job is done already.' });
      job.summary = { ...job.summary, state };
      tell(job, []);
      const suspension = what === 'suspend' ? { suspended: 2, continuing: 0, text: '2 shards are suspended' } : undefined;
      return void response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify({ ...job.summary, suspension }));
    }
    // Its jobs have no logs, events or inputs.
    const empty = new Map<string, unknown>([
      ['logs', { entries: [], next: '' }],
      ['log', []],
      ['record', NO_RECORD],
      ['shards', []],
      ['description', descriptionOf(job)],
    ]).get(what);
    if (empty !== undefined && index === '') return void response.end(JSON.stringify(empty));
    if (what === 'result')
      return void response
        .writeHead(200, { 'content-disposition': `attachment; filename="${job.summary.name}.txt"` })
        .end(outputOf(job, job.summary.shards - 1));
    if (part === 'output') return void response.end(outputOf(job, Number(index)));
    const receipt = part === 'receipt' ? receiptOf(job, Number(index)) : null;
    if (receipt) return void response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(forge(receipt)));
    refuse(404, { code: 'NOT_FOUND', message: 'The job is not sealed yet.' });
  }

  async function speak(request: IncomingMessage, response: ServerResponse): Promise<void> {
    await jsonOf(request);
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    for (const delta of TEXT.map((content) => ({ content }))) {
      response.write(`data: ${JSON.stringify({ choices: [{ delta }] })}\n\n`);
      await silence;
    }
    response.write(`data: ${JSON.stringify({ choices: [{ delta: {}, finish_reason: 'stop' }] })}\n\n`);
    response.end(`data: ${JSON.stringify({ choices: [], usage: { completion_tokens: TEXT.length } })}\n\ndata: [DONE]\n\n`);
  }

  function tell(job: InventedJob, changes: JobDelta['changes'], how: 'told' | 'unheard' = 'told'): void {
    const counts = countStates(job.states);
    const votes = Math.max(job.summary.votes, job.summary.quorum * (counts.provisional + counts.sealed));
    job.summary = { ...job.summary, counts, votes };
    job.seq += 1;
    if (how === 'told')
      io.to(job.summary.id).emit('job', { life: 'first', seq: job.seq, summary: job.summary, changes } satisfies JobDelta);
    io.emit('jobs:changed', job.summary);
  }

  io.use((socket, next) => {
    if (!hasDatabase) return next(Object.assign(new Error(NO_DATABASE.message), { data: NO_DATABASE }));
    if (socket.handshake.auth['key'] === key) return next();
    next(Object.assign(new Error(NOT_THE_KEY.message), { data: NOT_THE_KEY }));
  });
  io.on('connection', (socket: Socket) => {
    type Reply = (answer: Answer<unknown>) => void;
    const answer = (event: string, run: (payload: { job: string; index: number }) => Answer<unknown>): void => {
      socket.on(event, (...args: unknown[]) => {
        asked.push(event);
        const reply = args.at(-1) as Reply;
        const speakUp = (): void =>
          reply(hasDatabase ? run((args.length > 1 ? args[0] : {}) as { job: string; index: number }) : { ok: false, error: NO_DATABASE });
        if (held === null) speakUp();
        else held.push(speakUp);
      });
    };
    const withJob = (id: string, run: (job: InventedJob) => unknown): Answer<unknown> => {
      const job = known.get(id);
      return job
        ? { ok: true, value: run(job) }
        : { ok: false, error: { code: 'NOT_FOUND', message: `There is no job ${id}.`, fix: 'Look at the list of jobs.' } };
    };
    answer('jobs', (payload) => {
      const { success, data: before } = JobsBefore.safeParse(payload);
      const newest = [...known.values()].map((job) => job.summary).toSorted(newestFirst);
      const value = newest.filter((job) => !success || newestFirst(job, before) > 0).slice(0, JOBS_AT_ONCE);
      return { ok: true, value };
    });
    answer('devices', () => ({ ok: true, value: fleet.list() }));
    fleet.serve(socket);
    answer('watch', ({ job }) =>
      withJob(job, (found) => {
        void socket.join(job);
        return { life: 'first', seq: found.seq, summary: found.summary, states: Buffer.from(found.states) };
      }),
    );
    answer('unwatch', ({ job }) => {
      void socket.leave(job);
      return { ok: true, value: true };
    });
    answer('why', ({ job, index }) =>
      withJob(job, ({ summary }) => ({
        job: summary.id,
        shard: index ?? null,
        pending: summary.counts.pending,
        hold: 'none',
        text: `no device can take it now: of 12, 9 have no free slot; 3 not connected`,
        devices: 12,
        eligible: 0,
        reasons: [
          { reason: 'slots', devices: 9, text: 'have no free slot' },
          { reason: 'absent', devices: 3, text: 'not connected' },
        ],
      })),
    );
    answer('shard', ({ job, index }) => withJob(job, (found) => detailOf(found, index)));
  });

  await new Promise<void>((listening) => http.listen(0, '127.0.0.1', listening));
  return {
    url: `http://127.0.0.1:${(http.address() as AddressInfo).port}`,
    key,
    asked,
    add(job) {
      known.set(job.summary.id, job);
      io.emit('jobs:changed', job.summary);
    },
    remove(id) {
      known.delete(id);
      io.emit('jobs:gone', [id]);
    },
    move(id, changes, how) {
      const job = known.get(id);
      if (!job) throw new Error(`no job ${id}`);
      const bytes = changes.map(([index, state]): [number, number] => [index, SHARD_STATES.indexOf(state)]);
      for (const [index, byte] of bytes) job.states[index] = byte;
      tell(job, bytes, how);
    },
    setDevice: (device) => fleet.set(device),
    hush() {
      const { promise, resolve } = Promise.withResolvers<void>();
      silence = promise;
      return resolve;
    },
    loseDatabase() {
      hasDatabase = false;
      return () => {
        hasDatabase = true;
      };
    },
    holdAnswers() {
      const mine: (() => void)[] = (held = []);
      return () => {
        held = null;
        for (const speakUp of mine) speakUp();
      };
    },
    cut() {
      away = true;
      for (const socket of io.sockets.sockets.values()) socket.conn.close();
    },
    restore() {
      away = false;
    },
    async close() {
      fleet.close();
      await io.close();
    },
  };
}

async function jsonOf(request: IncomingMessage): Promise<unknown> {
  let text = '';
  for await (const part of request) text += String(part);
  return JSON.parse(text);
}

/** One row, with all tokens on the first day of the period. */
function totalsOf(usage: readonly UsageReport[], url: string): object {
  const query = new URLSearchParams(url.split('?')[1]);
  const [by, from, to] = [query.get('by'), Number(query.get('from')), Number(query.get('to'))];
  const sums = (['requests', 'promptTokens', 'completionTokens'] as const).map(
    (name) => [name, usage.reduce((n, row) => n + row[name], 0)] as const,
  );
  const total = { shards: 0, coreHours: 0, gpuHours: 0, lostCoreHours: 0, lostGpuHours: 0, worth: null, ...Object.fromEntries(sums) };
  return {
    by,
    from,
    to,
    prices: null,
    total,
    rows: usage.length === 0 ? [] : [{ name: by === 'day' ? dateOf(from) : 'default', ...total }],
  };
}
