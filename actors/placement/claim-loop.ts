import type { PlacedLease } from '#actors/job/job-events.protocol.ts';
import type { JobRoutes } from '#actors/job/jobs.protocol.ts';
import type { Services } from '#actors/services.ts';
import { singleTimer } from '#actors/single-timer.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import type { Fence } from '#contract/primitives.ts';
import type { SingleAppend } from '#store/appended-shards.ts';
import type { Candidate, ClaimRequest, Draw, Lease } from '#store/claims.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { hasUser } from '#actors/services/scheduling/estimates.ts';
import type { Timer } from '#runtime/actor/actor.ts';

import type { DeviceLinks } from './device-links.ts';
import { assignModelHosts } from './model-room.ts';
import type { PlacementContext, PlacementRef } from './placement.protocol.ts';
import type { PlacementState } from './placement.state.ts';
import { Reviewer } from './sharing/reviewer.ts';
import type { PlaceOptions } from './slot-filling.ts';
import type { WantedCopy } from './spare-copies.ts';

/**
 * The states of the loop. In all but `idle` a claim is in flight, and the state says what that claim has not seen.
 *
 *   idle ──started──▶ claiming ──capacity──▶ missedCapacity
 *   claiming, missedCapacity ──change──▶ missedChanges
 *   claiming ──finished──▶ idle
 *   missedCapacity ──finished──▶ idle      jobs that fitted nowhere are tried again
 *   missedChanges ──finished──▶ idle       all jobs that were set aside are tried again
 *
 * Shortly after a claim, the loop stays idle to batch further requests, unless one of them is urgent.
 */
type LoopState = 'idle' | 'claiming' | 'missedCapacity' | 'missedChanges';
type LoopEvent = 'started' | 'capacity' | 'change' | 'finished';

const TRANSITIONS: Record<LoopState, Partial<Record<LoopEvent, LoopState>>> = {
  idle: { started: 'claiming' },
  claiming: { capacity: 'missedCapacity', change: 'missedChanges', finished: 'idle' },
  missedCapacity: { change: 'missedChanges', finished: 'idle' },
  missedChanges: { finished: 'idle' },
};

/** The most shards that one transaction claims. */
const MAX_CLAIMED_SHARDS = 1_000;
/** With capacity for this many shards, a claim does not wait to be batched. */
const UNBATCHED_CLAIM_SIZE = 500;
/** After a claim, further claims wait this long to be batched, unless there is capacity for very many. */
const BATCH_MS = 10;
/** While work exceeds capacity, the wait is as long as the last claim took, up to this limit. Larger batches need fewer messages. */
const CROWDED_BATCH_MS = 50;
/** A round that only examines the queues is followed by a rest of this many times its duration. */
const REST_FACTOR = 4;
/** The interval of a full scan, so that a lost wake-up cannot block anything. */
const RESCAN_MS = 1_000;
/** The most shards of one job that a probe reads, and that one review makes room for. */
const PROBED_SHARDS = 256;
/** Stands for the id of a shard that is not stored yet. */
const UNSTORED_SHARD_ID = -1;

export interface ClaimArgs {
  readonly services: Services<'claim' | 'appendLeased' | 'confirmEnd'>;
  readonly jobs: () => JobRoutes;
  /** The placements of the other coordinators, which also claim shards. */
  readonly others: () => ReadonlyMap<string, PlacementRef>;
}

/** Runs the rounds of placement.state.ts: one claim at a time, and another while there may be more to place. */
export class ClaimLoop {
  /** The memory of stored models in MiB, by name. Null unless a job that calls models is running. */
  storedModels: ReadonlyMap<string, number> | null = null;
  readonly reviewer: Reviewer;
  readonly #context: PlacementContext;
  readonly #args: ClaimArgs;
  readonly #placement: PlacementState;
  readonly #sessions: DeviceLinks;
  readonly #claimAfter: (ms: number) => void;
  #rescans: Timer | undefined;
  #state: LoopState = 'idle';
  /** Until this time, requests wait to be batched. Monotonic, ms. */
  #batchUntil = Number.NEGATIVE_INFINITY;
  /** Lost attempts need replacing, or a client waits, so the next claim does not wait to be batched. */
  #isUrgent = false;

  constructor(context: PlacementContext, args: ClaimArgs, placement: PlacementState, sessions: DeviceLinks) {
    this.#context = context;
    this.#args = args;
    this.#placement = placement;
    this.#sessions = sessions;
    this.reviewer = new Reviewer(context, placement, sessions);
    // A claim in flight has started after the request, so it has missed nothing.
    this.#claimAfter = singleTimer(context, () => (this.isClaiming ? undefined : this.proceed()));
  }

  get isClaiming(): boolean {
    return this.#state !== 'idle';
  }

  /** Jobs or machines have changed. */
  readonly claim = (): void => {
    this.reviewer.soon();
    this.proceed();
  };

  /** Starts the next round: now, after the claim in flight, or when the wait for a batch is over. */
  readonly proceed = (): void => {
    if (this.isClaiming) return this.#transition('change');
    // Slots become free one by one; waiting briefly fills them in one transaction.
    const waitMs = this.#batchUntil - this.#context.clock.now();
    if (waitMs <= 0 || this.#isUrgent || this.#placement.freeSlots(UNBATCHED_CLAIM_SIZE) >= UNBATCHED_CLAIM_SIZE) return this.#runRound();
    this.#claimAfter(waitMs);
  };

  /** A new session adds capacity but no shards. Another claim after each would make a reconnecting fleet repeat the same empty query. */
  capacityAdded(): void {
    if (this.isClaiming) this.#transition('capacity');
    else this.claim();
  }

  /** Claims without the wait for a batch, but after the queued messages, so that attempts that were lost together are replaced together. */
  claimUrgently(): void {
    // The claim in flight may have read the job before this change, and would set it aside.
    this.#transition('change');
    this.reviewer.soon();
    if (!this.#isUrgent) this.#context.self.turnEnded();
    this.#isUrgent = true;
  }

  /** A round for one shard that the claim itself stores, if no other job asks for capacity. See `PlacementProtocol.appendLeased`. */
  appendLeased(append: SingleAppend, answer: (isDone: boolean) => void): void {
    const placement = this.#placement;
    const at = this.#context.clock.wall();
    const { job: id, shard } = append;
    const job = placement.jobs.get(id);
    if (this.isClaiming || job?.demand.attempts !== 1 || job.demand.classBy !== null || placement.quotas.hasQuota(job))
      return answer(false);
    if (!placement.hasRoomAnywhere(job, at)) return answer(false);
    placement.mayNeedAttempt(id);
    const draws = this.#draws(at);
    if (draws.length === 0 || draws.some(({ jobs }) => jobs.some((other) => other !== id))) return answer(false);
    placement.aside.claimsOnlyShard();
    const candidate = {
      shardId: UNSTORED_SHARD_ID,
      job: id,
      partition: partitionOf(id),
      index: shard.index,
      wanted: 1,
      priority: job.priority,
    };
    const claim = async ({ place }: ClaimRequest): Promise<readonly Lease[]> => {
      const [assigned] = place([{ ...candidate, barred: [] }], new Map());
      const lease =
        assigned === undefined || assigned.queued ? null : await this.#args.services.store.appendLeased(append, assigned.device, at);
      if (lease !== null) placement.identify(lease.shardId);
      return lease === null ? [] : [lease];
    };
    this.#claimDrawn(draws, at, claim, { delivered: (leases) => answer(leases.length > 0) });
  }

  /** Puts everything that was set aside back into the rounds. */
  readonly rescan = (): void => {
    this.#placement.rescan();
    this.claim();
  };

  /** Frees the counted resources of an attempt that has ended without a result. If that fails, their deadline frees them. */
  confirmEnd(device: string, fence: Fence): void {
    this.#context.pipe(this.#args.services.store.confirmEnd(device, fence), (result) => {
      if (result.ok) this.rescan();
      else this.#args.services.log.warn({ error: result.error }, 'the end of an attempt could not be stored');
    });
  }

  /** Schedules the next rescan, which repeats while there are jobs or attempts. */
  scheduleRescan(): void {
    this.#rescans ??= this.#context.every(RESCAN_MS, () => {
      this.rescan();
      this.reviewer.readShares(this.#args.others());
      if (this.#placement.jobs.size + this.#placement.held.size > 0) return;
      this.#rescans?.cancel();
      this.#rescans = undefined;
    });
  }

  /** Asks devices for the queued attempts that should not wait there, and for the leased workers that must give way. */
  reclaim(): void {
    const { ahead } = this.#placement;
    const at = this.#context.clock.wall();
    for (const { device, fences } of ahead.reclaims(at)) this.#sessions.refOf(device)?.reclaim(fences);
    for (const { device, fences } of ahead.recalls(at)) this.#sessions.refOf(device)?.endLeases(fences);
  }

  /** An event without a transition leaves the state as it is. */
  #transition(event: LoopEvent): void {
    this.#state = TRANSITIONS[this.#state][event] ?? this.#state;
  }

  #runRound(): void {
    const { clock, self } = this.#context;
    const placement = this.#placement;
    if (this.reviewer.isDue && this.#startReview()) return;
    const startedAt = clock.now();
    this.#isUrgent = false;
    const at = clock.wall();
    const draws = this.#draws(at);
    if (draws.length > 0) return this.#claimDrawn(draws, at, (request) => this.#args.services.store.claim(request));
    if (this.#claimCopies()) return;
    // `turnEnded` calls `proceed` again, after the messages that are already in the actor's mailbox.
    if (placement.hasUnexaminedJobs()) self.turnEnded();
    if (!placement.ahead.isActive) return;
    this.reclaim();
    this.#batchUntil = clock.now() + REST_FACTOR * (clock.now() - startedAt);
  }

  /** Returns whether a probe has started, after which the review follows. */
  #startReview(): boolean {
    const { reviewer } = this;
    const { services } = this.#args;
    const waits = reviewer.begin();
    if (waits.length === 0) return false;
    const at = this.#context.clock.wall();
    const draws = waits.map(({ job }) => ({ jobs: [job.job], limit: PROBED_SHARDS }));
    let found: readonly Candidate[] = [];
    let rooms: PlaceOptions['rooms'];
    const request = this.#requestOf(draws, at, (...read) => {
      [found, rooms] = read;
      return [];
    });
    this.#transition('started');
    this.#context.pipe(services.store.claim({ ...request, devices: [...this.#placement.nodes.keys()] }), (result) => {
      this.#transition('finished');
      if (result.ok) this.#placement.probed(waits, found, { at, rooms });
      reviewer.review(result.ok ? waits : []);
      this.#runRound();
    });
    return true;
  }

  #requestOf(draws: readonly Draw[], at: number, place: ClaimRequest['place']): ClaimRequest {
    const placement = this.#placement;
    const needsClasses = draws.some(({ jobs }) => jobs.some((job) => (placement.jobs.get(job)?.demand.classBy ?? null) !== null));
    return {
      epochs: this.#args.services.epochs,
      devices: placement.openDevices(),
      classes: needsClasses ? new Map(Array.from(placement.nodes.values(), ({ device, classes }) => [device, classes])) : undefined,
      draws,
      limit: draws.reduce((sum, draw) => sum + draw.limit, 0),
      at,
      place,
    };
  }

  /** Starts a round for copies, if there are wishes and spare machines for them. */
  #claimCopies(): boolean {
    const at = this.#context.clock.wall();
    const copies = this.#placement.copies.wanted(at);
    if (copies.length === 0) return false;
    const draws = [{ jobs: [...new Set(copies.map(({ job }) => job))], limit: copies.length }];
    const devices = [...new Set(copies.flatMap(({ free, busy }) => [free, busy]))].flat().map(({ node }) => node.device);
    this.#claimDrawn(draws, at, (request) => this.#args.services.store.claim({ ...request, devices, copies }), { copies });
    return true;
  }

  #draws(at: number): Draw[] {
    if (this.storedModels !== null) assignModelHosts([...this.#placement.nodes.values()], this.storedModels);
    return this.#placement.draws(MAX_CLAIMED_SHARDS, at);
  }

  #claimDrawn(
    draws: readonly Draw[],
    at: number,
    claim: (request: ClaimRequest) => Promise<readonly Lease[]>,
    { delivered, copies }: { delivered?: (leases: readonly Lease[]) => void; copies?: readonly WantedCopy[] } = {},
  ): void {
    const { services, others } = this.#args;
    const context = this.#context;
    const placement = this.#placement;
    const sessions = this.#sessions;
    const startedAt = context.clock.now();
    // A job may close while its shards are claimed.
    const scopes = new Map(draws.flatMap(({ jobs }) => jobs.map((job) => [job, placement.jobs.get(job)?.demand.scope] as const)));
    const charged = new Set<string>();
    let seen: readonly Candidate[] = [];
    const request = this.#requestOf(draws, at, (candidates, rooms) => {
      seen = candidates;
      const options = { at, random: () => context.random(), limit: MAX_CLAIMED_SHARDS, rooms };
      const assignments = copies ? placement.placeCopies(candidates, copies, options) : placement.place(candidates, options);
      for (const { device } of assignments) charged.add(device);
      // Sent before the commit, because a model may ask for the memory meanwhile.
      sessions.claimsChanged(charged);
      return assignments;
    });
    this.#transition('started');
    context.pipe(claim(request), (result) => {
      const state = this.#state;
      this.#transition('finished');
      const now = context.clock.now();
      this.#batchUntil = now + (placement.isCrowded() ? Math.max(BATCH_MS, Math.min(now - startedAt, CROWDED_BATCH_MS)) : BATCH_MS);
      if (result.ok && others().size > 0) placement.noteSkippedShards();
      if (result.ok) placement.settle(result.value, copies ? [] : draws, seen);
      else placement.settle([]);
      sessions.claimsChanged(charged);
      this.#deliver(result.ok ? result.value : [], scopes);
      delivered?.(result.ok ? result.value : []);
      // PostgreSQL may be restarting. The rescan tries again.
      if (!result.ok) return services.log.warn({ error: result.error }, 'claim failed');
      this.reclaim();
      for (const recall of placement.copies.takeRecalls()) this.#args.jobs().recall(recall);
      // Copies are claimed now, while it is known which jobs have nothing to place. A busy grid may never have a round without draws.
      if (copies === undefined && !this.#isUrgent) this.#claimCopies();
      // Capacity or shards that arrived meanwhile may be what the jobs just set aside were waiting for.
      if (state === 'missedChanges') placement.retrySetAside();
      else if (state === 'missedCapacity') placement.aside.retryStuck();
      // The loop ends, because jobs that got no lease are left out of the next round.
      this.proceed();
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
      const node = this.#placement.nodes.get(device);
      const machine = { hasOwnSandbox: node?.ownSandbox !== undefined, hasUser: node !== undefined && hasUser(node.vitals) };
      if (ref !== undefined) for (const lease of ofDevice) placed.push({ lease, device: ref, ...machine });
    }
    if (placed.length > 0) this.#args.jobs().leased(placed);
  }
}
