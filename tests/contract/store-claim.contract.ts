import { describe, expect, it } from 'vitest';

import { STOPPING_MS } from '#store/rules/quota.ts';
import { fenceText } from '#contract/primitives.ts';
import { LINK_SESSION } from '#contract/api/person.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { Candidate } from '#store/claims.ts';

import { greedy, JOB, jobId, object, type OpenStore, Scene, spec } from './store-scene.ts';

export function storeClaimContract(open: OpenStore): void {
  describe('a claim', () => {
    it('leases the attempts that shards need, with fences of the current epoch', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 2 }, quorum: 2, priority: 7 });
      const seen: Candidate[] = [];
      const leases = await scene.claim(['a', 'b', 'c'], {
        place: (candidates) => {
          seen.push(...candidates);
          return greedy(['a', 'b', 'c'])(candidates);
        },
      });
      const [first, second] = await scene.store.shardsOf(JOB);
      const partition = partitionOf(JOB);
      const candidate = { job: JOB, partition, wanted: 2, priority: 7, barred: [] };
      expect(seen).toEqual([
        { ...candidate, shardId: first?.id, index: 0 },
        { ...candidate, shardId: second?.id, index: 1 },
      ]);
      expect(leases.map(({ fence, ...lease }) => [fence.epoch, lease])).toEqual(
        [
          [first, 'a'],
          [first, 'b'],
          [second, 'a'],
          [second, 'b'],
        ].map(([shard, device]) => [
          scene.epoch(),
          { job: JOB, partition, shardId: (shard as typeof first)?.id, index: (shard as typeof first)?.index, device },
        ]),
      );
      expect(new Set(leases.map(({ fence }) => fence.seq)).size).toBe(4);
      for (const shard of [first, second]) expect(shard).toMatchObject({ state: 'leased', wanted: 0 });
      expect(await scene.store.attemptsOf(JOB, null)).toEqual(
        leases.map(({ fence, job, shardId, index, device }) => ({
          fence,
          job,
          shardId,
          index,
          device,
          state: 'leased',
          leasedAt: 2_000,
          endedAt: null,
          reason: null,
        })),
      );
      expect(await scene.claim(['d'])).toEqual([]);
    });

    describe('of a tenant with a quota', () => {
      const other = jobId(2);

      const ann = { tenant: 'acme', name: 'ann' };

      async function limited(quota: { maxRunning?: number; maxGpus?: number }): Promise<Scene> {
        const scene = await Scene.open(open);
        await scene.store.setTenantPolicy('acme', { weight: 1, maxRunning: null, maxGpus: null, ...quota }, 1);
        return scene;
      }

      it('never exceeds it, however many coordinators claim at once', async () => {
        const scene = await limited({ maxRunning: 5 });
        await scene.runningJob({ shards: { count: 20 }, quorum: 1 });
        await scene.runningJob({ shards: { count: 20 }, quorum: 1 }, { id: other });
        await scene.runningJob({ shards: { count: 3 }, quorum: 1 }, { id: jobId(3), tenant: 'ajax' });
        const claims = ['a', 'b', 'c', 'd'].map((device) => scene.claim([device], { limit: 12 }));
        const leases = (await Promise.all(claims)).flat();
        const more = await scene.claim(['e']);
        const ofAcme = [...leases, ...more].filter(({ job }) => job !== jobId(3));
        expect(ofAcme).toHaveLength(5);
        expect([...leases, ...more]).toHaveLength(8);
      });

      it.for([{ server: { order: { model: 'm' } } }, { forServer: true }])('neither counts nor holds back a job with %j', async (mark) => {
        const scene = await limited({ maxRunning: 1 });
        const marked = { ...spec({ shards: { count: 2 }, quorum: 1 }), ...mark };
        await scene.store.createJob({ id: other, tenant: 'acme', submittedBy: 'ann', spec: marked, at: 1_000 }, scene.epoch(other));
        await scene.move(['queued'], 'running', other);
        expect(await scene.claim(['a'], { limit: 1 })).toMatchObject([{ job: other }]);
        await scene.runningJob({ shards: { count: 9 }, quorum: 1 });
        expect((await scene.claim(['b'])).map(({ job }) => job).sort()).toEqual([JOB, other].sort());
      });

      it('reports the remaining quota to placement, and frees it when attempts end or are lost', async () => {
        const scene = await limited({ maxRunning: 3 });
        await scene.runningJob({ shards: { count: 9 }, quorum: 1 });
        await scene.runningJob({ quorum: 1 }, { id: other });
        const remaining: unknown[] = [];
        const claim = (device: string) =>
          scene.claim([device], {
            place(candidates, quotas) {
              remaining.push(...Array.from(quotas.values(), ({ limit, used }) => limit - used));
              return greedy([device])(candidates);
            },
          });
        const [first, second, third] = await claim('a');
        if (!first || !second || !third) throw new Error('three leases were expected');
        await scene.store.commit([scene.vote(first, 'accept'), scene.end(second, 'suspect')]);
        expect(await claim('b')).toHaveLength(2);
        expect(await claim('c')).toEqual([]);
        await scene.move(['running'], 'cancelled');
        expect(await claim('d')).toMatchObject([{ job: other }]);
        expect(remaining).toEqual([3, 2, 0, 3]);
      });

      it.each([
        ['maxRunning', 1],
        ['maxCores', 1],
        ['maxGpus', 0],
        ['matlab', 0],
      ])('a suspended attempt under a limit of %s lets %i more start', async (limit, more) => {
        const scene = await limited({ ...(limit === 'maxRunning' && { maxRunning: 1 }), ...(limit === 'maxGpus' && { maxGpus: 1 }) });
        if (limit === 'maxCores') await scene.store.changePersonLimits(ann, { maxCores: 1 });
        await scene.store.setCountedResource('matlab', limit === 'matlab' ? 1 : 9);
        await scene.runningJob({ shards: { count: 9 }, quorum: 1, resources: { gpu: { count: 1 }, uses: { matlab: 1 } } });
        const first = await scene.lease('a');
        await scene.one(scene.hold(first, true, 3_000));
        expect(await scene.claim(['b'])).toHaveLength(more);
        expect(await scene.one(scene.hold(first, false, 4_000))).toMatchObject({ applied: true });
        expect(await scene.claim(['c'])).toEqual([]);
      });

      it('keeps a person within their cores and priority, and leaves the same name in another tenant alone', async () => {
        const scene = await limited({});
        const wanted = { shards: { count: 9 }, quorum: 1, resources: { cores: 0.1 }, priority: 9 };
        const { spec } = await scene.runningJob(wanted);
        await scene.store.changePersonLimits(ann, { maxCores: 1 });
        expect(await scene.store.changePersonLimits(ann, { maxPriority: -1 })).toEqual([JOB]);
        await scene.store.createJob({ id: other, tenant: 'acme', submittedBy: `ann${LINK_SESSION}`, spec, at: 1_000 }, scene.epoch(other));
        await scene.move(['queued'], 'running', other);
        await scene.runningJob(wanted, { id: jobId(3), tenant: 'ajax' });
        const rows = await Promise.all([JOB, other, jobId(3)].map((id) => scene.store.findJob(id)));
        expect(rows.map((row) => row?.priority)).toEqual([-1, -1, 9]);
        const claims = await Promise.all(['a', 'b', 'c'].map((device) => scene.claim([device], { limit: 9 })));
        expect([...claims.flat(), ...(await scene.claim(['d']))]).toHaveLength(10 + 9);
        await scene.store.changePersonLimits(ann, { maxCores: null });
        expect((await scene.store.personLimits())(ann)).toEqual({ maxPriority: -1 });
        expect(await scene.claim(['e'])).toHaveLength(8);
      });

      it('leases the build of a person who has no cores left, because colleagues may wait for it', async () => {
        const scene = await limited({});
        const { spec } = await scene.runningJob({ shards: { count: 1 }, quorum: 1 });
        await scene.store.changePersonLimits(ann, { maxCores: 0 });
        const build = { id: other, tenant: 'acme', submittedBy: 'ann', spec: { ...spec, build: {} }, at: 1_000 };
        await scene.store.createJob(build, scene.epoch(other));
        await scene.move(['queued'], 'running', other);
        expect(await scene.claim(['a'])).toMatchObject([{ job: other }]);
      });

      it('keeps all tenants within a counted resource, which suspect attempts and paused jobs still hold', async () => {
        const scene = await limited({});
        const wanted = { shards: { count: 9 }, quorum: 1, resources: { uses: { matlab: 2 } } };
        await scene.runningJob(wanted);
        await scene.runningJob(wanted, { id: other, tenant: 'ajax' });
        expect(await scene.claim(['a'])).toEqual([]);
        await scene.store.setCountedResource('matlab', 5);
        const leases = (await Promise.all(['a', 'b', 'c', 'd'].map((device) => scene.claim([device], { limit: 9 })))).flat();
        expect(leases).toHaveLength(2);
        const first = leases[0] ?? expect.unreachable();
        await scene.one(scene.end(first, 'suspect'));
        await scene.move(['running'], 'paused', first.job);
        expect(await scene.claim(['e'])).toEqual([]);
        expect((await scene.store.quotasOf([JOB])).exhausted(JOB)).toMatchObject([{ name: 'matlab', used: 4, limit: 5 }]);
        await scene.one(scene.end(first, 'expired'));
        await scene.store.confirmEnd('e', first.fence);
        expect(await scene.claim(['e'])).toEqual([]);
        await scene.store.confirmEnd(first.device, first.fence);
        await scene.store.setCountedResource('matlab', 1);
        expect(await scene.claim(['e'])).toEqual([]);
        await scene.store.setCountedResource('matlab', 4);
        expect(await scene.claim(['e'])).toHaveLength(1);
      });

      it('keeps the counted resources of a cancelled job until a deadline, unless the end is confirmed', async () => {
        const scene = await limited({});
        await scene.store.setCountedResource('matlab', 3);
        await scene.runningJob({ shards: { count: 99 }, quorum: 1, resources: { uses: { matlab: 1 } } });
        const [first = expect.unreachable()] = await scene.claim(['a']);
        await scene.store.confirmEnd('a', first.fence);
        await scene.move(['running'], 'cancelled');
        const deadline = ((await scene.store.findJob(JOB))?.finishedAt ?? 0) + STOPPING_MS;
        expect(await scene.store.resourceUsers(deadline)).toMatchObject([{ id: JOB, running: 0, stopping: 2 }]);
        expect([await scene.store.resourceUsers(deadline + 1), await scene.store.resourceUsers()]).toEqual([[], []]);
      });

      it('counts the GPUs of its attempts, and does not limit other jobs', async () => {
        const scene = await limited({ maxGpus: 5 });
        await scene.runningJob({ shards: { count: 9 }, quorum: 1, resources: { gpu: { count: 2 } }, priority: 1 });
        await scene.runningJob({ shards: { count: 2 }, quorum: 1 }, { id: other });
        const leases = await scene.claim(['a']);
        expect(leases.map(({ job }) => job)).toEqual([JOB, JOB, other, other]);
        expect(await scene.claim(['b'])).toEqual([]);
        await scene.store.setTenantPolicy('acme', { weight: 1, maxRunning: null, maxGpus: null }, 2);
        expect(await scene.claim(['b'])).toHaveLength(7);
      });
    });

    it('sees running jobs only, and only those of its partitions', async () => {
      const scene = await Scene.open(open);
      await scene.queuedJob();
      expect(await scene.claim(['a'])).toEqual([]);
      await scene.move(['queued'], 'running');
      await scene.move(['running'], 'paused');
      expect(await scene.claim(['a'])).toEqual([]);
      await scene.move(['paused'], 'running');
      const all = scene.epochs;
      scene.epochs = new Map([...all].filter(([partition]) => partition !== partitionOf(JOB)));
      expect(await scene.claim(['a'])).toEqual([]);
      scene.epochs = new Map([[partitionOf(JOB), all.get(partitionOf(JOB)) ?? 0]]);
      expect(await scene.claim(['a'])).toHaveLength(1);
    });

    it('does nothing without devices, partitions or a limit', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob();
      expect(await scene.claim([])).toEqual([]);
      expect(await scene.claim(['a'], { limit: 0 })).toEqual([]);
      expect(await scene.claim(['a'], { place: () => [] })).toEqual([]);
      expect(await scene.store.claim({ epochs: new Map(), devices: ['a'], limit: 9, at: 1, place: greedy(['a']) })).toEqual([]);
      expect(await scene.shard()).toMatchObject({ state: 'pending', wanted: 2 });
    });

    it('claims higher priorities first, then earlier jobs, then lower shards, up to its limit', async () => {
      const scene = await Scene.open(open);
      const job = (n: number, priority: number, at: number) =>
        scene.runningJob({ shards: { count: 2 }, quorum: 1, priority }, { id: jobId(n), at });
      await job(1, 0, 500);
      await job(2, 0, 400);
      await job(3, 5, 600);
      await job(4, -1, 100);
      const order = async (limit: number) => (await scene.claim(['a'], { limit })).map((lease) => [lease.job, lease.index]);
      expect(await order(3)).toEqual([
        [jobId(3), 0],
        [jobId(3), 1],
        [jobId(2), 0],
      ]);
      expect(await order(9)).toEqual([
        [jobId(2), 1],
        [jobId(1), 0],
        [jobId(1), 1],
        [jobId(4), 0],
        [jobId(4), 1],
      ]);
    });

    it('bars devices with a live attempt or a vote, refused or not; not those that expired or failed', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ quorum: 9, maxFailures: 9 });
      const devices = ['leased', 'suspect', 'voted', 'refused', 'expired', 'failed', 'released'];
      const leases = await scene.claim(devices);
      const of = (device: string) => {
        const lease = leases.find((each) => each.device === device);
        if (!lease) throw new Error(`no lease of ${device}`);
        return lease;
      };
      await scene.store.commit([
        scene.end(of('suspect'), 'suspect'),
        scene.vote(of('voted')),
        scene.refuse(of('refused')),
        scene.end(of('expired'), 'expired'),
        scene.end(of('failed'), 'failed'),
        scene.end(of('released'), 'released'),
      ]);
      const again = await scene.claim(devices, {
        place: (candidates) => {
          expect(candidates.map(({ barred }) => [...barred].sort())).toEqual([['leased', 'refused', 'suspect', 'voted']]);
          return greedy(devices)(candidates);
        },
      });
      expect(again.map(({ device }) => device)).toEqual(['expired', 'failed', 'released']);
    });

    it('skips shards that none of its devices may run', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 5 }, quorum: 2 });
      expect((await scene.claim(['a'], { limit: 3 })).map(({ index }) => index)).toEqual([0, 1, 2]);
      expect((await scene.claim(['a'], { limit: 1 })).map(({ index }) => index)).toEqual([3]);
      expect((await scene.claim(['a', 'a', 'b'], { limit: 2, place: greedy(['b']) })).map(({ index }) => index)).toEqual([0, 1]);
      expect((await scene.claim(['a', 'b'])).map(({ index, device }) => [index, device])).toEqual([
        [2, 'b'],
        [3, 'b'],
        [4, 'a'],
        [4, 'b'],
      ]);
      expect(await scene.claim(['a', 'b'])).toEqual([]);
    });

    it('ignores assignments that the placement should not have made', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 2 }, quorum: 2 });
      await scene.claim(['a'], { limit: 1 });
      const leases = await scene.claim(['a', 'b', 'c', 'd'], {
        place: ([first, second]) => {
          if (!first || !second) throw new Error('candidates are missing');
          return [
            { shardId: 0, device: 'a' },
            { shardId: first.shardId, device: 'a' },
            { shardId: first.shardId, device: 'b' },
            { shardId: first.shardId, device: 'c' },
            { shardId: second.shardId, device: 'd' },
            { shardId: second.shardId, device: 'd' },
          ];
        },
      });
      expect(leases.map(({ index, device }) => [index, device])).toEqual([
        [0, 'b'],
        [1, 'd'],
      ]);
      expect((await scene.store.shardsOf(JOB)).map(({ wanted }) => wanted)).toEqual([0, 1]);
    });

    it('leases to a device that was not offered if the job accepts any machine', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ quorum: 2 });
      await scene.runningJob({ trust: { quorum: 2, homogeneous: 'cpu' } }, { id: jobId(2) });
      const alike = { cpu: 'x', gpu: null };
      const classes = new Map([['a', alike], ['late', alike]]); // prettier-ignore
      const leases = await scene.claim(['a'], { classes, place: greedy(['late']) });
      expect(leases.map(({ job, device }) => [job, device])).toEqual([[JOB, 'late']]);
      // It now has an attempt of the first shard, whichever devices are offered.
      expect((await scene.claim(['a'], { classes, place: greedy(['late', 'a']) })).map(({ device }) => device)).toEqual(['a', 'a']);
    });

    it('leaves the shards that a placement skips to the next claim', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 5 }, quorum: 2, merge: { module: object('merge') } });
      const place = (candidates: readonly Candidate[]) => greedy(['a'])(candidates.filter(({ index }) => index % 2 === 1));
      expect((await scene.claim(['a'], { place })).map(({ index }) => index)).toEqual([1, 3]);
      const shards = await scene.store.shardsOf(JOB);
      expect(shards.map(({ state, wanted }) => `${state} ${wanted}`)).toEqual([
        'pending 2',
        'leased 1',
        'pending 2',
        'leased 1',
        'pending 2',
        'blocked 2',
      ]);
      expect((await scene.store.tallyJobs([JOB])).get(JOB)?.counts).toMatchObject({ pending: 3, leased: 2, blocked: 1 });
      expect(await scene.store.shardsOf(JOB, { from: 2, to: 5 })).toEqual(shards.slice(2, 5));
      expect(await scene.store.shardsOf(JOB, 4)).toEqual([shards[4]]);
      expect((await scene.claim(['a'], { limit: 2 })).map(({ index }) => index)).toEqual([0, 2]);
      expect((await scene.claim(['a'])).map(({ shardId }) => shardId)).toEqual([shards[4]?.id]);
    });

    it('binds a shard to the class of its first machine, with votes taking precedence over attempts', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ trust: { quorum: 2, homogeneous: 'cpu' } });
      const of = (cpu: string | null) => ({ cpu, gpu: 'all alike' });
      const classes = new Map(Object.entries({ a1: of('a'), a2: of('a'), b1: of('b'), b2: of('b'), unknown: of(null) }));
      const claim = (...devices: string[]) => scene.claim(devices, { classes });
      expect(await claim('unknown')).toEqual([]);
      // The placement picks a1 and b1, but a shard has one class even within one claim.
      const [first, ...others] = await claim('a1', 'b1');
      if (!first) throw new Error('nothing leased');
      expect([first.device, first.machineClass, others]).toEqual(['a1', 'a', []]);
      expect(await claim('b1', 'b2')).toEqual([]);
      await scene.store.commit([scene.end(first, 'expired')]);
      const second = await claim('b1');
      expect(second.map(({ device, machineClass }) => [device, machineClass])).toEqual([['b1', 'b']]);
      // The first device votes after all, so its class counts from now on.
      await scene.one(scene.vote(first, 'another', { machineClass: 'a' }));
      expect(await claim('b2')).toEqual([]);
      expect((await claim('b2', 'a2')).map(({ device }) => device)).toEqual(['a2']);
      expect((await scene.store.attemptsOf(JOB, 0)).map(({ machineClass }) => machineClass)).toEqual(['a', 'b', 'a']);
      expect((await scene.store.votesOf(JOB, 0)).map(({ machineClass }) => machineClass)).toEqual(['a']);
    });

    it('leases nothing when the placement fails', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob();
      const failing = scene.claim(['a'], {
        place: () => {
          throw new Error('no idea');
        },
      });
      await expect(failing).rejects.toThrow('no idea');
      expect(await scene.shard()).toMatchObject({ state: 'pending', wanted: 2 });
      expect(await scene.claim(['a'])).toHaveLength(1);
    });

    it('never leases more than needed, nor a shard twice to one device, under concurrency', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 60 }, quorum: 3 });
      await scene.runningJob({ shards: { count: 60 }, quorum: 3 }, { id: jobId(2) });
      const devices = ['a', 'b', 'c', 'd', 'e'];
      const claimAll = async (offset: number): Promise<void> => {
        const mine = devices.map((_, n) => devices[(n + offset) % devices.length] ?? '');
        // An empty claim may mean that other claims hold the locks. The last round below runs alone.
        for (let round = 0; round < 30; round++) await scene.claim(mine, { limit: 7 });
      };
      await Promise.all([claimAll(0), claimAll(1), claimAll(2), claimAll(3)]);
      await scene.claim(devices);
      for (const job of [JOB, jobId(2)]) {
        for (const shard of await scene.store.shardsOf(job)) {
          const leased = (await scene.store.attemptsOf(job, shard.index)).map(({ device }) => device);
          expect(shard.wanted).toBe(0);
          expect(leased).toHaveLength(3);
          expect(new Set(leased).size).toBe(3);
        }
      }
      const fences = [...(await scene.store.attemptsOf(JOB, null)), ...(await scene.store.attemptsOf(jobId(2), null))].map(({ fence }) =>
        fenceText(fence),
      );
      expect(new Set(fences).size).toBe(360);
    });
  });
}
