import { describe, expect, it } from 'vitest';

import type { FleetNode } from '#actors/placement/fleet-node.ts';
import { PlacementState } from '#actors/placement/placement.state.ts';
import { SharingReview } from '#actors/placement/sharing/review.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import type { Lease } from '#store/claims.ts';

import { candidate, job, node } from './scene.ts';

/** Four of them fill a machine. */
const SMALL = job('small', { resources: { cores: 1, memoryMiB: 4_096 } }, { tenant: 'small' });
const TICK_MS = 100;

/** A busy fleet: each tick ends one attempt, and placement assigns its slot. */
class BusyFleet {
  readonly state = new PlacementState(() => this.at);
  readonly running: Lease[] = [];
  /** Shards that want an attempt, by job. */
  readonly left = new Map<string, number>();
  readonly random = seededRandom(5);
  readonly machines: readonly FleetNode[];
  at = 0;
  /** Attempts that go on for days. */
  readonly endless = new Set<Lease>();
  mostIdle = 0;
  #seq = 0;

  constructor(...machines: FleetNode[]) {
    this.machines = machines;
    for (const machine of machines) this.state.addNode(machine);
    this.open(SMALL, Number.POSITIVE_INFINITY);
    this.place();
  }

  open(one: ReturnType<typeof job>, shards: number): void {
    this.left.set(one.job, shards);
    this.state.openJob(one);
  }

  /** Runs a round as the placement actor does, with a store that responds at once. */
  place(): void {
    for (let draws = this.state.draws(100, this.at); draws.length > 0; draws = this.state.draws(100, this.at)) {
      const candidates = draws.flatMap(({ jobs, limit }) =>
        jobs.flatMap((id) => Array.from({ length: Math.min(limit, this.left.get(id) ?? 0) }, () => candidate(id))).slice(0, limit),
      );
      const leases = this.state.place(candidates, { at: this.at, random: this.random }).map(({ shardId, device }): Lease => {
        const { job: of, index } = candidates.find((c) => c.shardId === shardId) ?? expect.fail('no candidate');
        this.left.set(of, (this.left.get(of) ?? 0) - 1);
        return { fence: { epoch: 1, seq: (this.#seq += 1) }, job: of, partition: 0, shardId, index, device };
      });
      this.running.push(...leases);
      this.state.settle(leases, draws, candidates);
    }
  }

  /** Probes every job, and reviews the waiting ones. */
  review(): void {
    const waits = [...this.state.waits.all()];
    const found = [...this.left].flatMap(([id, shards]) => (shards > 0 ? candidate(id) : []));
    this.state.probed(waits, found, { at: this.at });
    new SharingReview(this.state, { at: this.at, confirmed: new Set(waits), mayTake: () => true }).run();
    this.state.rescan();
  }

  /** Ends attempts one after another. Returns how many attempts of this job started meanwhile. */
  end(attempts: number, of: string): number {
    const before = this.left.get(of) ?? 0;
    for (let n = 0; n < attempts; n++) {
      this.at += TICK_MS;
      const ended = this.running[Math.floor(this.random() * this.running.length)];
      if (ended !== undefined && !this.endless.has(ended)) {
        this.running.splice(this.running.indexOf(ended), 1);
        this.state.release(ended.fence);
      }
      if (this.at % 1_000 === 0) this.review();
      this.place();
      this.mostIdle = Math.max(this.mostIdle, this.idle());
    }
    return before - (this.left.get(of) ?? 0);
  }

  endUntilReserved(): void {
    for (let n = 0; n < 1_000 && this.idle() === 0; n++) this.end(1, SMALL.job);
    expect(this.idle()).toBeGreaterThan(0);
  }

  /** So many more small ones would fit. */
  idle(): number {
    return this.machines.reduce(
      (sum, { cores, memoryMiB, ledger }) =>
        sum + Math.min(cores - ledger.cores, Math.floor((memoryMiB - ledger.main.shardsMiB) / SMALL.demand.memoryMiB)),
      0,
    );
  }
}

const fourMachines = (): FleetNode[] => ['a', 'b', 'c', 'd'].map((id) => node(id));

describe('a job that needs more than is freed at once', () => {
  it.each([
    ['two cores', { cores: 2 }],
    ['whole machines', { cores: 4 }],
    ['much memory', { memoryMiB: 12 * 1024 }],
  ])('gets %s in a fleet that is full of other jobs', (_what, resources) => {
    const fleet = new BusyFleet(...fourMachines());
    fleet.open(job('large', { resources }, { tenant: 'large' }), 500);
    const began = fleet.end(1_000, 'large');
    expect(began).toBeGreaterThan(100);
    // Less than it needs, on one machine.
    expect(fleet.mostIdle).toBeLessThan(4);
  });

  it('reserves nothing once all its attempts are placed', () => {
    const fleet = new BusyFleet(...fourMachines());
    fleet.open(job('large', { resources: { cores: 3 } }, { tenant: 'large' }), 1);
    expect(fleet.end(300, 'large')).toBe(1);
    fleet.mostIdle = 0;
    fleet.end(1_000, 'large');
    expect(fleet.mostIdle).toBe(0);
  });

  it('reserves nothing once it has ended, or while its tenant has more urgent work', () => {
    const fleet = new BusyFleet(...fourMachines());
    fleet.open(job('less urgent', { resources: { cores: 4 } }, { tenant: 'small', priority: -1 }), 5);
    expect(fleet.end(500, 'less urgent')).toBe(0);
    expect(fleet.mostIdle).toBe(0);
    fleet.open(job('large', { resources: { cores: 4 } }, { tenant: 'large' }), 5);
    fleet.endUntilReserved();
    fleet.state.closeJob('large');
    fleet.state.rescan();
    fleet.place();
    expect(fleet.idle()).toBe(0);
  });

  it('reports the reserved machine, and other jobs report it as reserved', () => {
    const fleet = new BusyFleet(...fourMachines());
    const large = job('large', { resources: { cores: 4 } }, { tenant: 'large' });
    fleet.open(large, 5);
    fleet.endUntilReserved();
    expect(fleet.state.blocks(large, fleet.at).filter((block) => block !== 'slots')).toEqual(['emptying']);
    expect(fleet.state.blocks(SMALL, fleet.at).filter((block) => block !== 'slots')).toEqual(['reserved']);
  });

  it('tries another machine when the first one leaves, or runs something that goes on for days', () => {
    const fleet = new BusyFleet(...fourMachines(), node('e'));
    for (const id of ['a', 'b', 'c']) fleet.endless.add(fleet.running.find(({ device }) => device === id) ?? expect.fail('idle'));
    fleet.open(job('large', { resources: { cores: 4 } }, { tenant: 'large' }), 5);
    fleet.endUntilReserved();
    const reserved = fleet.state.blocks(SMALL, fleet.at).indexOf('reserved');
    fleet.state.removeNode(fleet.machines[reserved]?.device ?? '');
    expect(fleet.end(10_000, 'large')).toBeGreaterThan(0);
  });
});
