import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { jainIndex } from '#tests/support/jain-index.ts';
import { PlacementState } from '#actors/placement/placement.state.ts';
import type { Candidate } from '#store/claims.ts';

import { stateOf, candidate, job, leasesOf, node } from './scene.ts';

const NOW = { at: 0, random: () => 0 };

describe('placement', () => {
  it('gives each wanted attempt of a shard another device, the one with most free slots first', () => {
    const state = stateOf(node('a', { slots: 4 }), node('b', { slots: 4 }), node('c', { slots: 4 }));
    state.openJob(job('j'));
    const first = [candidate('j'), candidate('j')];
    const placed = state.place(first, NOW);
    expect(placed.map((p) => p.device)).toEqual(['a', 'b']);
    state.settle(leasesOf(first, placed));
    const next = [candidate('j', 3)];
    expect(state.place(next, NOW).map((p) => p.device)).toEqual(['c', 'a', 'b']);
  });

  it('stays with the worker of a slow machine that voted, although a spare attempt went to another', () => {
    const [slow, spare] = [node('slow'), node('spare')];
    const state = stateOf(slow, spare);
    const worker = job('j');
    state.openJob({ ...worker, demand: { ...worker.demand, followsWorker: true } });
    const lease = (barred: string[]) => {
      const shards = [candidate('j', 1, barred)];
      const leases = leasesOf(shards, state.place(shards, NOW));
      state.settle(leases);
      return leases;
    };
    const [first, second] = [lease(['spare']), lease(['slow'])];
    for (const { fence } of first) state.release(fence, { outcome: 'accepted', at: 0 });
    for (const { fence } of second) state.release(fence);
    slow.load = 1;
    expect(lease([])).toMatchObject([{ device: 'slow' }]);
  });

  it('stays with the only worker although another machine is better in every other way', () => {
    const [own, other] = [node('own', { site: 'far' }), node('other', { site: 'near' })];
    const state = stateOf(own, other);
    const { demand, ...worker } = job('j');
    state.openJob({ ...worker, demand: { ...demand, followsWorker: true, constraints: { ...demand.constraints, nearSites: ['near'] } } });
    const first = [candidate('j', 1, ['other'])];
    const leases = leasesOf(first, state.place(first, NOW));
    state.settle(leases);
    for (const { fence } of leases) state.release(fence, { outcome: 'accepted', at: 0 });
    own.load = 1;
    own.vitals = { ...own.vitals, celsius: demand.constraints.maxCelsius - 10 };
    other.vitals = { ...other.vitals, celsius: 20 };
    expect(state.place([candidate('j')], NOW)).toMatchObject([{ device: 'own' }]);
  });

  it('prefers the most recently seen of equal machines', () => {
    const [a, b, c] = [node('a'), node('b'), node('c')];
    const state = stateOf(a, b, c);
    state.openJob(job('j'));
    b.lastSeenAt = 2;
    c.lastSeenAt = 1;
    expect(state.place([candidate('j')], NOW).map(({ device }) => device)).toEqual(['b']);
  });

  it('fills machine by machine while work exceeds the request, also if capacity appears meanwhile', () => {
    const nodes = ['a', 'b', 'c', 'd', 'e', 'f'].map((id) => node(id, { slots: 4 }));
    const state = stateOf(...nodes);
    state.openJob(job('j'));
    for (const late of nodes.slice(2)) late.freeSlots = 0;
    const [draw] = state.draws(100, 0);
    for (const late of nodes.slice(2)) late.freeSlots = 4;
    const drawn = Array.from({ length: draw?.limit ?? 0 }, () => candidate('j'));
    expect(
      state
        .place(drawn, NOW)
        .map(({ device }) => device)
        .join(''),
    ).toBe('aaaabbbbccccdddd');
  });

  it('leaves out barred devices and goes on with the next shard', () => {
    const state = stateOf(node('a', { slots: 1 }));
    state.openJob(job('j'));
    const shards = [candidate('j', 1, ['a']), candidate('j')];
    expect(state.place(shards, NOW)).toEqual([{ shardId: shards[1]?.shardId, device: 'a' }]);
  });

  it('spreads shards while all of them fit, and otherwise fills machine by machine', () => {
    const few = stateOf(node('a', { slots: 4 }), node('b', { slots: 4 }), node('c', { slots: 4 }));
    few.openJob(job('j'));
    const spread = few.place([candidate('j', 1), candidate('j', 1), candidate('j', 1)], NOW);
    expect(spread.map(({ device }) => device)).toEqual(['a', 'b', 'c']);
    few.settle([]);
    const many = Array.from({ length: 12 }, () => candidate('j', 1));
    const filled = few.place(many, NOW);
    expect(filled.map(({ device }) => device).join('')).toBe('aaaabbbbcccc');
  });

  it('picks the second machine at random for shards that fill the fleet, and fills it too', () => {
    const state = stateOf(...['a', 'b', 'c', 'd'].map((id) => node(id, { slots: 2 })));
    state.openJob(job('j'));
    const draws = [0.99, 0.4];
    const two = Array.from({ length: 4 }, () => candidate('j', 2));
    const placed = state.place(two, { at: 0, random: () => draws.shift() ?? 0 });
    expect(placed.map(({ device }) => device).join('')).toBe('adadbcbc');
  });

  it('picks a separate random machine for each shard that is requested again', () => {
    const state = stateOf(...['a', 'b', 'c'].map((id) => node(id, { slots: 4 })));
    state.openJob(job('j'));
    const draws = [0.99, 0, 0.5];
    const again = Array.from({ length: 12 }, () => ({ ...candidate('j', 1), again: true }));
    const placed = state.place(again, { at: 0, random: () => draws.shift() ?? 0, limit: 3 });
    expect(placed.map(({ device }) => device)).toEqual(['c', 'a', 'b']);
  });

  it('picks one random machine for shards that already share their machines', () => {
    const state = stateOf(...['a', 'b', 'c', 'd'].map((id) => node(id, { slots: 2 })));
    state.openJob(job('j'));
    const draws = [0.99, 0];
    const further = [['a'], ['b'], ['a'], ['b'], ['a'], ['b'], ['a'], ['b']].map((barred) => candidate('j', 1, barred));
    const placed = state.place(further, { at: 0, random: () => draws.shift() ?? 0 });
    expect(placed.map(({ device }) => device).join('')).toBe('dadabcbc');
  });

  it('fills the last free slots of many large machines in one round', () => {
    const machines = Array.from({ length: 20 }, (_, n) => node(`m${n}`, { slots: 16, memoryBytes: 100 * 1024 ** 3 }));
    const state = stateOf(...machines);
    for (const machine of machines) machine.freeSlots = 1;
    state.openJob(job('j'));
    const asked = state.draws(100, 0).reduce((sum, draw) => sum + draw.limit, 0);
    expect(
      state.place(
        Array.from({ length: asked }, () => candidate('j')),
        { ...NOW, limit: 100 },
      ),
    ).toHaveLength(20);
  });

  it('starts no machine that a round could not fill, except the first', () => {
    const state = stateOf(...['a', 'b', 'c'].map((id) => node(id, { slots: 4 })));
    state.openJob(job('j'));
    const many = Array.from({ length: 12 }, () => candidate('j'));
    expect(state.place(many, { ...NOW, limit: 10 }).map(({ device }) => device)).toEqual(Array.from('aaaabbbb'));
    expect(state.place(many, { ...NOW, limit: 3 })).toHaveLength(3);
  });

  it('gives further attempts of a shard to a random machine, regardless of score', () => {
    const state = stateOf(node('a'), node('b'), node('c', { slots: 1 }));
    state.openJob(job('j'));
    expect(state.place([candidate('j', 1, ['a'])], { at: 0, random: () => 0.99 })).toMatchObject([{ device: 'c' }]);
  });

  it('prefers the more trusted, the nearer and the cooler machine', () => {
    const state = stateOf(node('a'), node('b'), node('c', { site: 'oslo' }, { celsius: 60 }), node('d', { site: 'oslo' }, { celsius: 40 }));
    state.openJob(job('j', { constraints: { nearSites: ['oslo'] } }));
    expect(state.place([candidate('j')], NOW)).toMatchObject([{ device: 'd' }]);
    const { app } = job('j').demand;
    state.reputations.set('b', app, { credibility: 1, quarantined: false });
    state.openJob(job('k'));
    expect(state.place([candidate('k')], NOW)).toMatchObject([{ device: 'b' }]);
    state.reputations.set('b', app, { credibility: 1, quarantined: true });
    expect(state.place([candidate('k')], NOW)).not.toMatchObject([{ device: 'b' }]);
  });

  it('keeps machines with GPUs for work that needs them', () => {
    const gpus = [{ name: 'L4', backend: 'cuda' as const, memoryBytes: 24 * 2 ** 30 }];
    const state = stateOf(node('a', { gpus }), node('b'));
    state.openJob(job('j'));
    expect(state.place([candidate('j')], NOW)).toMatchObject([{ device: 'b' }]);
  });

  it('releases assignments that did not become leases, also if the transaction ran twice', () => {
    const state = stateOf(node('a', { slots: 2 }));
    state.openJob(job('j', { resources: { cores: 2 } }));
    const shards = [candidate('j'), candidate('j')];
    state.place(shards, NOW);
    const placed = state.place(shards, NOW);
    expect(placed).toHaveLength(2);
    const [lease] = leasesOf(shards, placed);
    state.settle(lease === undefined ? [] : [lease]);
    expect(state.freeSlots()).toBe(1);
    expect(state.shares.usedBy('default')).toMatchObject({ slots: 1, cores: 2 });
    if (lease !== undefined) expect(state.release(lease.fence)?.demand.app).toBe('0'.repeat(64));
    expect(state.freeSlots()).toBe(2);
    expect(state.shares.usedBy('default')).toEqual({ slots: 0, cores: 0, memoryMiB: 0, gpus: 0 });
  });

  it('frees an attempt’s resources once when it votes, and learns its outcome later', () => {
    const machine = node('a', { slots: 1 });
    const state = stateOf(machine);
    state.openJob(job('j', { resources: { cores: 2 } }));
    const shards = [candidate('j')];
    const leases = leasesOf(shards, state.place(shards, NOW));
    state.settle(leases);
    const fences = leases.map(({ fence }) => fence);
    for (const _twice of [1, 2]) state.vacate(fences);
    expect([state.freeSlots(), machine.ledger.cores, state.shares.usedBy('default').slots]).toEqual([1, 0, 0]);
    expect(fences.map((fence) => state.release(fence)?.demand.app)).toEqual(['0'.repeat(64)]);
    expect([state.freeSlots(), machine.ledger.cores, state.shares.usedBy('default').slots]).toEqual([1, 0, 0]);
  });

  it('counts votes that wait to be recorded as slots once there are very many', () => {
    const state = stateOf(node('a', { slots: 4_000, cores: 4_000, memoryBytes: 2 ** 50 }));
    state.openJob(job('j'));
    const shards = Array.from({ length: 3_000 }, () => candidate('j'));
    const leases = leasesOf(shards, state.place(shards, NOW));
    state.settle(leases);
    state.vacate(leases.map(({ fence }) => fence));
    expect(state.freeSlots()).toBe(3_000);
    for (const { fence } of leases.slice(0, 1_500)) state.release(fence);
    expect(state.freeSlots()).toBe(4_000);
  });

  it('gives no slot twice when a session comes back with votes that were never recorded', () => {
    const state = new PlacementState();
    const fences = Array.from({ length: 6 }, (_, n) => ({ epoch: 1, seq: n + 1 }));
    // Two run, and four have voted.
    state.addNode(
      node('a', { slots: 2 }),
      fences.map((fence, index) => ({ fence, job: 'j', index })),
    );
    expect(state.freeSlots()).toBe(0);
    state.vacate(fences.slice(2));
    expect(state.freeSlots()).toBe(0);
    for (const fence of fences) state.release(fence);
    expect(state.freeSlots()).toBe(2);
  });

  it('counts the attempts of a reconnected session, also if their job opens later', () => {
    const state = new PlacementState();
    const fence = { epoch: 1, seq: 77 };
    const machine = node('a', { slots: 2, cores: 4 });
    state.addNode(machine, [{ fence, job: 'j', index: 0 }]);
    expect(state.freeSlots()).toBe(1);
    expect(machine.ledger.cores).toBe(0);
    state.openJob(job('j', { resources: { cores: 3 } }));
    expect(machine.ledger.cores).toBe(3);
    state.closeJob('j');
    state.release(fence);
    expect([machine.ledger.cores, state.freeSlots(), state.shares.usedBy('default').slots]).toEqual([0, 2, 0]);
  });

  it('releases everything that a session held when it ends', () => {
    const state = stateOf(node('a', { slots: 2 }));
    state.openJob(job('j'));
    const shards = [candidate('j')];
    state.settle(leasesOf(shards, state.place(shards, NOW)));
    state.removeNode('a');
    expect(state.shares.usedBy('default').slots).toBe(0);
    expect(state.freeSlots()).toBe(0);
  });

  it('never gives a device more than its slots, a shard two attempts on one device, or a barred device anything', async () => {
    const device = fc.constantFrom('a', 'b', 'c', 'd');
    const wants = fc.array(fc.record({ wanted: fc.integer({ min: 1, max: 4 }), barred: fc.uniqueArray(device) }), { maxLength: 20 });
    await fc.assert(
      fc.property(wants, fc.dictionary(device, fc.integer({ min: 0, max: 5 })), (shards, slots) => {
        const state = stateOf(...Object.entries(slots).map(([id, n]) => node(id, { slots: n })));
        state.openJob(job('j'));
        const candidates = shards.map(({ wanted, barred }) => candidate('j', wanted, barred));
        const placed = state.place(candidates, NOW);
        for (const [id, n] of Object.entries(slots)) expect(placed.filter((p) => p.device === id).length).toBeLessThanOrEqual(n);
        for (const shard of candidates) {
          const devices = placed.filter((p) => p.shardId === shard.shardId).map((p) => p.device);
          expect(new Set(devices).size).toBe(devices.length);
          expect(devices.length).toBeLessThanOrEqual(shard.wanted);
          expect(devices.filter((d) => shard.barred.includes(d))).toEqual([]);
        }
      }),
    );
  });
});

describe('a placement round', () => {
  it('considers each tenant’s most urgent job first: by priority, then deadline, then age', () => {
    const state = stateOf(node('a'));
    state.openJob(job('old', {}, { submittedAt: 1 }));
    state.openJob(job('new', {}, { submittedAt: 2 }));
    state.openJob(job('due', {}, { submittedAt: 3, deadlineAt: 9 }));
    state.openJob(job('first', {}, { submittedAt: 4, priority: 5 }));
    expect(state.draws(100, 0).map((d) => d.jobs)).toEqual([['first', 'due', 'old', 'new']]);
  });

  it('skips a job that fits nowhere until something changes', () => {
    const state = stateOf(node('a'));
    state.openJob(job('j', { resources: { cores: 99 } }));
    expect(state.draws(100, 0)).toEqual([]);
    state.addNode(node('b', { cores: 100 }));
    expect(state.draws(100, 0)).toMatchObject([{ jobs: ['j'] }]);
  });

  it('reaches jobs behind many that fit nowhere, also after a sweep', () => {
    const state = stateOf(node('a'));
    for (let n = 0; n < 1_200; n++) state.openJob(job(`large ${n}`, { resources: { cores: 99 } }, { priority: 1 }));
    state.openJob(job('small'));
    for (const _round of [1, 2]) {
      expect(state.draws(100, 0)).toEqual([]);
      expect(state.hasUnexaminedJobs()).toBe(true);
      state.rescan();
    }
    expect(state.draws(100, 0)).toMatchObject([{ jobs: ['small'] }]);
    expect(state.hasUnexaminedJobs()).toBe(false);
    state.rescan();
    expect(state.draws(100, 0)).toEqual([]);
  });

  it('considers every tenant, however many jobs of the first fit nowhere', () => {
    const state = stateOf(node('a'));
    for (let n = 0; n < 1_200; n++) state.openJob(job(`large ${n}`, { resources: { cores: 99 } }, { tenant: 'first' }));
    state.openJob(job('small', {}, { tenant: 'second' }));
    expect(state.draws(100, 0)).toMatchObject([{ jobs: ['small'] }]);
  });

  it('considers nothing while there is no free capacity', () => {
    const machine = node('a');
    const state = stateOf(machine);
    for (let n = 0; n < 1_200; n++) state.openJob(job(`large ${n}`, { resources: { cores: 99 } }));
    state.draws(100, 0);
    machine.freeSlots = 0;
    expect([state.draws(100, 0), state.hasUnexaminedJobs()]).toEqual([[], false]);
  });

  it('skips a fully placed job until a shard needs another attempt', () => {
    const state = stateOf(node('a'));
    state.openJob(job('j'));
    const shards = [candidate('j')];
    const draws = state.draws(100, 0);
    state.settle(leasesOf(shards, state.place(shards, NOW)), draws, shards);
    expect(state.draws(100, 0)).toEqual([]);
    state.mayNeedAttempt('j');
    expect(state.draws(100, 0)).toHaveLength(1);
  });

  it('considers a job again when one of its results is recorded', () => {
    const state = stateOf(node('a'));
    state.openJob(job('j'));
    const shards = [candidate('j')];
    const draws = state.draws(100, 0);
    const leases = leasesOf(shards, state.place(shards, NOW));
    state.settle(leases, draws, shards);
    expect(state.draws(100, 0)).toEqual([]);
    state.release(leases[0]?.fence ?? expect.fail('no lease'), { outcome: 'accepted', at: 0 });
    expect(state.draws(100, 0)).toHaveLength(1);
  });

  it('stops at the tenant’s cluster-wide quota, and resumes when an attempt ends', () => {
    const state = stateOf(node('a'));
    state.openJob(job('j'));
    const shards = [candidate('j'), candidate('j'), candidate('j')];
    const place = (attempts: number) => {
      const placed = state.place(shards, { ...NOW, rooms: new Map([['running default', { limit: 2, used: 2 - attempts }]]) });
      const leases = leasesOf(shards, placed);
      state.settle(leases);
      return leases;
    };
    const [first] = place(2);
    const open = state.jobs.get('j') ?? expect.fail('not open');
    expect(state.draws(100, 0)).toEqual([]);
    expect(state.quotas.isOverQuota(open)).toBe(true);
    state.release(first?.fence ?? expect.fail('nothing placed'));
    expect(state.draws(100, 0)).toMatchObject([{ jobs: ['j'] }]);
    // Another coordinator was quicker.
    expect(place(0)).toEqual([]);
    expect(state.draws(100, 0)).toEqual([]);
    state.rescan();
    expect(state.draws(100, 0)).toMatchObject([{ jobs: ['j'] }]);
    expect(place(1)).toHaveLength(1);
  });
});

describe('tenants', () => {
  function shareOf(weights: Record<string, number>): Record<string, number> {
    const state = stateOf(node('a', { slots: 60, cores: 60, memoryBytes: 2 ** 40 }));
    const shards: Candidate[] = [];
    for (const [tenant, weight] of Object.entries(weights)) {
      state.shares.setPolicy(tenant, weight);
      state.openJob(job(tenant, {}, { tenant }));
    }
    // The first one has sent a thousand times as much.
    for (const [n, tenant] of Object.keys(weights).entries())
      for (let i = 0; i < (n === 0 ? 1000 : 60); i++) shards.push(candidate(tenant));
    state.settle(leasesOf(shards, state.place(shards, NOW)));
    return Object.fromEntries(Object.keys(weights).map((tenant) => [tenant, state.shares.usedBy(tenant).slots]));
  }

  it('get equal shares however much they ask for', () => {
    expect(shareOf({ loud: 1, quiet: 1 })).toEqual({ loud: 30, quiet: 30 });
  });

  it('get shares by their weights', () => {
    expect(shareOf({ a: 1, b: 2, c: 3 })).toEqual({ a: 10, b: 20, c: 30 });
  });

  it('get equal shares of their dominant resources', () => {
    const state = stateOf(node('a', { slots: 90, cores: 90, memoryBytes: 90 * 2 ** 30 }));
    // The example of the paper on dominant resource fairness, scaled by ten: <1 CPU, 4 GB> and <3 CPU, 1 GB> on <9, 18>.
    state.openJob(job('memory', { resources: { cores: 1, memoryMiB: 2048 } }, { tenant: 'memory' }));
    state.openJob(job('cores', { resources: { cores: 3, memoryMiB: 512 } }, { tenant: 'cores' }));
    const shards = Array.from({ length: 200 }, (_, i) => candidate(i % 2 === 0 ? 'memory' : 'cores'));
    state.place(shards, NOW);
    const share = { memory: (state.shares.usedBy('memory').memoryMiB / 1024 / 90) * 1, cores: state.shares.usedBy('cores').cores / 90 };
    expect(share.memory).toBeCloseTo(share.cores, 1);
    expect(jainIndex([share.memory, share.cores])).toBeGreaterThan(0.99);
  });
});

describe('hosts that fail', () => {
  /** As the store would know it after `device` has failed it. */
  function failed(state: PlacementState, shard: Candidate, device: string, at = 0): void {
    const [lease] = leasesOf([shard], state.place([shard], { ...NOW, at }));
    expect(lease?.device).toBe(device);
    state.settle(lease === undefined ? [] : [lease]);
    state.release(lease?.fence ?? expect.fail('nothing placed'), { outcome: 'failed', at });
  }

  it('do not get the shard again while other hosts are eligible, busy or not', () => {
    const [broken, busy] = [node('a'), node('b')];
    const state = stateOf(broken, busy);
    busy.freeSlots = 0;
    state.openJob(job('j'));
    const [first, second] = [candidate('j'), candidate('j')];
    failed(state, first, 'a');
    expect(state.place([first, second], NOW)).toEqual([{ shardId: second.shardId, device: 'a' }]);
    busy.freeSlots = 1;
    failed(state, first, 'b');
    // Every host has failed it.
    expect(state.place([first], NOW)).toHaveLength(1);
  });

  it('get it again if no other host is eligible', () => {
    const state = stateOf(node('a'), node('b', { cores: 1, slots: 1 }));
    state.openJob(job('j', { resources: { cores: 2 } }));
    const shard = candidate('j');
    for (const _try of [1, 2]) failed(state, shard, 'a');
    state.addNode(node('c'));
    failed(state, shard, 'c');
  });

  it('get it again after a pause if the other hosts only appear eligible', () => {
    const busy = node('busy');
    const state = stateOf(node('trusted'), busy);
    // The store reports ineligible machines only if they have a free slot.
    busy.freeSlots = 0;
    state.openJob(job('j'));
    const shard = candidate('j');
    let at = 0;
    for (const minutes of [1, 2, 4, 8]) {
      failed(state, shard, 'trusted', at);
      at += minutes * 60_000;
      expect(state.place([shard], { ...NOW, at: at - 1 })).toEqual([]);
      expect([...state.failed.barred('j', shard.index, at - 1)]).toEqual(['trusted']);
      expect([...state.failed.barred('j', shard.index, at)]).toEqual([]);
    }
    for (let n = 0; n < 30; n++, at += 3_600_000) failed(state, shard, 'trusted', at);
  });

  it.each([
    ['disk', { diskMiB: 100 }, { diskFreeBytes: 2 ** 20 }],
    ['GPU memory', { gpu: {} }, { gpuUsedBytes: [2 ** 30], diskFreeBytes: 2 ** 40 }],
  ])('get it again at once if the other hosts have no %s left, even after our attempts end', (_what, resources, vitals) => {
    const gpus = [{ name: 'L4', backend: 'cuda', memoryBytes: 24 * 2 ** 30 } as const];
    const state = stateOf(node('a', { gpus }, { diskFreeBytes: 2 ** 40 }), node('b', { gpus }, vitals));
    state.openJob(job('j', { resources }));
    const shard = candidate('j');
    for (const _try of [1, 2]) failed(state, shard, 'a');
  });

  it('do not reduce how many other shards a round considers', () => {
    const [broken, busy] = [node('a', { slots: 20, cores: 20 }), node('b')];
    const state = stateOf(broken, busy);
    busy.freeSlots = 0;
    state.openJob(job('j'));
    for (let n = 0; n < 12; n++) failed(state, candidate('j'), 'a');
    broken.freeSlots = 1;
    expect(state.draws(100, 0)[0]?.limit).toBeGreaterThan(12);
  });
});
