import { randomUUID } from 'node:crypto';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { DeviceTrust } from '#contract/api/live.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { refOf } from '#tests/contract/objects.contract.ts';
import { endWithoutLeak, startAgents } from '#tests/faults/grid-under-test.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';

import { call, clientOf, MANY_WORDS, newKey, upload, wordCount, type Answered, type Visitor } from './visitors.ts';

const FILE = Buffer.from('a file of one tenant');

describe('object ownership', () => {
  let grid: Grid;
  let ours: Visitor;
  let theirs: Visitor;
  let ourSpec: JobSpec;
  let output: ObjectRef;

  const post = (at: string, { key }: Pick<Visitor, 'key'>, body: unknown): Promise<Answered> => call(grid.url, 'POST', at, { key, body });
  const submit = (by: Pick<Visitor, 'key'>, changes: Partial<JobSpec>): Promise<Answered> =>
    post('/api/jobs', by, { id: randomUUID(), spec: { ...ourSpec, trust: undefined, ...changes } });
  const stateOf = async (by: Visitor, ref: ObjectRef): Promise<unknown> => (await post('/api/objects', by, ref)).body['state'];

  beforeAll(async () => {
    grid = await startGrid();
    await startAgents(grid, ['only']);
    [ours, theirs] = [await newKey(grid, 'ours'), await newKey(grid, 'theirs')];
    const client = clientOf(grid, ours);
    const { id, spec } = await wordCount(client, [MANY_WORDS], 1);
    ourSpec = spec;
    await client.submit({ id, spec });
    await followJob(client, id);
    [{ ref: output }] = (await client.outputs(id)) as [{ index: number; ref: ObjectRef }];
    const form = new FormData();
    form.set('purpose', 'user_data');
    form.set('file', new Blob([FILE]), 'file.txt');
    await client.addFile(form);
  });
  afterAll(() => endWithoutLeak(grid));

  it('lets a tenant name its uploads, its files and its outputs', async () => {
    const inputs = [refOf(Buffer.from(MANY_WORDS)), refOf(FILE), output];
    for (const ref of inputs) expect(await stateOf(ours, ref)).toBe('present');
    expect((await submit(ours, { shards: { inputs } })).status).toBe(201);
  });

  it('answers for another tenant’s object exactly as for one that does not exist', async () => {
    const staged = await upload(clientOf(grid, ours), Buffer.from('uploaded and never named'));
    async function answers(ref: ObjectRef): Promise<unknown> {
      const { status, body } = await submit(theirs, { module: ref });
      const model = await post('/api/models', { key: grid.adminKey }, { name: 'stolen', file: ref });
      const words = [body.code, body.message, body.fix, model.body.code, model.body.message].join('|').replaceAll(ref.sha256, 'HASH');
      return { status, words, state: await stateOf(theirs, ref) };
    }
    const absent = await answers(refOf(Buffer.from('never uploaded')));
    expect(absent).toMatchObject({ state: 'missing', words: expect.stringMatching(/^OBJECT_MISSING\|.*\|OBJECT_MISSING\|/) });
    for (const ref of [ourSpec.module, refOf(Buffer.from(MANY_WORDS)), refOf(FILE), output, staged]) {
      expect(await answers(ref)).toEqual(absent);
      expect(await answers({ ...ref, size: ref.size + 1 })).toEqual(absent);
    }
  });

  it('shows a device’s reputation for a module only to the module’s owners and to admins', async () => {
    const { body } = await submit(ours, { trust: { maxError: 0.5 } });
    await followJob(grid.client, String(body['id']));
    const appsFor = async (key: string): Promise<string[]> => {
      const trust = (await call(grid.url, 'GET', `/api/devices/${grid.agents[0]?.device}/trust`, { key })).body as unknown as DeviceTrust;
      return trust.apps.map(({ app }) => app);
    };
    expect(await appsFor(grid.adminKey)).toEqual([ourSpec.module.sha256]);
    expect(await appsFor(ours.key)).toEqual([ourSpec.module.sha256]);
    expect(await appsFor(theirs.key)).toEqual([]);
  });

  it('gives a stored object to a second tenant that uploads it, also under concurrent submissions', async () => {
    const second = await newKey(grid, 'second');
    const put = (await post('/api/objects', second, refOf(Buffer.from(MANY_WORDS)))).body['put'] as { url: string };
    const stored = await fetch(new URL(put.url, grid.url), { method: 'PUT', body: MANY_WORDS });
    expect(await stored.json()).toMatchObject({ existed: false });
    await wordCount(clientOf(grid, second), ['only for the module'], 1);
    const submitted = await Promise.all([1, 2, 3, 4].map(() => submit(second, {})));
    expect(submitted.map(({ status }) => status)).toEqual([201, 201, 201, 201]);
  });

  it('lets an admin submit the admin’s uploads for a tenant, but not those of a third tenant', async () => {
    const admin = { key: grid.adminKey };
    const guest = await newKey(grid, 'guest');
    const { spec } = await wordCount(grid.client, ['from the admin'], 1);
    expect((await submit(admin, { ...spec, tenant: 'guest' })).status).toBe(201);
    expect(await stateOf(guest, refOf(Buffer.from('from the admin')))).toBe('missing');
    await grid.client.setTenant('guest', { shareWork: true });
    expect(await stateOf(guest, refOf(Buffer.from('from the admin')))).toBe('present');
    expect((await submit(admin, { tenant: 'guest' })).body).toMatchObject({ code: 'OBJECT_MISSING', path: 'shards.inputs[0]' });
  });
});
