import { describe, expect, it } from 'vitest';

import { logLeaf } from '#contract/receipts/log-leaf.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { Change, ReputationUpdate } from '#store/changes.ts';
import type { Lease } from '#store/claims.ts';

import { JOB, object, type OpenStore, Scene } from './store-scene.ts';

const APP = object('m').sha256;

/**
 * Sets up one shard of a job that uses reputation, and five devices: two of one owner, one of another, one without an owner, and a trusted
 * one.
 */
async function reputationScene(open: OpenStore): Promise<Scene> {
  const scene = await Scene.open(open);
  await enrol(scene, 'ann-1', { owner: 'ann' });
  await enrol(scene, 'ann-2', { owner: 'ann' });
  await enrol(scene, 'ben', { owner: 'ben' });
  await enrol(scene, 'cid', {});
  await enrol(scene, 'core', { trusted: true });
  await scene.runningJob({ trust: { maxError: 1e-3 } });
  return scene;
}

async function enrol(scene: Scene, name: string, who: { owner?: string; trusted?: boolean }): Promise<void> {
  const hash = `token of ${name}`;
  await scene.store.createEnrolmentToken({ hash, name, uses: 1, expiresAt: 10_000, createdAt: 0, ...who });
  expect(await scene.store.enrol(hash, { id: name, name, publicKey: `key of ${name}` }, 1_000)).not.toBeNull();
}

function voteWithUpdates(
  scene: Scene,
  lease: Lease,
  decision: 'none' | 'another' | 'core' | 'accept',
  updates: readonly ReputationUpdate[],
): Change {
  const change = scene.vote(lease, decision === 'core' ? 'none' : decision);
  return change.type === 'vote' ? { ...change, decision, reputationUpdates: { app: APP, updates } } : change;
}

function reopen(scene: Scene, lease: Lease, core: 'audit' | 'dispute' | null): Change {
  const { partition, job, shardId } = lease;
  return { type: 'reopen', partition, epoch: scene.epoch(job), job, shardId, core, at: 5_000 };
}

const ALL = ['ann-1', 'ann-2', 'ben', 'cid', 'core'];

export function storeTrustContract(open: OpenStore): void {
  describe('devices', () => {
    it('get the principal and the trust of their token', async () => {
      const { store } = await reputationScene(open);
      const who = (await store.listDevices()).map(({ id, principal, trusted }) => [id, principal, trusted]);
      expect(who).toEqual([
        ['ann-1', 'owner:ann', false],
        ['ann-2', 'owner:ann', false],
        ['ben', 'owner:ben', false],
        ['cid', 'token:token of cid', false],
        ['core', 'token:token of core', true],
      ]);
    });
  });

  describe('a shard of a job that uses reputation', () => {
    it('needs one attempt, and after a vote another from a different principal', async () => {
      const scene = await reputationScene(open);
      const first = await scene.lease('ann-1');
      expect(await scene.shard()).toMatchObject({ state: 'leased', wanted: 0, coreOnly: false });
      expect(await scene.one(scene.vote(first, 'another'))).toMatchObject({ applied: true, shardState: 'voting' });
      expect(await scene.claim(['ann-1', 'ann-2'])).toEqual([]);
      const seen: { barred: readonly string[]; again: boolean | undefined }[] = [];
      const place = (candidates: readonly { barred: readonly string[]; again?: boolean; shardId: number }[]) => {
        seen.push(...candidates.map(({ barred, again }) => ({ barred: barred.toSorted(), again })));
        return candidates.map(({ shardId }) => ({ shardId, device: 'ben' }));
      };
      expect(await scene.claim(ALL, { place })).toMatchObject([{ device: 'ben' }]);
      expect(seen).toEqual([{ barred: ['ann-1', 'ann-2'], again: true }]);
    });

    it('goes only to a trusted device after a dispute, and records the findings', async () => {
      const scene = await reputationScene(open);
      const first = await scene.lease('ann-1');
      expect(await scene.one(voteWithUpdates(scene, first, 'core', []))).toMatchObject({ shardState: 'voting' });
      expect(await scene.shard()).toMatchObject({ wanted: 1, coreOnly: true });
      expect(await scene.claim(['ann-2', 'ben', 'cid'])).toEqual([]);
      expect(await scene.store.listShardAudits([JOB], 1_000)).toEqual([
        { job: JOB, index: 0, reason: 'dispute', openedAt: 3_000, wrong: null },
      ]);
      const core = await scene.lease('core');
      await scene.one(voteWithUpdates(scene, core, 'accept', [{ device: 'ann-1', kind: 'strike', why: 'wrong' }]));
      expect(await scene.shard()).toMatchObject({ state: 'provisional', coreOnly: false });
      expect(await scene.store.listShardAudits([JOB], 1_000)).toEqual([
        { job: JOB, index: 0, reason: 'dispute', openedAt: 3_000, wrong: ['ann-1'] },
      ]);
    });

    it("can be accepted with a different output than the last vote's", async () => {
      const scene = await reputationScene(open);
      const change = scene.vote(await scene.lease('ann-1'), 'accept');
      const accepted = object('of somebody else', 7);
      await scene.one(change.type === 'vote' ? { ...change, accepted } : change);
      expect(await scene.shard()).toMatchObject({ state: 'provisional', output: accepted });
    });

    it('is not leased to a quarantined device until it is pardoned', async () => {
      const scene = await reputationScene(open);
      const updates = [{ device: 'ben', kind: 'quarantine', why: 'it lied' }] as const;
      await scene.one(voteWithUpdates(scene, await scene.lease('ann-1'), 'another', updates));
      expect(await scene.claim(['ben'])).toEqual([]);
      expect(await scene.store.pardon('ben', APP, 6_000)).toBe(true);
      expect(await scene.store.pardon('ben', APP, 7_000)).toBe(false);
      expect((await scene.store.findDevice('ben'))?.pardons).toEqual({ [APP]: 7_000 });
      expect(await scene.store.reputations({ device: 'ben' })).toEqual([
        { app: APP, device: 'ben', a: 0.8, b: 0.2, results: 0, strikes: 0, quarantine: null, updatedAt: 6_000 },
      ]);
      expect(await scene.claim(['ben'])).toHaveLength(1);
    });
  });

  describe('a vote', () => {
    it('keeps its position in the batch that its device signed', async () => {
      const scene = await reputationScene(open);
      const batch = { size: 3, index: 1, proof: ['a'.repeat(64), 'b'.repeat(64)] };
      const lease = await scene.lease('ann-1');
      await scene.one(scene.vote(lease, 'another', { batch }));
      expect(await scene.store.votesOf(JOB, 0)).toEqual([scene.voteRow(lease, { batch })]);
      const active = await scene.store.activateJob(JOB, scene.epoch());
      expect(active?.votes).toEqual([scene.voteRow(lease, { batch })]);
    });

    it('of a batch keeps the hashes of the whole batch, however many of its votes are written together', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 3 }, quorum: 2 });
      const leases = await scene.claim(['a']);
      const leaves = new Uint8Array(3 * 32).map((_, n) => n);
      const signed = leases.map((lease, index) => ({ lease, changes: { signature: 'f'.repeat(128), batch: { leaves, index } } }));
      const [first, second, third] = signed.map(({ lease, changes }) => scene.vote(lease, 'none', changes));
      if (first === undefined || second === undefined || third === undefined) throw new Error('three leases are missing');
      await scene.store.commit([first, second]);
      await scene.store.commit([third]);
      expect(await scene.store.votesOf(JOB, null)).toEqual(signed.map(({ lease, changes }) => scene.voteRow(lease, changes)));
    });
  });

  describe('accepting without another vote', () => {
    it('requires the votes that it depends on, and is idempotent', async () => {
      const scene = await reputationScene(open);
      const first = await scene.lease('ann-1');
      await scene.one(voteWithUpdates(scene, first, 'core', []));
      const { partition, job, shardId } = first;
      const output = object('of somebody else', 7);
      const accept = (restsOn: number): Change => ({ type: 'accept', partition, epoch: scene.epoch(job), job, shardId, output, restsOn });
      expect(await scene.one(accept(2))).toMatchObject({ applied: false, forgotten: true });
      for (let times = 0; times < 2; times++)
        expect(await scene.one(accept(1))).toMatchObject({ applied: true, shardState: 'provisional' });
      expect(await scene.shard()).toMatchObject({ state: 'provisional', wanted: 0, output, coreOnly: false });
      expect(await scene.claim(ALL)).toEqual([]);
      expect(await scene.store.listShardAudits([JOB], 1_000)).toMatchObject([{ wrong: null }]);
    });
  });

  describe('reopening', () => {
    it('returns an accepted shard to voting for one more attempt, on a trusted device if requested', async () => {
      const scene = await reputationScene(open);
      const first = await scene.lease('ann-1');
      await scene.one(scene.vote(first, 'accept'));
      expect(await scene.one(reopen(scene, first, null))).toEqual({ applied: true, shardState: 'voting', failures: 0 });
      expect(await scene.shard()).toMatchObject({ state: 'voting', wanted: 1, output: null, coreOnly: false });
      expect(await scene.store.listShardAudits([JOB], 1_000)).toEqual([]);
      await scene.one(scene.vote(await scene.lease('ben'), 'accept'));
      await scene.one(reopen(scene, first, 'audit'));
      expect(await scene.shard()).toMatchObject({ state: 'voting', wanted: 1, coreOnly: true });
      expect(await scene.store.listShardAudits([JOB], 1_000)).toMatchObject([{ reason: 'audit', wrong: null }]);
    });

    it('opens only one audit when it is repeated', async () => {
      const scene = await reputationScene(open);
      const first = await scene.lease('ann-1');
      await scene.one(scene.vote(first, 'accept'));
      for (let times = 0; times < 2; times++) expect(await scene.one(reopen(scene, first, 'audit'))).toMatchObject({ applied: true });
      expect(await scene.store.listShardAudits([JOB], 1_000)).toMatchObject([{ reason: 'audit', wrong: null }]);
    });

    it('does not affect unaccepted shards or those of other partitions', async () => {
      const scene = await reputationScene(open);
      const lease = await scene.lease('ann-1');
      expect(await scene.one(reopen(scene, lease, null))).toMatchObject({ applied: false, shardState: 'leased' });
      await scene.one(scene.vote(lease, 'accept'));
      const foreign = { ...reopen(scene, lease, null), job: 'c0ffee00-0000-4000-8000-00000000ffff' } as Change;
      expect(await scene.one(foreign)).toMatchObject({ applied: false });
      expect(await scene.shard()).toMatchObject({ state: 'provisional' });
    });
  });

  describe('reputation updates', () => {
    it('are applied in order with the vote, and the new reputations are returned', async () => {
      const scene = await reputationScene(open);
      const updates: ReputationUpdate[] = [
        { device: 'ann-1', kind: 'voted' },
        { device: 'ann-1', kind: 'agreed' },
        { device: 'ben', kind: 'agreed' },
        { device: 'ben', kind: 'strike', why: 'it differed' },
      ];
      const outcome = await scene.one(voteWithUpdates(scene, await scene.lease('ann-1'), 'accept', updates));
      const reputations = [
        { app: APP, device: 'ann-1', a: 1.6, b: 0.2, results: 1, strikes: 0, quarantine: null, updatedAt: 3_000 },
        { app: APP, device: 'ben', a: 0.8, b: 1.2, results: 0, strikes: 1, quarantine: null, updatedAt: 3_000 },
      ];
      expect(outcome).toEqual({ applied: true, shardState: 'provisional', failures: 0, reputations });
      expect(await scene.store.reputations({ app: APP })).toEqual(reputations);
      expect(await scene.store.reputations({ device: 'ben' })).toEqual(reputations.slice(1));
      expect(await scene.store.reputations({ app: object('other').sha256 })).toEqual([]);
    });

    it('of a late or repeated vote are not applied', async () => {
      const scene = await reputationScene(open);
      const lease = await scene.lease('ann-1');
      const change = voteWithUpdates(scene, lease, 'accept', [{ device: 'ann-1', kind: 'voted' }]);
      await scene.store.commit([change]);
      await scene.store.commit([change]);
      expect(await scene.store.reputations({ app: APP })).toMatchObject([{ results: 1 }]);
    });

    it('of concurrent commits are all applied', async () => {
      const scene = await reputationScene(open);
      await scene.runningJob({ trust: { maxError: 1e-3 }, shards: { count: 40 } }, { id: 'c0ffee00-0000-4000-8000-0000000000aa' });
      const leases = await scene.claim(['cid']);
      expect(leases.length).toBe(41);
      const updates: ReputationUpdate[] = ALL.map((device) => ({ device, kind: 'agreed' }));
      await Promise.all(leases.map((lease) => scene.store.commit([voteWithUpdates(scene, lease, 'accept', updates)])));
      const reputations = await scene.store.reputations({ app: APP });
      expect(reputations.map(({ device }) => device)).toEqual(ALL);
      for (const { a } of reputations) expect(a).toBeCloseTo(0.8 + 41 * 0.8);
    });
  });

  describe('the manifest log', () => {
    const manifest = (job: string, n: number) => ({ job, body: `{"n":${n}}`, signature: `${n}`.padStart(128, '0'), sealedAt: 8_000 + n });

    it('grows by exactly one leaf per seal, even for concurrent or repeated seals', async () => {
      const scene = await Scene.open(open);
      const jobs = Array.from({ length: 6 }, (_, n) => `c0ffee00-0000-4000-8000-0000000000b${n}`);
      for (const id of jobs) {
        await scene.runningJob({ quorum: 1 }, { id });
        for (const lease of await scene.claim(['a'])) await scene.one(scene.vote(lease, 'accept'));
      }
      expect(await scene.store.manifestLog(0)).toEqual([]);
      expect(await scene.store.logPosition(JOB)).toBeNull();
      const seal = (id: string, n: number) => scene.store.seal(manifest(id, n), scene.epoch(id));
      expect(await Promise.all(jobs.map(seal))).toEqual(jobs.map(() => true));
      expect(await Promise.all(jobs.map(seal))).toEqual(jobs.map(() => true));
      const positions = await Promise.all(jobs.map((id) => scene.store.logPosition(id)));
      expect(positions.toSorted((a, b) => (a ?? -1) - (b ?? -1))).toEqual([0, 1, 2, 3, 4, 5]);
      const leaves = await scene.store.manifestLog(0);
      expect(leaves).toHaveLength(6);
      for (const [n, id] of jobs.entries()) expect(leaves[positions[n] ?? -1]).toEqual(new Uint8Array(logLeaf(manifest(id, n), sha256)));
      expect(await scene.store.manifestLog(1, 2)).toEqual(leaves.slice(1, 2));
    });

    it('is accompanied by the rule that decided each result', async () => {
      const scene = await reputationScene(open);
      await scene.one(scene.vote(await scene.lease('ann-1'), 'accept'));
      expect((await scene.shard()).decided).toBeUndefined();
      const decided = new Map([[0, { by: 'belief', belief: 0.999_125_5 } as const]]);
      await scene.store.noteDecided(JOB, scene.epoch(), decided);
      expect((await scene.shard()).decided).toEqual({ by: 'belief', belief: 0.999_125_5 });
      await scene.store.noteDecided(JOB, scene.epoch(), new Map([[0, null]]));
      expect((await scene.shard()).decided).toBeUndefined();
      await scene.store.noteDecided(JOB, scene.epoch(), decided);
      expect(await scene.store.seal(manifest(JOB, 1), scene.epoch())).toBe(true);
      // A sealed shard is immutable.
      await scene.store.noteDecided(JOB, scene.epoch(), new Map([[0, null]]));
      expect((await scene.shard()).decided).toEqual({ by: 'belief', belief: 0.999_125_5 });
    });

    it('counts the results that a trusted device decided', async () => {
      const scene = await reputationScene(open);
      await scene.one(scene.vote(await scene.lease('ann-1'), 'accept'));
      const byTrusted = async () => (await scene.store.tallyJobs([JOB])).get(JOB)?.byTrusted;
      expect(await byTrusted()).toBeUndefined();
      await scene.store.noteDecided(JOB, scene.epoch(), new Map([[0, { by: 'core', belief: null }]]));
      expect(await byTrusted()).toBe(1);
    });
  });
}
