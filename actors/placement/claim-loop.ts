import type { JobRoutes, PlacedLease } from '#actors/job/jobs.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import type { Candidate, ClaimRequest, Draw, Lease } from '#store/claims.ts';

import type { DeviceSessions } from './device-sessions.ts';
import { assignModelHosts } from './model-room.ts';
import type { PlacementContext } from './placement.protocol.ts';
import type { PlacementState } from './placement.state.ts';

/** The most shards that one transaction claims. */
const BATCH = 1_000;
/** With capacity for this many shards, a claim does not wait to be batched. */
const UNBATCHED_CLAIM_SIZE = 500;
/** After a claim, further claims wait this long to be batched, unless there is capacity for very many. */
const GATHER_MS = 10;
/**
 * While work exceeds capacity, they wait as long as the claim took, up to this limit: a batch for one machine costs one message each way.
 */
const GATHER_CROWDED_MS = 50;
/** A round that only examines the queues is followed by a rest of this many times its duration. */
const REST = 4;
/** The interval of a full scan, so that a lost wake-up cannot block anything. */
const SWEEP_MS = 1_000;

export interface ClaimArgs {
  readonly services: Services<'claim'>;
  readonly jobs: () => JobRoutes;
  /** Whether no other coordinator claims shards or records votes. */
  readonly isAlone: () => boolean;
}

/**
 * Runs the rounds of placement.state.ts: one claim at a time, and another while there may be more to place.
 *
 *   idle ──`claim`──▶ gathering, shortly after the last claim ──▶ claiming ──leases are delivered──▶ idle, and `claim` again
 */
export class ClaimLoop {
  /** The memory of stored models in MiB, by name. Null unless a job that calls models is open. */
  storedModels: ReadonlyMap<string, number> | null = null;
  readonly #context: PlacementContext;
  readonly #args: ClaimArgs;
  readonly #placement: PlacementState;
  readonly #sessions: DeviceSessions;
  /** What has arrived during the claim in flight; null if there is none. */
  #meanwhile: 'nothing' | 'capacity' | 'anything' | null = null;
  #gatherUntil = Number.NEGATIVE_INFINITY;
  #isGathering = false;
  /** Lost attempts need replacing, or a client waits, so the next claim does not wait to be batched. */
  #isUrgent = false;
  #isSweepPlanned = false;

  constructor(context: PlacementContext, args: ClaimArgs, placement: PlacementState, sessions: DeviceSessions) {
    this.#context = context;
    this.#args = args;
    this.#placement = placement;
    this.#sessions = sessions;
  }

  get isClaiming(): boolean {
    return this.#meanwhile !== null;
  }

  readonly claim = (): void => {
    if (this.isClaiming) return void (this.#meanwhile = 'anything');
    // Slots become free one by one; waiting briefly fills them in one transaction.
    const waitMs = this.#gatherUntil - this.#context.clock.now();
    if (waitMs <= 0 || this.#isUrgent || this.#placement.freeSlots(UNBATCHED_CLAIM_SIZE) >= UNBATCHED_CLAIM_SIZE) return this.#round();
    if (this.#isGathering) return;
    this.#isGathering = true;
    this.#context.after(waitMs, () => {
      this.#isGathering = false;
      this.claim();
    });
  };

  /** A new session adds capacity but no shards. Another claim after each would make a reconnecting fleet repeat the same empty query. */
  capacityAdded(): void {
    if (!this.isClaiming) this.claim();
    else if (this.#meanwhile === 'nothing') this.#meanwhile = 'capacity';
  }

  /** Claims without the wait for a batch, but after the queued messages, so that attempts that were lost together are replaced together. */
  hurry(): void {
    // The claim in flight may have read the job before this change, and would set it aside.
    if (this.isClaiming) this.#meanwhile = 'anything';
    if (!this.#isUrgent) this.#context.self.turnEnded();
    this.#isUrgent = true;
  }

  /** Puts everything that was set aside back into the rounds. */
  readonly sweep = (): void => {
    this.#placement.sweep();
    this.claim();
  };

  /** Plans the next sweep, which repeats while there are jobs. */
  keepSweeping(): void {
    if (this.#isSweepPlanned) return;
    this.#isSweepPlanned = true;
    this.#context.after(SWEEP_MS, () => {
      this.#isSweepPlanned = false;
      this.sweep();
      if (this.#placement.jobs.size > 0) this.keepSweeping();
    });
  }

  /** Asks devices for the queued attempts that should not wait there. */
  reclaim(): void {
    for (const { device, fences } of this.#placement.ahead.reclaims(this.#context.clock.wall()))
      this.#sessions.refOf(device)?.reclaim(fences);
  }

  #round(): void {
    const { clock, self } = this.#context;
    const placement = this.#placement;
    const startedAt = clock.now();
    this.#isUrgent = false;
    if (this.storedModels !== null) assignModelHosts([...placement.nodes.values()], this.storedModels);
    const at = clock.wall();
    const draws = placement.draws(BATCH, at);
    if (draws.length > 0) return this.#claimDrawn(draws, at);
    if (placement.hasMoreToSee()) self.turnEnded();
    if (!placement.ahead.isActive) return;
    this.reclaim();
    this.#gatherUntil = clock.now() + REST * (clock.now() - startedAt);
  }

  #claimDrawn(draws: readonly Draw[], at: number): void {
    const { services, isAlone } = this.#args;
    const [context, placement, sessions] = [this.#context, this.#placement, this.#sessions];
    const startedAt = context.clock.now();
    const needsClasses = draws.some(({ jobs }) => jobs.some((job) => (placement.jobs.get(job)?.demand.classBy ?? null) !== null));
    // A job may close while its shards are claimed.
    const scopes = new Map(draws.flatMap(({ jobs }) => jobs.map((job) => [job, placement.jobs.get(job)?.demand.scope] as const)));
    const charged = new Set<string>();
    let seen: readonly Candidate[] = [];
    const request: ClaimRequest = {
      epochs: services.epochs,
      devices: placement.openDevices(),
      classes: needsClasses ? new Map(Array.from(placement.nodes.values(), ({ device, classes }) => [device, classes])) : undefined,
      draws,
      limit: draws.reduce((sum, draw) => sum + draw.limit, 0),
      at,
      place(candidates, rooms) {
        seen = candidates;
        const assignments = placement.place(candidates, { at, random: () => context.random(), limit: BATCH, rooms });
        for (const { device } of assignments) charged.add(device);
        // Sent before the commit, because a model may ask for the memory meanwhile.
        sessions.tellPromised(charged);
        return assignments;
      },
    };
    this.#meanwhile = 'nothing';
    context.pipe(services.store.claim(request), (result) => {
      const meanwhile = this.#meanwhile;
      this.#meanwhile = null;
      const now = context.clock.now();
      this.#gatherUntil = now + (placement.isCrowded() ? Math.max(GATHER_MS, Math.min(now - startedAt, GATHER_CROWDED_MS)) : GATHER_MS);
      if (result.ok && !isAlone()) placement.doubt();
      if (result.ok) placement.settle(result.value, draws, seen);
      else placement.settle([]);
      sessions.tellPromised(charged);
      this.#deliver(result.ok ? result.value : [], scopes);
      // PostgreSQL may be restarting. The sweep tries again.
      if (!result.ok) return services.log.warn({ error: result.error }, 'claim failed');
      this.reclaim();
      // Capacity or shards that arrived meanwhile may be what the jobs just set aside were waiting for.
      if (meanwhile === 'anything') placement.lookAgain();
      else if (meanwhile === 'capacity') placement.aside.unstick();
      // The loop ends, because jobs that yielded nothing are left out of the next round.
      this.claim();
    });
  }

  #deliver(leases: readonly Lease[], scopes: ReadonlyMap<string, JobScope | undefined>): void {
    const departed = this.#sessions.takeDeparted();
    const placed: PlacedLease[] = [];
    for (const [device, ofDevice] of Map.groupBy(leases, (lease) => lease.device)) {
      const live = this.#sessions.refOf(device);
      live?.leased(
        ofDevice.flatMap((lease) => {
          const scope = scopes.get(lease.job);
          return scope === undefined ? [] : { scope, ...this.#placement.held.grant(lease) };
        }),
      );
      // The session ended while the claim was under way: the stopped ref makes its ShardActor release the attempt.
      const ref = live ?? departed.get(device);
      if (ref !== undefined) for (const lease of ofDevice) placed.push({ lease, device: ref });
    }
    if (placed.length > 0) this.#args.jobs().leased(placed);
  }
}
