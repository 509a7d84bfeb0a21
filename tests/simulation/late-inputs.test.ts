import { readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { UPLOAD_ABANDONED_MS, UPLOAD_REPORT_MS, UPLOAD_STOPPED_MS } from '#contract/api/upload-status.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { watchWaitingWork } from '#coordinator/demand/waiting-work.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const [JOB, OTHER] = [1, 2].map((n) => `6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e9${n}`) as [string, string];
const ANN = { tenant: 'default', name: 'ann', role: 'submitter' } as const;
const MODULE = readFileSync(path.resolve(import.meta.dirname, '../../examples/word-count/word-count.wasm'));
const FILES = ['first', 'second', 'third'].map((text) => Buffer.from(text));
const CACHED = { kind: 'process', run: ['wc'], cache: true };
const AGENT = { kinds: ['wasm' as const, 'process' as const] };
const refOf = (bytes: Buffer) => ({ sha256: sha256Hex(bytes), size: bytes.length });

async function sceneOf(stage: Stage) {
  const { host } = stage;
  const grid = await simulatedGrid(stage);
  const { jobService: jobs, objects } = grid;
  const module = objects.keep(MODULE);
  const started: number[] = [];
  const settled = async <T>(work: Promise<T>): Promise<T> => (await Promise.allSettled([work, host.advance(1_000)]), work);
  async function store(files: readonly Buffer[], tenant: string): Promise<void> {
    for (const bytes of files) await objects.put(bytes, refOf(bytes));
    await grid.store.grantObjects([tenant, `${tenant}/ann`], files.map(refOf), host.clock.wall());
  }
  const report = (count: number, id = JOB) => settled(jobs.reportUpload(id, { objects: count }, ANN));
  return {
    grid,
    host,
    jobs,
    module,
    started,
    settled,
    store,
    report,
    join: () => grid.addDevice('desk', ({ shard }) => (started.push(shard), { output: Buffer.from('result') }), AGENT),
    submit: (changes: object = {}, id = JOB) => {
      const spec = JobSpec.parse({
        version: 1,
        name: 'late',
        ...('run' in changes ? changes : { kind: 'wasm', module }),
        quorum: 1,
        limits: { memoryMiB: 1 },
        shards: { inputs: FILES.map(refOf) },
      });
      return settled(jobs.submit({ id, spec: { ...spec, ...changes }, upload: { seconds: 0, continues: true } }, ANN));
    },
    upload: (count: number) => store(FILES.slice(0, count), ANN.tenant).then(() => report(count)),
    summary: (id = JOB) => settled(jobs.summary(id, null)),
    why: (shard: number | null = null) => settled(jobs.why(JOB, shard, null)),
  };
}

function inScene(test: (scene: Awaited<ReturnType<typeof sceneOf>>) => Promise<void>) {
  return () =>
    withSystem(async (stage) => {
      const scene = await sceneOf(stage);
      await test(scene);
      await scene.grid.close();
    });
}

it(
  'starts each shard when its input has arrived, and the merge after all',
  inScene(async ({ join, submit, upload, started, summary, why, module }) => {
    await join();
    await submit({ merge: { module, args: [] } });
    expect(started).toEqual([]);
    await upload(2);
    expect(started.toSorted((a, b) => a - b)).toEqual([0, 1]);
    for (const shard of [null, 2])
      expect(await why(shard)).toMatchObject({ hold: 'upload', text: 'its client is uploading its inputs: 11 B of 16 B' });
    await upload(3);
    expect([started.slice(2), (await summary()).state]).toEqual([[2, 3], 'done']);
  }),
);

it(
  'holds back a row whose pack is missing, in any order of the packs',
  inScene(async ({ grid, join, submit, upload, started }) => {
    const packs = FILES.map(refOf);
    const rows = [0, null, 2, 1].map((pack) => (pack === null ? {} : { data: { pack, offset: 0, ...packs[pack] } }));
    const object = grid.objects.keep(Buffer.from(rows.map((row) => `${JSON.stringify(row)}\n`).join('')));
    await join();
    await submit({ shards: { table: { object, count: 4, columns: [], packs } } });
    await upload(2);
    expect(started.toSorted((a, b) => a - b)).toEqual([0, 1]);
    await upload(3);
    expect(started.toSorted((a, b) => a - b)).toEqual([0, 1, 2, 3]);
  }),
);

it(
  'says that an upload has stopped, and fails its job unless the client returns',
  inScene(async ({ grid, host, jobs, submit, upload, report, summary, why, settled }) => {
    await submit();
    await upload(1);
    await host.advance(UPLOAD_STOPPED_MS + UPLOAD_REPORT_MS);
    expect((await why()).text).toContain('its upload has stopped at 5 B of 16 B');
    await host.advance(UPLOAD_ABANDONED_MS / 2);
    expect((await report(1)).upload).not.toHaveProperty('stopped');
    await host.advance(UPLOAD_ABANDONED_MS - UPLOAD_REPORT_MS);
    grid.refs.jobs.reload();
    await host.advance(UPLOAD_ABANDONED_MS / 2);
    expect(await summary()).toMatchObject({ state: 'running', upload: { objects: 1, stopped: true } });
    await host.advance(UPLOAD_ABANDONED_MS);
    expect((await summary()).failure?.message).toMatch(/its client sent nothing for 2 minutes: submit the job again/);
    await expect(settled(jobs.retry(JOB, OTHER, ANN))).rejects.toThrow('ended before all its inputs were uploaded');
    await upload(3);
    expect(await settled(jobs.retry(JOB, OTHER, ANN))).toMatchObject({ id: OTHER });
  }),
);

it(
  'treats another tenant’s object like one that does not exist',
  inScene(async ({ jobs, join, submit, store, report, started, summary, settled }) => {
    await join();
    await submit();
    const refusal = () => report(3).catch((error: unknown) => error);
    const whileAbsent = [await refusal(), await summary()];
    expect(whileAbsent[0]).toMatchObject({ code: 'OBJECT_MISSING' });
    await store(FILES, 'finance');
    expect([await refusal(), await summary()]).toEqual(whileAbsent);
    const admin = { tenant: 'finance', name: 'root', role: 'admin' } as const;
    await expect(settled(jobs.reportUpload(JOB, { objects: 3 }, admin))).rejects.toMatchObject({ code: 'OBJECT_MISSING' });
    await expect(settled(jobs.reportUpload(JOB, { objects: 0, error: 'x' }, { ...ANN, tenant: 'finance' }))).rejects.toMatchObject({
      code: 'NOT_FOUND',
    });
    await expect(settled(jobs.reportUpload(JOB, { objects: 0, error: 'x' }, admin))).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await settled(jobs.control(JOB, 'cancel', null));
    expect(await refusal()).toEqual(whileAbsent[0]);
    await expect(settled(jobs.retry(JOB, OTHER, ANN))).rejects.toMatchObject({ code: 'OBJECT_MISSING' });
    expect(started).toEqual([]);
  }),
);

it(
  'seals reused results only after the upload',
  inScene(async ({ join, submit, upload, report, summary }) => {
    await join();
    await submit(CACHED);
    await upload(3);
    await submit(CACHED, OTHER);
    expect(await summary(OTHER)).toMatchObject({ state: 'running', reused: 3 });
    await report(3, OTHER);
    expect((await summary(OTHER)).state).toBe('done');
  }),
);

it(
  'requests machines only for shards that have their input',
  inScene(async ({ grid, host, submit, upload, settled }) => {
    const read = watchWaitingWork({ store: grid.store, ...grid.refs, clock: host.clock });
    await submit();
    expect(await settled(read())).toEqual([]);
    await upload(2);
    expect(await settled(read())).toMatchObject([{ count: 2 }]);
  }),
);

it(
  'refuses late inputs for a job with side effects, and a report of too many',
  inScene(async ({ submit, report }) => {
    for (const access of [{ secrets: ['TOKEN'] }, { network: { grid: true } }])
      await expect(submit(access)).rejects.toMatchObject({ code: 'BAD_SPEC', path: 'upload.continues' });
    await submit();
    await expect(report(4)).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'objects' });
  }),
);
