import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { json } from 'node:stream/consumers';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import type { Submission } from '#contract/jobs/job-spec.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { endWithoutLeak, startAgents } from '#tests/faults/grid-under-test.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { call, clientOf, newKey, wordCount, type Answered, type Request, type Visitor } from './visitors.ts';

const NOWHERE = '00000000-0000-4000-8000-000000000000';

describe('the HTTP API', () => {
  let grid: Grid;
  let ours: Visitor;
  let theirs: Visitor;

  beforeAll(async () => {
    grid = await startGrid();
    await startAgents(grid, ['only']);
    [ours, theirs] = [await newKey(grid, 'ours'), await newKey(grid, 'theirs')];
  });
  afterAll(() => endWithoutLeak(grid));

  const ask = (method: string, at: string, sent: Request = {}): Promise<Answered> => call(grid.url, method, at, sent);
  const submit = (submission: unknown, key = ours.key): Promise<Answered> => ask('POST', '/api/jobs', { key, body: submission });
  /** Announces the body's size, and waits for the response before sending any of it. */
  async function announce(at: string, key: string, bytes: number): Promise<Answered> {
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json', 'content-length': String(bytes) };
    const sent = request(new URL(at, grid.url), { method: 'POST', headers });
    sent.on('error', () => undefined).flushHeaders();
    const [answer] = (await once(sent, 'response')) as [IncomingMessage];
    const body = (await json(answer)) as Answered['body'];
    sent.destroy();
    return { status: answer.statusCode ?? 0, body };
  }
  /** With one device and quorum 2, it can never finish. */
  const endless = (): Promise<Submission> => wordCount(clientOf(grid, ours), ['one two', 'three'], 2);

  it.each([
    ['GET', '/api/whoami'],
    ['GET', '/api/jobs'],
    ['POST', '/api/jobs'],
    ['GET', `/api/jobs/${NOWHERE}`],
    ['POST', `/api/jobs/${NOWHERE}/cancel`],
    ['DELETE', `/api/jobs/${NOWHERE}`],
    ['GET', `/api/jobs/${NOWHERE}/receipts`],
    ['GET', `/api/jobs/${NOWHERE}/shards/0/output`],
    ['POST', '/api/objects'],
    ['GET', '/api/devices'],
    ['GET', '/api/cluster'],
    ['GET', '/metrics'],
    ['POST', '/api/devices/dev-0000000000/revoke'],
    ['POST', '/api/keys'],
    ['POST', '/api/tokens'],
    ['GET', '/api/actors'],
    ['GET', '/api/actors/examine?path=/jobs'],
  ])('%s %s: 401 without a key and with a wrong one', async (method, at) => {
    const wrong = `cg_${'x'.repeat(16)}_${'y'.repeat(32)}`;
    for (const sent of [{}, { key: wrong }, { key: 'nonsense' }]) {
      const { status, body } = await ask(method, at, sent);
      expect({ status, code: body.code }).toEqual({ status: 401, code: 'UNAUTHENTICATED' });
      expect(body.fix).toMatch(/key|Bearer/);
    }
  });

  it('reports readiness, and metrics for Prometheus', async () => {
    expect(await ask('GET', '/readyz')).toEqual({ status: 200, body: { status: 'ready', missing: [] } });
    const job = `/api/jobs/${String((await submit(await endless())).body['id'])}`;
    await waitUntil('the job runs', async () => (await ask('GET', job, ours)).body['state'] === 'running');
    const answer = await fetch(new URL('/metrics', grid.url), { headers: { authorization: `Bearer ${theirs.key}` } });
    const figures = await answer.text();
    expect(answer.headers.get('content-type')).toContain('version=0.0.4');
    for (const line of [
      'corpgrid_missing{part="database"} 0',
      'corpgrid_jobs{state="running"} 1',
      'corpgrid_shards{state="failed"} 0',
      'corpgrid_devices{state="present"} 1',
      'corpgrid_slots 1',
      'corpgrid_generations 0',
      'corpgrid_actor_restarts{protocol="placement"} 0',
    ])
      expect(figures.split('\n')).toContain(line);
    await ask('POST', `${job}/cancel`, ours);
  });

  it.each([
    ['GET', '/api/keys'],
    ['POST', '/api/keys'],
    ['POST', '/api/keys/abc/revoke'],
    ['POST', '/api/tokens'],
    ['GET', '/api/actors'],
    ['GET', '/api/actors/examine?path=/jobs'],
    ['POST', '/api/devices/dev-0000000000/drain'],
    ['POST', '/api/devices/dev-0000000000/undrain'],
    ['POST', '/api/devices/dev-0000000000/revoke'],
  ])('%s %s: 403 for a submitter', async (method, at) => {
    expect(await ask(method, at, { key: ours.key })).toMatchObject({ status: 403, body: { code: 'FORBIDDEN', fix: expect.any(String) } });
  });

  it('returns 404 for another tenant’s job as for a missing one, on every route', async () => {
    const submission = await endless();
    expect((await submit(submission)).status).toBe(201);
    const at = `/api/jobs/${submission.id}`;
    for (const path of ['', '/outputs', '/receipts', '/result', '/shards/0', '/shards/0/output', '/shards/0/receipt']) {
      const outsider = await ask('GET', `${at}${path}`, { key: theirs.key });
      const nobody = await ask('GET', `/api/jobs/${NOWHERE}${path}`, { key: theirs.key });
      expect(outsider, path).toMatchObject({ status: 404, body: { code: 'NOT_FOUND', message: `no job ${submission.id}` } });
      expect({ ...outsider.body, requestId: '' }).toEqual(
        JSON.parse(JSON.stringify({ ...nobody.body, requestId: '' }).replaceAll(NOWHERE, submission.id)),
      );
    }
    for (const action of ['pause', 'resume', 'cancel'])
      expect((await ask('POST', `${at}/${action}`, { key: theirs.key })).status).toBe(404);
    expect((await ask('GET', '/api/jobs', { key: theirs.key })).body).toEqual([]);
    const own = (): Promise<Answered> => ask('GET', at, { key: ours.key });
    await waitUntil('the job has begun', async () => (await own()).body['state'] !== 'queued');
    expect(await own()).toMatchObject({ status: 200, body: { state: 'running', tenant: 'ours' } });
    await ask('POST', `${at}/cancel`, { key: ours.key });
  });

  it('names the field of a spec that is wrong', async () => {
    const { id, spec } = await endless();
    const wrong: readonly [unknown, string][] = [
      [{ id, spec: { ...spec, quorum: 0 } }, 'spec.quorum'],
      [{ id, spec: { ...spec, name: '' } }, 'spec.name'],
      [{ id, spec: { ...spec, module: { ...spec.module, sha256: 'abc' } } }, 'spec.module.sha256'],
      [{ id, spec: { ...spec, limits: { ...spec.limits, memoryMiB: 1e9 } } }, 'spec.limits.memoryMiB'],
      [{ id, spec: { ...spec, kind: 'docker' } }, 'spec.kind'],
      [{ id: 'seven', spec }, 'id'],
    ];
    for (const [submission, path] of wrong) {
      expect(await submit(submission), path).toMatchObject({ status: 400, body: { code: 'BAD_SPEC', path, message: expect.any(String) } });
    }
    expect((await submit({ id, spec: { ...spec, colour: 'red' } })).body.message).toContain('colour');
    expect((await ask('GET', `/api/jobs/${id}`, { key: ours.key })).status).toBe(404);
  });

  it('explains a body that is not JSON, of another type, or too large', async () => {
    const key = ours.key;
    expect(await ask('POST', '/api/jobs', { key, raw: '{"id":' })).toMatchObject({
      status: 400,
      body: { code: 'BAD_REQUEST', message: expect.stringMatching(/JSON/) },
    });
    expect(await ask('POST', '/api/jobs', { key, raw: '' })).toMatchObject({ status: 400, body: { code: 'BAD_SPEC' } });
    expect(await ask('POST', '/api/jobs', { key, raw: '<job/>', headers: { 'content-type': 'text/xml' } })).toMatchObject({
      status: 415,
      body: { code: 'BAD_REQUEST' },
    });
    expect(await announce('/api/jobs', key, 9 * 1024 * 1024)).toMatchObject({ status: 413, body: { code: 'TOO_LARGE' } });
    expect(await ask('GET', '/api/jobs/seven', { key })).toMatchObject({ status: 400, body: { code: 'BAD_REQUEST', path: 'id' } });
    expect(await ask('GET', '/api/jobs?limit=0', { key })).toMatchObject({ status: 400, body: { code: 'BAD_REQUEST', path: 'limit' } });
    expect(await ask('GET', '/api/nothing', { key })).toMatchObject({ status: 404, body: { code: 'NOT_FOUND' } });
    // An OpenAI client reads errors in one form only.
    expect(await ask('GET', '/v1/nothing', { key })).toMatchObject({ status: 404, body: { error: { code: 'not_found' } } });
  });

  it.each(['/v1/files', '/v1/chat/completions', '/v1/nothing', '/api/jobs', '/api/enrol'])(
    'reads no large body of an unauthenticated client at %s',
    async (at) => {
      expect(await announce(at, 'cg_nobody', 1024 * 1024)).toMatchObject({ status: 401 });
    },
  );

  it.each(['/api/usage?key=%00', '/v1/files/%00'])('%s: 400, since the database cannot query it', async (at) => {
    expect((await ask('GET', at, { key: ours.key })).status).toBe(400);
  });

  it('limits the memory of large bodies across all clients', async () => {
    const headers = { authorization: `Bearer ${ours.key}`, 'content-type': 'multipart/form-data; boundary=x' };
    const started = Array.from({ length: 5 }, () =>
      request(new URL('/v1/files', grid.url), { method: 'POST', headers: { ...headers, 'content-length': 200 * 1024 * 1024 } }),
    );
    for (const one of started) one.on('error', () => undefined).flushHeaders();
    // A body that exceeds the limit in any case is refused at once.
    const answer = async (): Promise<number> => (await announce('/v1/files', ours.key, 10 ** 12)).status;
    await waitUntil('the limit is reached', async () => (await answer()) === 429);
    for (const one of started) one.destroy();
    await waitUntil('a request is accepted again', async () => (await answer()) === 413);
  });

  it('refuses a job whose objects are missing or have another size', async () => {
    const { id, spec } = await endless();
    const inputs = 'inputs' in spec.shards ? spec.shards.inputs : [];
    const unknown = { sha256: 'ab'.repeat(32), size: 7 };
    const refused = async (changed: object, path: string): Promise<void> => {
      expect(await submit({ id, spec: { ...spec, ...changed } }), path).toMatchObject({
        status: 422,
        body: { code: 'OBJECT_MISSING', path },
      });
    };
    await refused({ module: unknown }, 'module');
    await refused({ merge: { module: unknown } }, 'merge.module');
    await refused({ shards: { inputs: [...inputs, unknown] } }, 'shards.inputs[2]');
    await refused({ module: { ...spec.module, size: spec.module.size + 1 } }, 'module');
    expect((await ask('GET', `/api/jobs/${id}`, { key: ours.key })).status).toBe(404);
  });

  it('creates one job for a submission that is sent twice, and refuses its id to others', async () => {
    const submission = await endless();
    const answers = await Promise.all([submit(submission), submit(submission), submit(submission)]);
    expect(answers.map(({ status, body }) => [status, body['id']])).toEqual(Array.from({ length: 3 }, () => [201, submission.id]));
    const list = (await ask('GET', '/api/jobs', { key: ours.key })).body as unknown as JobSummary[];
    expect(list.filter((job) => job.id === submission.id)).toHaveLength(1);
    await wordCount(clientOf(grid, theirs), ['one two', 'three'], 2);
    expect(await submit(submission, theirs.key)).toMatchObject({ status: 409, body: { code: 'CONFLICT', path: 'id' } });
    await ask('POST', `/api/jobs/${submission.id}/cancel`, { key: ours.key });
  });

  it('pauses, resumes and cancels a job only in the states that allow it', async () => {
    const { id, spec } = await endless();
    await submit({ id, spec });
    const control = (action: string): Promise<Answered> => ask('POST', `/api/jobs/${id}/${action}`, { key: ours.key });
    expect(await control('resume')).toMatchObject({ status: 409, body: { code: 'CONFLICT', fix: expect.any(String) } });
    expect(await control('pause')).toMatchObject({ status: 200, body: { state: 'paused' } });
    expect(await control('pause')).toMatchObject({ status: 409, body: { code: 'CONFLICT' } });
    expect(await control('resume')).toMatchObject({ status: 200, body: { state: 'running' } });
    expect(await control('cancel')).toMatchObject({ status: 200, body: { state: 'cancelled' } });
    expect(await control('cancel')).toMatchObject({ status: 409, body: { code: 'CONFLICT' } });
    expect(await control('resume')).toMatchObject({ status: 409, body: { code: 'CONFLICT' } });
    expect(await ask('GET', `/api/jobs/${id}`, { key: ours.key })).toMatchObject({
      body: { state: 'cancelled', finishedAt: expect.any(Number) },
    });
    expect((await control('explode')).status).toBe(404);
  });

  it('deletes an ended job, for its own tenant only', async () => {
    const { id, spec } = await endless();
    await submit({ id, spec });
    const remove = (key: string): Promise<Answered> => ask('DELETE', `/api/jobs/${id}`, { key });
    expect(await remove(ours.key)).toMatchObject({ status: 409, body: { code: 'CONFLICT', fix: 'cancel it first' } });
    await ask('POST', `/api/jobs/${id}/cancel`, { key: ours.key });
    expect(await remove(theirs.key)).toMatchObject({ status: 404, body: { code: 'NOT_FOUND' } });
    expect(await remove(ours.key)).toMatchObject({ status: 200, body: { id, deleted: true } });
    for (const at of ['', '/outputs', '/shards/0', '/log'])
      expect((await ask('GET', `/api/jobs/${id}${at}`, { key: ours.key })).status).toBe(404);
    expect(await submit({ id, spec })).toMatchObject({ status: 409, body: { code: 'CONFLICT', path: 'id' } });
  });

  it('shows a job of quorum 1 as unverified, with one signed vote', async () => {
    const submission = await wordCount(clientOf(grid, ours), ['a b a'], 1);
    await submit(submission);
    const job = await followJob(grid.client, submission.id);
    expect(job).toMatchObject({ state: 'done', quorum: 1, verified: false, votes: 1, counts: { sealed: 1 } });
    const [receipt] = await grid.client.receipts(submission.id);
    expect(receipt?.leaf.votes).toHaveLength(1);
    const output = await fetch(new URL(`/api/jobs/${submission.id}/shards/0/output`, grid.url), {
      headers: { authorization: `Bearer ${ours.key}` },
    });
    // A program's output must never be rendered as a page of the grid.
    expect(output.headers.get('content-disposition')).toBe('attachment');
    expect(output.headers.get('content-security-policy')).toContain('sandbox');
    expect((await output.text()).length).toBeGreaterThan(0);
    expect(await ask('GET', `/api/jobs/${submission.id}/result`, { key: ours.key })).toMatchObject({
      status: 409,
      body: { code: 'CONFLICT' },
    });
  });

  it('finishes a job with an upper-case id, and finds it by either case', async () => {
    const { id, spec } = await wordCount(clientOf(grid, ours), ['a b a'], 1);
    const capitals = id.toUpperCase();
    expect(await submit({ id: capitals, spec })).toMatchObject({ status: 201, body: { id } });
    expect(await followJob(grid.client, capitals)).toMatchObject({ id, state: 'done' });
  });

  it('accepts a key until it is revoked, and shows its secret once', async () => {
    const visitor = await newKey(grid, 'fleeting');
    const { key } = visitor;
    expect(await ask('GET', '/api/whoami', { key })).toMatchObject({ status: 200, body: { tenant: 'fleeting', role: 'submitter' } });
    const list = await ask('GET', '/api/keys', { key: grid.adminKey });
    expect(JSON.stringify(list.body)).toContain(visitor.id);
    expect(JSON.stringify(list.body)).not.toContain(key);
    expect(await ask('POST', `/api/keys/${visitor.id}/revoke`, { key: grid.adminKey })).toMatchObject({
      status: 200,
      body: { revoked: true },
    });
    expect(await ask('GET', '/api/whoami', { key })).toMatchObject({ status: 401, body: { code: 'UNAUTHENTICATED' } });
    expect(await ask('POST', `/api/keys/${visitor.id}/revoke`, { key: grid.adminKey })).toMatchObject({ status: 404 });
    const own = await ask('GET', '/api/keys', { key: grid.adminKey });
    const first = (own.body as unknown as { id: string; name: string }[]).find((row) => row.name === 'first admin');
    expect(await ask('POST', `/api/keys/${first?.id}/revoke`, { key: grid.adminKey })).toMatchObject({ status: 409 });
  });

  it('shows administrators the running actors', async () => {
    const { body } = await ask('GET', '/api/actors', { key: grid.adminKey });
    const { tree } = body as unknown as { tree: { children: { path: string; children: { path: string }[] }[] } };
    expect(tree.children.map((child) => child.path)).toEqual(expect.arrayContaining(['/tenants', '/jobs', '/devices', '/placement']));
    const { path: device = '' } = (tree.children.find((child) => child.path === '/devices')?.children ?? [])[0] ?? {};
    const look = async (): Promise<Answered> =>
      ask('GET', `/api/actors/examine?path=${encodeURIComponent(device)}`, { key: grid.adminKey });
    expect(await look()).toMatchObject({ status: 200, body: { report: { path: device }, state: { id: grid.agents[0]?.device } } });
    await ask('GET', '/api/devices', { key: grid.adminKey });
    expect(await look()).toMatchObject({ status: 200 });
    const nobody = await ask('GET', '/api/actors/examine?path=/nobody', { key: grid.adminKey });
    expect(nobody).toMatchObject({ status: 404, body: { code: 'NOT_FOUND', path: 'path' } });
    const cli = await grid.corpgrid('actors');
    expect(cli.stdout).toMatch(/\/placement +placement +\w+ +\d+\/\d+/);
    expect(cli.stdout).toContain('messages sent');
    expect((await grid.corpgrid('actors', device)).stdout).toContain('sessionEpoch');
  });

  it('stores an object only under its own hash, and only with authorisation', async () => {
    const bytes = new TextEncoder().encode(`something new ${randomUUID()}`);
    const sha256 = 'cd'.repeat(32);
    const offer = await ask('POST', '/api/objects', { key: ours.key, body: { sha256, size: bytes.length } });
    const { put } = offer.body as unknown as { put: { url: string; headers: Record<string, string> } };
    const lie = await fetch(new URL(put.url, grid.url), { method: 'PUT', headers: put.headers, body: bytes });
    expect([lie.status, ((await lie.json()) as { code: string }).code]).toEqual([422, 'HASH_MISMATCH']);
    const forged = new URL(put.url, grid.url);
    // The last letter of 32 bytes in base64 has two unused bits. These two letters differ in the other bits.
    forged.search = forged.search.replace(/.$/, (last) => (last === 'A' ? 'E' : 'A'));
    const refused = await fetch(forged, { method: 'PUT', headers: put.headers, body: bytes });
    expect(refused.status).toBe(403);
    await refused.body?.cancel();
    expect(await ask('POST', '/api/objects', { key: ours.key, body: { sha256, size: bytes.length } })).toMatchObject({
      body: { state: 'missing' },
    });
  });
});
