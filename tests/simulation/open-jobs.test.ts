import { describe, expect, it, vi } from 'vitest';

import { Append, MAX_APPENDED_SHARDS, MAX_INLINE_INPUT_BYTES, MAX_UNFINISHED_SHARDS, type NewShard } from '#contract/api/open-jobs.ts';
import { explainIssues } from '#contract/explain.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { MAX_BUNDLES } from '#contract/jobs/process-fields.ts';
import { MIB } from '#contract/primitives.ts';
import { inputDigestOf } from '#contract/receipts/receipt.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { receiptsOf } from '#tests/support/receipts-of.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const [JOB, OTHER] = ['6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e91', '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e92'] as const;
const BY = { tenant: 'default', name: 'test', role: 'submitter' } as const;
const COMMANDS = { kinds: ['process' as const] };
const FIELDS = { version: 1, name: 'open', run: ['work'], open: {}, limits: { memoryMiB: 1 } };

const inline = (text: string): NewShard => ({ inputBase64: Buffer.from(text).toString('base64') });

/** Returns its input, except that it fails on `fails` and never ends on `hangs`. */
const echo: Answer = ({ input }) => {
  const text = Buffer.from(input[0]?.bytes ?? []).toString();
  return text === 'fails' ? 'fails' : text === 'hangs' ? null : { output: Buffer.from(text) };
};

async function sceneOf(stage: Stage, fields: object) {
  const grid = await simulatedGrid(stage);
  const { host } = stage;
  const service = grid.jobService;
  const spec = JobSpec.parse({ ...FIELDS, ...fields });
  async function asked<T>(question: Promise<T>): Promise<T> {
    let isOver = false;
    const over = (): void => void (isOver = true);
    question.then(over, over);
    // oxlint-disable-next-line no-unmodified-loop-condition -- the question sets it
    for (await host.settle(); !isOver;) await host.advance(5);
    return question;
  }
  await service.submit({ id: JOB, spec }, BY);
  return {
    ...grid,
    host,
    spec,
    asked,
    append: (first: number, ...shards: NewShard[]) => asked(service.append(JOB, { first, shards }, BY)),
    results: (cursor = '', waitMs = 1_000) => asked(service.results(JOB, { cursor, waitMs }, BY.tenant)),
    closeJob: (shards: number) => asked(service.close(JOB, shards, BY.tenant)),
    summary: () => asked(service.summary(JOB, null)),
  };
}

function inScene(fields: object, play: (scene: Awaited<ReturnType<typeof sceneOf>>) => Promise<void>): Promise<void> {
  return withSystem(async (stage) => {
    const scene = await sceneOf(stage, fields);
    await play(scene);
    for (const device of scene.devices) device.cut({ loseWork: true });
    await scene.host.advance(1_000);
    await scene.close();
  });
}

const conflict = (text: string) => ({ code: 'CONFLICT', message: expect.stringContaining(text) });

describe('an open job', () => {
  it('delivers results past a slow and a failed shard, and still has them after it is cancelled', () =>
    inScene({}, async (scene) => {
      await scene.addDevice('only', echo, COMMANDS);
      await scene.append(0, inline('hangs'), inline('fails'));
      const first = await scene.results();
      expect(first).toMatchObject({ results: [{ shard: 1, state: 'failed', reason: 'simulated' }], unfinished: 1, state: 'running' });
      await scene.append(2, inline('two'));
      const second = await scene.results(first.cursor);
      expect(second).toMatchObject({ results: [{ shard: 2, state: 'done', outputBase64: inline('two').inputBase64 }], closed: false });
      expect(await scene.summary()).toMatchObject({ shards: 3, open: { closed: false } });
      expect(await scene.summary()).not.toHaveProperty('progress');

      const waiting = scene.jobService.results(JOB, { cursor: second.cursor, waitMs: 25_000 }, null);
      await scene.asked(scene.jobService.control(JOB, 'cancel', null));
      await scene.host.settle();
      expect(await waiting).toMatchObject({ results: [], state: 'cancelled', ended: true });
      expect(await scene.results(first.cursor)).toMatchObject({ results: second.results, shards: 3, ended: true });
      await expect(scene.append(3, {})).rejects.toMatchObject(conflict('is cancelled'));
      await expect(scene.closeJob(3)).rejects.toMatchObject(conflict('is cancelled'));
      await expect(scene.jobService.retry(JOB, OTHER, BY)).rejects.toMatchObject(conflict('open job'));
    }));

  it('is sealed once it is closed, with votes that sign each shard’s input and bundles', () =>
    inScene({ quorum: 2 }, async (scene) => {
      const bundlesOf: Record<number, unknown> = {};
      const answer: Answer = (command, device) => {
        bundlesOf[command.shard] = command.process?.bundles.map(({ body }) => body.sha256);
        return echo(command, device);
      };
      for (const name of ['aa', 'bb']) await scene.addDevice(name, answer, COMMANDS);
      const object = scene.objects.keep(Buffer.from('a file set'));
      await scene.append(0, inline('zero'), { ...inline('one'), bundles: [{ object, readOnly: true }] });
      await scene.host.advance(2_000);
      expect(await scene.summary()).toMatchObject({ state: 'running', counts: { provisional: 2 } });
      await expect(scene.closeJob(1)).rejects.toMatchObject(conflict('has 2 shards, not 1'));
      await expect(scene.asked(scene.jobService.close(JOB, undefined, null))).rejects.toMatchObject({
        code: 'BAD_REQUEST',
        path: 'shards',
      });
      for (const _ of ['first', 'repeated']) await scene.closeJob(2);
      await scene.host.advance(1_000);
      await scene.closeJob(2);
      expect(await scene.jobService.submit({ id: JOB, spec: scene.spec }, BY)).toMatchObject({ state: 'done' });

      const receipts = await receiptsOf(scene.jobService, JOB);
      expect(receipts.flatMap((receipt) => verifyReceipt(receipt, { sha256, verify }).checks.filter(({ ok }) => !ok))).toEqual([]);
      const signed = inputDigestOf({ args: ['read-only'], inputs: [sha256Hex(Buffer.from('one')), object.sha256], framed: false }, sha256);
      expect(receipts[1]?.leaf.votes.map(({ inputDigest }) => inputDigest)).toEqual([signed, signed]);
      expect(bundlesOf).toEqual({ 0: [], 1: [object.sha256] });
    }));

  it('runs the shards of a revoked device again before the seal, and does not deliver them again', () =>
    inScene({}, async (scene) => {
      const revoked = await scene.addDevice('revoked', echo, COMMANDS);
      await scene.append(0, inline('zero'));
      const { cursor } = await scene.results();
      await scene.store.setDeviceState(revoked.id, null, 'revoked', scene.host.clock.wall());
      revoked.cut({ loseWork: true });
      const other = await scene.addDevice('other', echo, COMMANDS);
      await scene.host.advance(6_000);
      await scene.closeJob(1);
      expect(await scene.results(cursor, 25_000)).toMatchObject({ results: [], state: 'done', ended: true });
      expect((await receiptsOf(scene.jobService, JOB))[0]?.leaf.votes.map(({ device }) => device)).toContain(other.id);
    }));

  it.each(['input', 'bundle'])('keeps a shard with a large %s for a machine with room, and runs the others meanwhile', (kind) =>
    inScene({ maxFailures: 1 }, async (scene) => {
      const ran: string[] = [];
      const add = (name: string, mib: number) => {
        const answer: Answer = ({ shard }) => (ran.push(`${shard} on ${name}`), { output: Buffer.from('done') });
        return scene.addDevice(name, answer, { ...COMMANDS, vitals: { diskRoomBytes: mib * MIB } });
      };
      await add('small', 32);
      await scene.host.advance(100);
      const object = scene.objects.keep(Buffer.alloc(64 * MIB));
      await scene.append(0, kind === 'input' ? { input: object } : { bundles: [{ object }] });
      await scene.append(1, inline('one'));
      await scene.host.advance(5_000);
      expect(ran).toEqual(['1 on small']);
      for (const shard of [null, 0])
        expect(await scene.asked(scene.jobService.why(JOB, shard, null))).toMatchObject({ eligible: 0, reasons: [{ reason: 'disk' }] });
      await add('large', 128);
      await scene.closeJob(2);
      await scene.host.advance(3_000);
      expect(ran).toEqual(['1 on small', '0 on large']);
      expect(await scene.summary()).toMatchObject({ state: 'done' });
    }),
  );

  it('stores and leases a single shard in one commit, and claims nothing for it', () =>
    inScene({}, async (scene) => {
      await scene.addDevice('only', echo, COMMANDS);
      await scene.host.advance(100);
      const [claim, append] = [vi.spyOn(scene.store, 'claim'), vi.spyOn(scene.store, 'appendShards')];
      let cursor = '';
      for (const [shard, text] of ['a', 'b', 'c'].entries()) {
        await scene.append(shard, inline(text));
        const page = await scene.results(cursor);
        expect(page.results).toMatchObject([{ shard, outputBase64: inline(text).inputBase64 }]);
        cursor = page.cursor;
        await scene.host.advance(20);
      }
      expect([claim.mock.calls, append.mock.calls]).toEqual([[], []]);
      await scene.closeJob(3);
      await scene.host.advance(1_000);
      const receipts = await receiptsOf(scene.jobService, JOB);
      expect(receipts.map((receipt) => verifyReceipt(receipt, { sha256, verify }).checks.filter(({ ok }) => !ok))).toEqual([[], [], []]);
    }));

  it('keeps a single shard within its tenant’s quota, and appends it once if its combined commit fails', () =>
    inScene({}, async (scene) => {
      await scene.addDevice('only', echo, COMMANDS);
      await scene.host.advance(100);
      vi.spyOn(scene.store, 'appendLeased').mockRejectedValueOnce(new Error('the connection was lost'));
      await scene.append(0, inline('zero'));
      const { results, cursor } = await scene.results();
      expect(results).toMatchObject([{ shard: 0, state: 'done' }]);
      await scene.store.setTenantPolicy(BY.tenant, { weight: 1, maxRunning: 0, maxGpus: null }, 0);
      await scene.append(1, inline('one'));
      expect(await scene.results(cursor)).toMatchObject({ results: [], shards: 2, unfinished: 1 });
    }));

  it('answers a waiting request when its actor restarts', () =>
    inScene({}, async (scene) => {
      const waiting = scene.jobService.results(JOB, { cursor: '', waitMs: 25_000 }, null);
      await scene.host.settle();
      scene.refs.jobs.reload();
      await scene.host.settle();
      expect(await waiting).toMatchObject({ results: [], ended: false });
    }));

  it('is done when it is closed without shards', () =>
    inScene({}, async (scene) => {
      await scene.closeJob(0);
      expect(await scene.results()).toMatchObject({ state: 'done', shards: 0, ended: true });
      const next = JobSpec.parse({ ...FIELDS, open: undefined, shards: { count: 1 }, from: [JOB] });
      await scene.jobService.submit({ id: OTHER, spec: next }, BY);
      await scene.host.advance(100);
      expect(await scene.store.findJob(OTHER)).toMatchObject({ state: 'failed', reason: expect.stringContaining('no shards') });
    }));

  it('leases a new shard without any timer, also right after another claim', () =>
    inScene({}, async (scene) => {
      await scene.addDevice('only', echo, COMMANDS);
      await scene.host.advance(100);
      const before = scene.host.clock.now();
      for (const index of [0, 1]) {
        await scene.append(index, {});
        expect((await scene.summary()).counts.leased).toBe(index + 1);
      }
      expect(scene.host.clock.now()).toBe(before);
    }));

  it('skips repeated shards, and refuses a gap, a different shard and any shard after the close', () =>
    inScene({}, async (scene) => {
      await scene.append(0, inline('a'), inline('b'));
      expect(await scene.append(1, inline('b'), inline('c'))).toEqual({ shards: 3, unfinished: 3 });
      await expect(scene.append(4, {})).rejects.toMatchObject({ ...conflict('gap'), path: 'first' });
      await expect(scene.append(1, inline('b'), inline('x'), {})).rejects.toMatchObject({ code: 'CONFLICT', path: 'shards[1]' });
      await scene.closeJob(3);
      expect(await scene.append(2, inline('c'))).toMatchObject({ shards: 3 });
      await expect(scene.append(3, {})).rejects.toMatchObject(conflict('is closed'));
    }));

  it('bounds its unfinished shards', () =>
    inScene({}, async (scene) => {
      const batch = Array.from({ length: MAX_APPENDED_SHARDS }, () => ({}));
      for (let first = 0; first < MAX_UNFINISHED_SHARDS; first += batch.length) await scene.append(first, ...batch);
      await expect(scene.append(MAX_UNFINISHED_SHARDS, {})).rejects.toMatchObject({ code: 'BUSY' });
      await scene.addDevice('only', echo, COMMANDS);
      await scene.results();
      expect(await scene.append(MAX_UNFINISHED_SHARDS, {})).toMatchObject({ shards: MAX_UNFINISHED_SHARDS + 1 });
    }));

  it('takes only objects of its own tenant, and requests of that tenant', () =>
    inScene({}, async (scene) => {
      const object = await scene.services.objects.put(Buffer.from('of another tenant'));
      await scene.store.grantObjects('others', [object], 1);
      await expect(scene.append(0, {}, { input: object })).rejects.toMatchObject({ code: 'OBJECT_MISSING', path: 'shards[1].input' });
      await expect(scene.append(0, { bundles: [{ object }] })).rejects.toMatchObject({ path: 'shards[0].bundles[0].object' });
      const foreign = scene.jobService.append(JOB, { first: 0, shards: [{}] }, { ...BY, tenant: 'others' });
      await expect(scene.asked(foreign)).rejects.toMatchObject({ code: 'NOT_FOUND' });
      expect(await scene.summary()).toMatchObject({ shards: 0 });
    }));

  it('counts the job’s bundles towards the limit of a shard', () =>
    inScene({}, async (scene) => {
      const bundles = Array.from({ length: MAX_BUNDLES }, () => ({ object: scene.objects.keep(Buffer.from('a file set')) }));
      await scene.jobService.submit({ id: OTHER, spec: { ...scene.spec, bundles: bundles.slice(0, 1) } }, BY);
      const append = scene.jobService.append(OTHER, { first: 0, shards: [{ bundles }] }, BY);
      await expect(append).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'shards[0].bundles' });
    }));

  it('is cancelled when its client has not been heard for its idle time', () =>
    inScene({ open: { idleSeconds: 10 } }, async (scene) => {
      await scene.host.advance(9_000);
      await scene.append(0, {});
      await scene.host.advance(9_000);
      expect(await scene.results('', 25_000)).toMatchObject({ state: 'running' });
      await scene.host.advance(9_000);
      expect(await scene.summary()).toMatchObject({ state: 'running' });
      await scene.host.advance(1_100);
      expect(await scene.results()).toMatchObject({ state: 'cancelled', reason: 'its client was not heard for 10 s', ended: true });
    }));

  it('needs no client once it is closed', () =>
    inScene({ open: { idleSeconds: 5 } }, async (scene) => {
      await scene.append(0, {});
      await scene.closeJob(1);
      await scene.host.advance(20_000);
      expect(await scene.summary()).toMatchObject({ state: 'running', open: { closed: true }, progress: { fraction: 0 } });
    }));

  it('refuses a cursor that it did not write, and the requests for any other job', () =>
    inScene({}, async (scene) => {
      for (const cursor of ['x', '3-1', '0,1', '2,0', '1,', '1000000'])
        await expect(scene.results(cursor)).rejects.toMatchObject({ path: 'cursor' });
      await scene.submit(OTHER, 1, 1);
      await expect(scene.asked(scene.jobService.close(OTHER, 1, null))).rejects.toMatchObject(conflict('is not an open job'));
    }));
});

describe('the schemas of open jobs', () => {
  it.each([
    [{ shards: { count: 1 } }, 'shards'],
    [{ open: undefined, shards: { appended: true } }, 'open'],
    [{ open: { idleSeconds: 1 } }, 'open.idleSeconds'],
    [{ cache: true }, 'cache'],
    [{ onFailure: 'stop' }, 'onFailure'],
    [{ trust: { maxError: 0.1 } }, 'trust'],
  ])('refuse a spec with %j', (fields, path) => {
    const { error } = JobSpec.safeParse({ ...FIELDS, ...fields });
    expect(error && explainIssues(error).path).toBe(path);
  });

  it('take an inline input up to its limit', () => {
    const fits = (bytes: number): boolean => Append.safeParse({ first: 0, shards: [inline('x'.repeat(bytes))] }).success;
    expect([fits(MAX_INLINE_INPUT_BYTES), fits(MAX_INLINE_INPUT_BYTES + 1)]).toEqual([true, false]);
  });
});
