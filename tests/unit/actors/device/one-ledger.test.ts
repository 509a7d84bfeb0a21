import { describe, expect, it } from 'vitest';

import { placementActor } from '#actors/placement/placement.actor.ts';
import type { Services } from '#actors/services.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { Store } from '#store/store.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { candidate } from '#tests/unit/actors/placement/scene.ts';
import type { Urgency } from '#actors/services/scheduling/memory-rule.ts';

import { anybody, session, VITALS } from './scene.ts';

const GIB = 1024 ** 3;
const FENCE = { epoch: 1, seq: 1 };

/** Placement and the session of a machine with 16 GiB, of a GPU or of its own. All figures are GiB. */
function machine(stage: Stage, memory: 'GPU' | 'machine') {
  const onGpu = memory === 'GPU';
  const pending: string[] = [];
  let placed = 0;
  let commit = Promise.resolve();
  const store = {
    tenantPolicies: async () => new Map(),
    personLimits: async () => () => ({}),
    unfinishedJobs: async () => pending.map((id) => ({ id, state: 'running', priority: 0 })),
    reputations: async () => [],
    async claim({ place }: Parameters<Store['claim']>[0]) {
      const shards = pending.map((job) => candidate(job));
      const leases = place(shards, new Map()).map((to) => ({ ...shards[0], ...to, fence: { ...FENCE, seq: ++placed } }));
      if (leases.length > 0) pending.length = 0;
      await commit;
      return leases;
    },
  };
  const services = { log: logRecord(), epochs: new Map(), store } as unknown as Services; // all that placement asks for
  const placement = stage.system.spawn({
    id: 'placement',
    actor: placementActor,
    restart: 'temporary',
    args: { services, jobs: anybody, others: () => new Map() },
  });
  const gpus = onGpu ? [{ name: 'one', backend: 'cuda', engine: 'cuda', memoryBytes: 16 * GIB } as const] : [];
  const { device, sent } = session(stage, {
    placement,
    has: { kinds: ['wasm', 'inference'], os: 'linux', arch: 'x64', cores: 4, slots: 4, gpus, memoryBytes: (onGpu ? 1 : 16) * GIB },
  });
  const say = (message: FromAgent): void => void device.fromAgent({ message, consumed() {} });
  return {
    device,
    sent,
    placement,
    commitAfter: (done: Promise<void>) => void (commit = done),
    beat(this: void, used: number, isNews = true): void {
      const vitals = { ...VITALS, gpuUsedBytes: gpus.map(() => used * GIB) };
      say({ type: 'beat', load: 0, running: 0, memoryFreeBytes: (onGpu ? 1 : 16 - used) * GIB, ...(isNews ? { vitals } : {}) });
    },
    state: (model: string, state: 'ready' | 'unloaded', gib: number) =>
      say({ type: 'modelState', model, state, memoryBytes: gib * GIB, gpus: gpus.map(() => 0) }),
    async loads(this: void, model: string, gib: number, urgency: Urgency = {}): Promise<boolean> {
      await stage.host.settle();
      const pool = anybody({
        makeRoom: ({ to }: { to?: string }) => (to === 'job' ? device.unloadModel({ model }) : device.keepModel(model)),
      });
      device.loadModel({ model, sha256: 'a'.repeat(64), pool, needsBytes: gib * GIB, urgency });
      await stage.host.settle();
      return sent.some((command) => command.type === 'loadModel' && command.model === model);
    },
    async places(this: void, id: string, gib: number, meanwhile = async () => {}): Promise<boolean> {
      await stage.host.settle();
      const before = placed;
      const resources = onGpu ? { gpu: { vramMiB: gib * 1024 } } : { memoryMiB: gib * 1024 };
      const module = { sha256: '0'.repeat(64), size: 1 };
      const spec = JobSpec.parse({ version: 1, name: id, kind: 'wasm', module, shards: { count: 1 }, resources });
      pending.splice(0, 1, id);
      placement.open({ id, tenant: 'default', submittedBy: 'ann', spec, priority: 0, submittedAt: 0 });
      await stage.host.advance(100);
      await meanwhile();
      placement.closed(id);
      return placed > before;
    },
  };
}

describe.each(['GPU', 'machine'] as const)('the memory of a %s', (memory) => {
  const onMachine = (run: (one: ReturnType<typeof machine>, stage: Stage) => Promise<void>) => () =>
    withSystem((stage) => run(machine(stage, memory), stage));

  it(
    'is not allocated twice between the end of a load and the reading that shows it',
    onMachine(async ({ beat, loads, state }) => {
      beat(8);
      expect(await loads('a', 6)).toBe(true);
      state('a', 'ready', 6);
      expect(await loads('b', 6)).toBe(false);
      beat(8);
      expect(await loads('b', 6)).toBe(false);
      beat(14);
      expect(await loads('c', 1)).toBe(true);
    }),
  );

  it(
    'stays debited to other programs when a heartbeat omits them',
    onMachine(async ({ beat, loads }) => {
      beat(12);
      beat(12, false);
      expect(await loads('a', 6)).toBe(false);
    }),
  );

  it(
    'goes to no model while a job has it',
    onMachine(async ({ device, loads, places }) => {
      expect([await places('job', 12), await loads('a', 6)]).toEqual([true, false]);
      device.jobEnded('job');
      expect(await loads('a', 6)).toBe(true);
    }),
  );

  it(
    'goes to no model while a lease is being written, and is free when that fails',
    onMachine(async ({ commitAfter, loads, places }) => {
      const commit = Promise.withResolvers<void>();
      commitAfter(commit.promise);
      expect([await places('job', 12), await loads('a', 6)]).toEqual([true, false]);
      commit.reject(new Error('rolled back'));
      expect(await loads('a', 6)).toBe(true);
    }),
  );

  it(
    'goes to no job from the moment that a load is granted',
    onMachine(async ({ beat, loads, places, state }) => {
      beat(8);
      expect([await loads('a', 6), await places('first', 6)]).toEqual([true, false]);
      state('a', 'unloaded', 0);
      expect(await places('second', 6)).toBe(true);
    }),
  );

  it(
    'goes from a model that gives way to a waiting job, and not back to its batch',
    onMachine(async ({ device, loads, places, state, sent, placement }, { host }) => {
      for (const [model, gib] of [
        ['a', 9],
        ['b', 1],
      ] as const) {
        await loads(model, gib);
        state(model, 'ready', gib);
      }
      const unloads = () => sent.flatMap((command) => (command.type === 'unloadModel' ? command.model : []));
      const isPlaced = await places('job', 10, async () => {
        await host.advance(10_000);
        const blocks = placement.blocks({ job: 'job', shard: null, machineClass: null, barred: [] }, { timeoutMs: 1_000 });
        await host.settle();
        expect([unloads(), (await blocks)?.models]).toEqual([[], ['the model “a”', 'the model “b”']]);
        for (const model of 'ab') device.modelStanding({ model, standing: { givesWayTo: ['job'] }, isStage: false });
        await host.advance(5_000);
        expect(unloads()).toEqual(['a']);
        sent.length = 0;
        await loads('a', 9, { claimant: 'batch', waits: true });
        state('a', 'unloaded', 0);
        await host.advance(2_000);
      });
      expect([isPlaced, sent.filter(({ type }) => type === 'loadModel')]).toEqual([true, []]);
    }),
  );

  it(
    'goes to a waiting request when a shard ends, and to no further shard',
    onMachine(async ({ device, loads, places, sent }) => {
      expect(await places('job', 12)).toBe(true);
      expect([await loads('a', 6, { claimant: 'request', waits: true }), await places('next', 2)]).toEqual([false, false]);
      device.jobEnded('job');
      expect(await places('next', 2)).toBe(true);
      expect(sent).toContainEqual(expect.objectContaining({ type: 'loadModel', model: 'a' }));
    }),
  );

  it(
    'is debited once for a reservation that later appears in a reading',
    onMachine(async ({ beat, loads, places, state }) => {
      beat(2);
      expect([await loads('a', 4), await places('first', 4)]).toEqual([true, true]);
      state('a', 'ready', 4);
      beat(10);
      expect([await places('second', 3), await loads('b', 2), await places('third', 2)]).toEqual([true, true, false]);
    }),
  );

  it(
    'is debited once for a model of an earlier session',
    onMachine(async ({ beat, places, state }) => {
      beat(8);
      state('a', 'ready', 7);
      expect(await places('job', 8)).toBe(true);
    }),
  );

  it(
    'is released by other programs that exited during a load',
    onMachine(async ({ beat, loads, state }, { host }) => {
      beat(8);
      await loads('a', 6);
      state('a', 'ready', 6);
      await host.settle();
      await host.advance(7_000);
      beat(6);
      expect(await loads('b', 9)).toBe(true);
    }),
  );
});
