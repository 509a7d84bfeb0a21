import { describe, expect, it } from 'vitest';

import { SKIPPED } from '#contract/jobs/needs.ts';
import { privateJobId } from '#contract/jobs/private-job.ts';
import type { StoredTarget } from '#store/notices.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';

import { JOB, jobId, type OpenStore, Scene, spec } from './store-scene.ts';

const target = (to: string, on: StoredTarget['on'] = 'end'): StoredTarget => ({ to, on, digest: `digest of ${to}`, ciphertext: 'c' });

async function running(scene: Scene, notify: readonly StoredTarget[], id = JOB, changes = {}): Promise<void> {
  await scene.store.createJob(
    { id, tenant: 'acme', submittedBy: 'ann', spec: { ...spec(), ...changes }, notify, at: 1_000 },
    scene.epoch(id),
  );
  await scene.move(['queued'], 'running', id);
}

const listed = async ({ store }: Scene, job?: string): Promise<string[]> =>
  (await store.listNotices({ job, limit: 99 })).map(({ type, target: { to } }) => `${type} ${to}`);

export function storeNoticesContract(open: OpenStore): void {
  describe('notices', () => {
    it('stores one with the end of a job for each distinct target of the job and its tenant', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await store.setTenantPolicy('acme', { ...DEFAULT_POLICY, notify: [target('a', 'failure'), target('t', 'failure')] }, 0);
      await store.setTenantPolicy('other', { ...DEFAULT_POLICY, notify: [target('o')] }, 0);
      await running(scene, [target('a'), target('b', 'failure')]);
      await running(scene, [target('a'), target('b', 'failure')], jobId(2));
      expect((await store.findJob(JOB))?.notify).toEqual([target('a'), target('b', 'failure')]);
      expect(await listed(scene)).toEqual([]);
      await scene.move(['running'], 'failed', JOB, 'why');
      await scene.move(['running'], 'failed', JOB, 'again');
      await scene.move(['running'], 'cancelled', jobId(2));
      expect(await listed(scene, JOB)).toEqual(['job.failed a', 'job.failed b', 'job.failed t']);
      expect(await listed(scene, jobId(2))).toEqual(['job.cancelled a']);
      expect(await store.listNotices({ tenant: 'acme', job: JOB, limit: 1 })).toMatchObject([
        { tenant: 'acme', job: JOB, name: 'primes', reason: 'why', at: 9_000, attempts: 0, nextAt: 9_000, error: null },
      ]);
      expect(await store.listNotices({ tenant: 'other', limit: 9 })).toEqual([]);
    });

    it('stores one with the seal, also if that is repeated', async () => {
      const scene = await Scene.open(open);
      await scene.enrolled('a');
      await running(scene, [target('a'), target('b', 'failure')]);
      await scene.one(scene.vote(await scene.lease('a'), 'accept'));
      const manifest = { job: JOB, body: '{}', signature: '0'.repeat(128), sealedAt: 5_000 };
      expect([await scene.store.seal(manifest, scene.epoch()), await scene.store.seal(manifest, scene.epoch())]).toEqual([true, true]);
      expect(await listed(scene)).toEqual(['job.done a']);
    });

    it('stores none for the coordinator’s own jobs, or for a skipped step', async () => {
      const scene = await Scene.open(open);
      await scene.store.setTenantPolicy('acme', { ...DEFAULT_POLICY, notify: [target('t')] }, 0);
      const jobs = { [privateJobId(jobId(1))]: {}, [jobId(2)]: { deployment: jobId(9) }, [jobId(3)]: { build: {} }, [jobId(4)]: {} };
      for (const [id, changes] of Object.entries(jobs)) {
        await running(scene, [], id, changes);
        expect(await scene.move(['running'], 'cancelled', id, id === jobId(4) ? SKIPPED : null)).toBe(true);
      }
      expect(await listed(scene)).toEqual([]);
    });

    it('gives a due one to one of several claims, and ignores the failure of a claim that has expired', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await running(scene, [target('a')]);
      await scene.move(['running'], 'failed');
      expect([await store.claimNotice(8_999, 20_000, []), await store.claimNotice(9_000, 20_000, ['acme a'])]).toEqual([null, null]);
      const claims = (await Promise.all([1, 2, 3].map(() => store.claimNotice(9_000, 20_000, ['other a'])))).filter(Boolean);
      expect(claims).toMatchObject([{ attempts: 1, target: target('a') }]);
      const id = claims[0]?.id ?? '';
      expect(await store.claimNotice(20_000, 40_000, [])).toMatchObject({ id, attempts: 2 });
      await store.settleNotice({ id, attempts: 1, nextAt: 1, error: 'late' });
      expect(await store.listNotices({ limit: 1 })).toMatchObject([{ nextAt: 40_000, error: null }]);
      await store.settleNotice({ id, attempts: 1, nextAt: null, error: null });
      await store.settleNotice({ id, attempts: 2, nextAt: 1, error: 'after the delivery' });
      expect(await store.listNotices({ limit: 1 })).toMatchObject([{ nextAt: null, error: null }]);
    });

    it('keeps a pending one of a deleted job, and prunes it once it is settled', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      for (const id of [jobId(1), jobId(2)]) {
        await running(scene, [target('a')], id);
        await scene.move(['running'], 'failed', id);
      }
      await store.deleteJobs({ ids: [jobId(1)] }, 10_000);
      await store.pruneNotices(10_000);
      const notices = await store.listNotices({ limit: 9 });
      expect(notices).toHaveLength(2);
      for (const { id } of notices) await store.settleNotice({ id, attempts: 0, nextAt: null, error: 'gone\0' });
      await store.pruneNotices(9_000);
      expect(await store.listNotices({ limit: 9 })).toMatchObject([{ job: jobId(2) }]);
      await store.pruneNotices(9_001);
      expect(await listed(scene)).toEqual([]);
    });
  });
}
