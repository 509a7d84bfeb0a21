import { once } from 'node:events';

import { io, type Socket } from 'socket.io-client';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { WebSocket } from 'ws';

import { JobDelta, JobSnapshot, JobSummary, type Answer, type ProblemJson } from '#contract/api/live.ts';
import { SHARD_STATES } from '#contract/jobs/job-states.ts';
import { endWithoutLeak, startAgents } from '#tests/faults/grid-under-test.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { clientOf, newKey, wordCount, type Visitor } from './visitors.ts';

const TEXTS = Array.from({ length: 8 }, (_, n) => `text number ${n}`);

describe('the socket.io API', () => {
  let grid: Grid;
  let ours: Visitor;
  let theirs: Visitor;
  const open: Socket[] = [];

  beforeAll(async () => {
    grid = await startGrid();
    await startAgents(grid, ['a', 'b']);
    [ours, theirs] = [await newKey(grid, 'ours'), await newKey(grid, 'theirs')];
  });
  afterEach(() => {
    for (const socket of open.splice(0)) socket.disconnect();
  });
  afterAll(() => endWithoutLeak(grid));

  function connect(auth: Record<string, unknown>, transport = 'websocket'): Socket {
    const socket = io(grid.url, { auth, transports: [transport], reconnection: false, forceNew: true });
    open.push(socket);
    return socket;
  }
  async function enter(key: string): Promise<Socket> {
    const socket = connect({ key });
    await new Promise<void>((resolve, reject) => socket.once('connect', resolve).once('connect_error', reject));
    return socket;
  }
  async function ask<T>(socket: Socket, event: string, ...payload: unknown[]): Promise<Answer<T>> {
    return (await socket.timeout(60_000).emitWithAck(event, ...payload)) as Answer<T>;
  }
  async function value<T>(socket: Socket, event: string, ...payload: unknown[]): Promise<T> {
    const answer = await ask<T>(socket, event, ...payload);
    if (!answer.ok) throw new Error(answer.error.message);
    return answer.value;
  }
  const refusal = (code: string, more: Partial<ProblemJson> = {}): object => ({
    ok: false,
    error: { code, message: expect.any(String), ...more },
  });

  it.each([
    ['no key', {}],
    ['a wrong key', { key: `cg_${'x'.repeat(16)}_${'y'.repeat(32)}` }],
    ['a key that is not a string', { key: { toString: 'cg_' } }],
  ])('refuses %s with a message and a fix', async (_, auth) => {
    const socket = connect(auth);
    const error = await new Promise<Error & { data?: ProblemJson }>((resolve) => socket.once('connect_error', resolve));
    expect(error.message).toMatch(/key/);
    expect(error.data).toMatchObject({ code: 'UNAUTHENTICATED', fix: expect.any(String) });
    expect(socket.connected).toBe(false);
  });

  it('accepts a job and sends watchers every change, so that snapshot and deltas add up to the final state', async () => {
    const socket = await enter(ours.key);
    const deltas: JobDelta[] = [];
    const changed: JobSummary[] = [];
    socket.on('job', (delta: unknown) => deltas.push(JobDelta.parse(delta)));
    socket.on('jobs:changed', (summary: unknown) => changed.push(JobSummary.parse(summary)));
    const submission = await wordCount(clientOf(grid, ours), TEXTS, 2);
    // No device works on it before it is watched.
    const devices = grid.agents.map(({ device }) => device);
    for (const device of devices) await grid.client.deviceAction(device, 'drain');
    for (const device of devices) await waitUntil(`${device} is drained`, async () => (await grid.client.device(device)).drained === true);
    const made = await value<JobSummary>(socket, 'submit', submission);
    expect(made).toMatchObject({ id: submission.id, tenant: 'ours', shards: TEXTS.length, quorum: 2, verified: true });
    const first = JobSnapshot.parse(await value(socket, 'watch', { job: submission.id }));
    expect(first.summary.counts).toMatchObject({ sealed: 0 });
    for (const device of devices) await grid.client.deviceAction(device, 'undrain');
    await waitUntil('the feed reports that the job is done', () => deltas.at(-1)?.summary.state === 'done');

    const states = Uint8Array.from(first.states);
    let { seq } = first;
    for (const delta of deltas.filter((one) => one.seq > first.seq)) {
      expect(delta.seq).toBe((seq += 1));
      for (const [index, code] of delta.changes) states[index] = code;
    }
    expect([...states].map((code) => SHARD_STATES[code])).toEqual(TEXTS.map(() => 'sealed'));
    const last = JobSnapshot.parse(await value(socket, 'watch', { job: submission.id }));
    expect([...last.states]).toEqual([...states]);
    expect(last.summary).toMatchObject({ state: 'done', votes: 2 * TEXTS.length });
    expect(changed.map((summary) => summary.state)).toContain('done');
    expect(await value<JobSummary[]>(socket, 'jobs')).toContainEqual(expect.objectContaining({ id: submission.id, state: 'done' }));
    expect(await value(socket, 'shard', { job: submission.id, index: 0 })).toMatchObject({
      state: 'sealed',
      votes: [{ agrees: true }, { agrees: true }],
    });
  });

  it('never shows another tenant’s job, on request or by broadcast', async () => {
    const [mine, outsider, admin] = [await enter(ours.key), await enter(theirs.key), await enter(grid.adminKey)];
    const overheard: unknown[] = [];
    const seen: JobSummary[] = [];
    outsider.on('job', (delta) => overheard.push(delta)).on('jobs:changed', (summary) => overheard.push(summary));
    admin.on('jobs:changed', (summary: JobSummary) => seen.push(summary));
    const submission = await wordCount(clientOf(grid, ours), ['a secret'], 2);
    await value(mine, 'submit', submission);
    const job = submission.id;
    expect(await ask(outsider, 'watch', { job })).toEqual(refusal('NOT_FOUND', { fix: expect.any(String) as string }));
    expect(await ask(outsider, 'shard', { job, index: 0 })).toEqual(refusal('NOT_FOUND', { fix: expect.any(String) as string }));
    expect(await value(outsider, 'jobs')).toEqual([]);
    expect(await ask(outsider, 'submit', submission)).toMatchObject(refusal('OBJECT_MISSING', { path: 'module' }));
    await wordCount(clientOf(grid, theirs), ['a secret'], 2);
    expect(await ask(outsider, 'submit', submission)).toMatchObject(refusal('CONFLICT', { path: 'id' }));
    await waitUntil('the administrator receives its end', () => seen.some((summary) => summary.id === job && summary.state === 'done'));
    expect(overheard).toEqual([]);
  });

  it('lists the jobs that are older than a given one', async () => {
    const socket = await enter(ours.key);
    const [newest, ...older] = await value<JobSummary[]>(socket, 'jobs');
    expect(older.length).toBeGreaterThan(0);
    const { submittedAt, id } = newest ?? { submittedAt: 0, id: '' };
    expect((await value<JobSummary[]>(socket, 'jobs', { submittedAt, id })).map((job) => job.id)).toEqual(older.map((job) => job.id));
    expect(await ask(socket, 'jobs', { before: id })).toMatchObject(refusal('BAD_REQUEST'));
  });

  it('stops sending to a client that no longer watches', async () => {
    const socket = await enter(ours.key);
    const deltas: unknown[] = [];
    const ends: JobSummary[] = [];
    const submission = await wordCount(clientOf(grid, ours), ['x', 'y'], 2);
    socket.on('jobs:changed', (summary: JobSummary) => summary.state === 'done' && ends.push(summary));
    const { spec } = submission;
    await value(socket, 'submit', { ...submission, spec: { ...spec, quorum: 3 } });
    await value(socket, 'watch', { job: submission.id });
    expect(await value(socket, 'unwatch', { job: submission.id })).toBe(true);
    socket.on('job', (delta) => deltas.push(delta));
    // The cancellation's delta goes to the room before its summary goes to the tenant.
    const cancelled = new Promise<void>((resolve) => {
      socket.on('jobs:changed', (summary: JobSummary) => summary.state === 'cancelled' && resolve());
    });
    await grid.client.control(submission.id, 'cancel');
    await cancelled;
    expect(deltas).toEqual([]);
  });

  it('closes the socket of a revoked key', async () => {
    const dismissed = await newKey(grid, 'ours');
    const [theirs, stays] = [await enter(dismissed.key), await enter(ours.key)];
    const ended = new Promise<string>((resolve) => theirs.once('disconnect', resolve));
    await grid.client.post(`/api/keys/${dismissed.id}/revoke`);
    expect(await ended).toMatch(/disconnect|close/);
    expect(await value(stays, 'devices')).toHaveLength(2);
  });

  it('refuses a submission on an open socket as soon as its key is revoked', async () => {
    const dismissed = await newKey(grid, 'ours');
    const submission = await wordCount(clientOf(grid, dismissed), ['too late'], 2);
    const socket = await enter(dismissed.key);
    await grid.client.post(`/api/keys/${dismissed.id}/revoke`);
    // The periodic check may close the socket first.
    const answer = await ask(socket, 'submit', submission).catch(() => refusal('UNAUTHENTICATED'));
    expect(answer).toMatchObject({ ok: false, error: { code: 'UNAUTHENTICATED' } });
    await expect(grid.client.job(submission.id)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  });

  it('accepts the key in an Authorization header, and names `auth` when there is none', async () => {
    const socket = io(grid.url, { extraHeaders: { authorization: `Bearer ${ours.key}` }, reconnection: false, forceNew: true });
    open.push(socket);
    expect(await value(socket, 'devices')).toHaveLength(2);
    const error = await new Promise<Error & { data?: ProblemJson }>((resolve) => connect({}).once('connect_error', resolve));
    expect(error.data?.fix).toContain('auth: { key');
  });

  it('refuses an unknown event, and names the known ones', async () => {
    const socket = await enter(ours.key);
    const fix = expect.stringContaining('submit, watch') as string;
    expect(await ask(socket, 'job:submit', {})).toMatchObject(refusal('NOT_FOUND', { message: 'there is no event "job:submit"', fix }));
  });

  it('reports a failure as a `problem` event if the client asks for no acknowledgement', async () => {
    const socket = await enter(ours.key);
    const problemOf = (event: string, payload: unknown): Promise<ProblemJson> =>
      new Promise((resolve) => socket.once('problem', resolve).emit(event, payload));
    expect(await problemOf('sumbit', {})).toMatchObject({ code: 'NOT_FOUND' });
    expect(await problemOf('watch', { job: 'seven' })).toMatchObject({ code: 'BAD_REQUEST', path: 'job' });
  });

  describe('for an unauthenticated client', () => {
    const MANY = 1024 * 1024;
    const address = (transport: string, more = ''): string => `${grid.url}/socket.io/?EIO=4&transport=${transport}${more}`;

    it('reads no large message before the key is checked', async () => {
      const outsider = new WebSocket(address('websocket').replace('http', 'ws'));
      const received: string[] = [];
      outsider.on('message', (packet: Buffer) => received.push(packet.toString())).on('error', () => undefined);
      const closed = once(outsider, 'close');
      await once(outsider, 'open');
      outsider.send(`40${JSON.stringify({ key: 'x'.repeat(MANY) })}`);
      await closed;
      // Only the handshake, with no reply about the key.
      expect(received.filter((packet) => !packet.startsWith('0'))).toEqual([]);
    });

    it('refuses a large request too, and accepts both after authentication', async () => {
      const greeting = await (await fetch(address('polling'))).text();
      const { sid } = JSON.parse(greeting.slice(1)) as { sid: string };
      const refused = await fetch(address('polling', `&sid=${sid}`), { method: 'POST', body: `4${'x'.repeat(MANY)}` });
      expect(refused.status).toBe(400);
      for (const transport of ['websocket', 'polling']) {
        const socket = connect({ key: ours.key }, transport);
        expect(await ask(socket, 'watch', 'x'.repeat(MANY))).toMatchObject(refusal('BAD_REQUEST'));
        expect(socket.connected).toBe(true);
      }
    });
  });

  it('answers malformed requests, and goes on serving', async () => {
    const socket = await enter(ours.key);
    for (const payload of [
      null,
      7,
      'job',
      [],
      { job: 'seven' },
      { job: 7 },
      { job: '00000000-0000-4000-8000-000000000000', more: 1 },
      Buffer.from('job'),
    ]) {
      expect(await ask(socket, 'watch', payload)).toMatchObject(refusal('BAD_REQUEST'));
    }
    expect(await ask(socket, 'watch')).toMatchObject(refusal('BAD_REQUEST'));
    expect(await ask(socket, 'shard', { job: '00000000-0000-4000-8000-000000000000', index: -1 })).toMatchObject(
      refusal('BAD_REQUEST', { path: 'index' }),
    );
    const { spec } = await wordCount(clientOf(grid, ours), ['z'], 1);
    expect(await ask(socket, 'submit', { id: 'seven', spec })).toMatchObject(refusal('BAD_SPEC', { path: 'id' }));
    expect(await ask(socket, 'submit', { id: '00000000-0000-4000-8000-000000000001', spec: { ...spec, quorum: 'two' } })).toMatchObject(
      refusal('BAD_SPEC', { path: 'spec.quorum' }),
    );
    // Without an acknowledgement callback, and with names from Object.prototype.
    socket.emit('watch', { job: 'seven' });
    socket.emit('__proto__', {});
    socket.emit('constructor', 'x', 'y');
    expect(await value(socket, 'devices')).toHaveLength(2);
  });
});
