import { randomUUID } from 'node:crypto';

import { io } from 'socket.io-client';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { objectsOfSpec, shardInputsOf } from '#contract/jobs/spec-objects.ts';
import { ROUTES } from '#gateway/access/actions.ts';
import { apiHeaders } from '#sdk/client/api/transport.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { upload } from '#tests/integration/gateway/visitors.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { userFolder } from '#tests/support/user-folder.ts';

import { EVENTS } from './matrix.ts';

const MARKER = 'planted-marker';
const SECRET = 'planted-secret';

let grid: Grid;

async function person(name: string, tenant: string, role: 'submitter' | 'viewer' = 'submitter') {
  const { key } = await grid.client.createKey({ name, tenant, role });
  const client = createGridClient({ url: grid.url, key });
  const folder = (files = {}) => userFolder({ url: grid.url, adminKey: key }, files);
  const submit = (spec: object, more = {}) =>
    client.submit({ id: randomUUID(), spec: { version: 1, name: 'job', run: ['cat'], shards: { count: 1 }, ...spec }, ...more } as never);
  return { key, client, folder, submit };
}

/** Whether the text has the word, also in base64 at any of its three alignments. */
function shows(text: string, word: string): boolean {
  const encoded = [0, 1, 2].map((skip) => Buffer.from(word.slice(skip)).toString('base64').slice(0, 12));
  return [word, ...encoded].some((each) => text.includes(each));
}

/** The response to every GET route, with each of the names in its path. */
async function readEverything(key: string, names: readonly string[], hashes: readonly string[]): Promise<Map<string, string>> {
  const queries = (route: string): string[] => {
    if (route.endsWith('/input')) return hashes.map((hash) => `sha256=${hash}`);
    if (route.endsWith('/updates')) return ['', 'from=0', 'logs=all'];
    return route.endsWith('/output-batch') ? ['shards=0,1', 'shards=0,1&part=attachment'] : [''];
  };
  const urls = [...ROUTES.keys()]
    .filter((route) => /^GET \/(api|v1|metrics)/.test(route) && !/\*|\/cli|\/streams\/|openapi/.test(route))
    .flatMap((route) =>
      names.flatMap((name) =>
        ['0', '1'].flatMap((index) =>
          queries(route).map((query) => `${route.slice(4).replace(/:\w+/, name).replaceAll(/:\w+/g, index)}?${query}`),
        ),
      ),
    );
  const texts = new Map<string, string>();
  for (const url of new Set(urls)) texts.set(url, await (await fetch(grid.url + url, { headers: apiHeaders(key) })).text());
  return texts;
}

const showing = (texts: Map<string, string>, word: string): string[] => [...texts].flatMap(([url, text]) => (shows(text, word) ? url : []));

describe.runIf(hasFullSandbox)('the work of a colleague', () => {
  beforeAll(async () => {
    grid = await startGrid();
    const { device } = await grid.startAgent('desk', { slots: 2 });
    await grid.client.put(`/api/devices/${device}`, { trusted: true });
  });
  afterAll(() => grid.end());

  it('shows its command, variables, files and logs in nothing that can be fetched', async () => {
    const [ann, bob, viewer] = [await person('ann', 'team'), await person('bob', 'team'), await person('wall', 'team', 'viewer')];
    const socket = io(grid.url, { auth: { key: bob.key }, transports: ['websocket'], reconnection: false });
    onTestFinished(() => void socket.disconnect());
    const events: unknown[] = [];
    socket.onAny((...event: unknown[]) => events.push(event));
    await socket.emitWithAck('jobs');

    const script = `echo ${MARKER} $TOKEN | tee ${MARKER}-$CORPGRID_SHARD_INDEX; echo ${MARKER} >&2; grep -q good {file}`;
    const { corpgrid } = await ann.folder({
      [`in/${MARKER}-1`]: `good ${MARKER}`,
      [`in/${MARKER}-2`]: MARKER,
      [`${MARKER}.txt`]: MARKER,
      'job.yaml': `version: 1\nname: report\nrun: [echo, ${MARKER}]\nenv: { NOTE: ${MARKER} }\n`,
    });
    await ann.client.setSecret('TOKEN', SECRET);
    const flags = ['--name', 'train', '--each', 'in/*', '--env', `NOTE=${MARKER}-variable`, '--secret', 'TOKEN', '--retries', '0'];
    expect(await corpgrid('run', ...flags, '--', 'sh', '-c', script)).toMatchObject({ code: 1 });
    const [{ id }] = (await ann.client.jobs(1)) as [JobSummary];
    expect(await corpgrid('schedules', 'create', 'nightly', 'job.yaml', '--cron', '0 0 29 2 *')).toMatchObject({ code: 0 });
    const waiting = await ann.submit({ run: ['echo', MARKER], constraints: { sites: [MARKER] } });
    await socket.emitWithAck('watch', { job: waiting.id });
    await ann.client.setPriority(waiting.id, -1);
    await expect.poll(() => events.map((event) => (event as string[])[0])).toContain('job');
    const after = await bob.submit({ constraints: { sites: ['nowhere'] } });

    const names = [id, waiting.id, after.id, 'nightly', grid.agents[0]?.device ?? ''];
    const hashes = objectsOfSpec((await ann.client.get(`/api/jobs/${id}/spec`)) as never).map(({ ref }) => ref.sha256);
    const ofBob = await readEverything(bob.key, names, hashes);
    for (const event of Object.keys(EVENTS).filter((name) => name !== 'submit')) {
      for (const job of [id, waiting.id])
        for (const payload of [undefined, { job }, { job, index: 1 }]) events.push(await socket.emitWithAck(event, payload));
    }
    ofBob.set('socket', JSON.stringify(events));
    expect(showing(ofBob, MARKER)).toEqual([]);
    expect(hashes.flatMap((hash) => showing(ofBob, hash)).filter((url) => !url.includes('/input'))).toEqual([]);
    expect(await bob.client.job(id)).toMatchObject({ name: 'train', submittedBy: 'ann', state: 'failed', shards: 2, isRestricted: true });

    const ofViewer = await readEverything(viewer.key, [id], hashes);
    expect(showing(ofViewer, MARKER)).toContain(`/api/jobs/${id}/logs?`);
    expect([...showing(ofViewer, SECRET), ...showing(ofViewer, 'marker-variable')]).toEqual([]);
    const ofAnn = await readEverything(ann.key, [id], hashes);
    expect(showing(ofAnn, SECRET)).toContain(`/api/jobs/${id}/shards/0/output?`);
    expect(showing(ofAnn, 'marker-variable')).toContain(`/api/jobs/${id}/description?`);

    const { corpgrid: asBob } = await bob.folder();
    expect(await asBob('delete', 'train')).toMatchObject({ code: 2, stderr: expect.stringContaining('you have no job "train"') });
    expect(await asBob('jobs', id)).toMatchObject({ code: 0, stdout: expect.stringContaining('submitted: by ann'), stderr: '' });
  });

  it('is not reused by `cache` if it ran with secrets, and a viewer cannot read its result through later steps', async () => {
    const [ann, bob, viewer] = [await person('ann', 'pair'), await person('bob', 'pair'), await person('wall', 'pair', 'viewer')];
    await ann.client.setSecret('TOKEN', SECRET);
    await bob.client.setSecret('TOKEN', 'of bob');
    await grid.client.setTenant('pair', { shareWork: true });
    const run = async ({ client, submit }: typeof ann, spec: object) => followJob(client, (await submit(spec)).id);
    const cached = { run: 'echo $TOKEN', secrets: ['TOKEN'], cache: true };
    const [first, ofBob, again] = [await run(ann, cached), await run(bob, cached), await run(ann, cached)];
    expect([ofBob.reused, again.reused]).toEqual([0, 1]);
    await ann.client.setSecret('TOKEN', `${SECRET}-rotated`);
    expect((await run(ann, cached)).reused).toBe(0);

    const second = await run(ann, { run: 'cat shard-000000', from: [first.id] });
    const { id } = await run(ann, { run: 'cat shard-000000; cat shard-000000 >&2', from: [second.id] });
    const failed = await run(ann, { run: 'cat shard-000000 >&2; exit 1', from: [second.id] });
    for (const source of [second, first]) await ann.client.deleteJob(source.id);
    expect(showing(await readEverything(ann.key, [id], []), SECRET)).toContain(`/api/jobs/${id}/shards/0/output?`);
    expect(showing(await readEverything(viewer.key, [id, failed.id], []), SECRET)).toEqual([]);
    expect(failed.failure?.message).toContain('exit code 1');
  });

  it('cannot be reached through a hash, `from`, `needs` or `cache`, unless the tenant shares its work', async () => {
    const [ann, bob] = [await person('ann', 'lab'), await person('bob', 'lab')];
    const input = await upload(ann.client, Buffer.from(MARKER.repeat(1_000)));
    const cached = { run: ['sh', '-c', 'seq 5000'], cache: true };
    const job = await followJob(ann.client, (await ann.submit(cached)).id);
    const [{ ref: output }] = (await ann.client.outputs(job.id)) as never as [{ ref: typeof input }];
    const reused = async ({ client, submit }: typeof ann) => (await followJob(client, (await submit(cached)).id)).reused;

    for (const stdin of [input, output]) {
      await expect(bob.submit({ stdin })).rejects.toMatchObject({ code: 'OBJECT_MISSING' });
      expect(await bob.client.post('/api/objects', stdin)).toMatchObject({ state: 'missing' });
      expect(await bob.client.post('/api/objects/missing', { objects: [stdin] })).toEqual({ missing: [stdin.sha256] });
      expect(await ann.submit({ stdin })).toMatchObject({ submittedBy: 'ann' });
    }
    for (const source of [{ from: [job.id] }, { needs: [job.id] }, { shards: { outputsOf: job.id } }])
      await expect(bob.submit(source)).rejects.toMatchObject({ code: 'FORBIDDEN' });

    const early = await bob.submit({ shards: { inputs: [input] } }, { upload: { seconds: 0, continues: true } });
    await expect(bob.client.post(`/api/jobs/${early.id}/upload`, { objects: 1 })).rejects.toMatchObject({ code: 'OBJECT_MISSING' });
    await bob.client.control(early.id, 'cancel');
    expect(shardInputsOf((await bob.client.get(`/api/jobs/${early.id}/spec`)) as never)).toHaveLength(1);
    await expect(bob.client.post(`/api/jobs/${early.id}/retry`, {})).rejects.toMatchObject({ code: 'OBJECT_MISSING' });

    const cancelled = await ann.submit({ constraints: { sites: ['nowhere'] } });
    await ann.client.control(cancelled.id, 'cancel');
    expect(await grid.client.post(`/api/jobs/${cancelled.id}/retry`, {})).toMatchObject({ submittedBy: 'ann' });

    expect([await reused(ann), await reused(bob)]).toEqual([1, 0]);
    await upload(bob.client, Buffer.from(MARKER.repeat(1_000)));
    expect(await bob.submit({ stdin: input })).toMatchObject({ submittedBy: 'bob' });

    await grid.client.setTenant('lab', { shareWork: true });
    const eve = await person('eve', 'lab');
    expect(await reused(eve)).toBe(1);
    expect(await eve.submit({ stdin: input, from: [job.id] })).toMatchObject({ submittedBy: 'eve' });
    expect(await eve.client.job(job.id)).toMatchObject({ commandLine: 'sh -c seq 5000' });
    await grid.client.setTenant('lab', { shareWork: false });
    await expect(eve.client.outputs(job.id)).rejects.toMatchObject({ code: 'FORBIDDEN' });
  });
});
