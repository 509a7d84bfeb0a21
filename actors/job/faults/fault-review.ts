import { ASK, FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import type { Exclusion } from '#actors/placement/placement.protocol.ts';
import { lacksProgram, mayBeMachineFault } from '#actors/services/scheduling/job-rules.ts';
import {
  afterFailure,
  type DoubtedShard,
  type FaultPlan,
  onlyFails,
  planFaults,
  WITNESS_WAIT_MS,
} from '#actors/services/scheduling/machine-faults.ts';
import { singleTimer } from '#actors/single-timer.ts';
import { continuesOnFailure } from '#contract/jobs/job-spec.ts';
import { quorumOf } from '#contract/jobs/spec/trust.ts';
import type { Outcome } from '#store/changes.ts';
import { programOf } from '#store/program.ts';
import type { FaultEvidence } from '#store/rules/machine-faults.ts';
import { OPEN_SHARD_STATES } from '#store/rules/shard-rules.ts';
import { isHandedOver } from '#store/stale-epoch.ts';

import type { AttemptEvent, FailedAttempt } from '../job-events.protocol.ts';
import type { JobParts } from '../job-parts.ts';
import { isFinal } from '../job.state.ts';
import { type Doubt, FaultRecords, type ShardOnDevice } from './fault-records.ts';
import { overruledWarnings, UNCHECKED, waitingWarning } from './fault-warnings.ts';

const REVIEW_MS = 2_000;
/** A witness is another machine that can repeat a failed shard. After a restart, all enrolled ones count while they reconnect. */
const RECONNECT_MS = 20_000;
/** A job that has waited this long for a witness gets a warning. */
const WARN_MS = 4_000;

interface FleetView {
  /** The connected devices that may run the job. */
  readonly able: readonly string[];
  readonly reconnecting: readonly string[];
  readonly running: readonly ShardOnDevice[];
}

/** Rules on doubted failures, which may be their machine's fault, with `planFaults`. Tells placement which machines to avoid. */
export class FaultReview {
  readonly #parts: JobParts;
  readonly #records: FaultRecords;
  readonly #onReviewed: () => void;
  readonly #reviewAfter: (ms: number) => void;
  readonly #names = new Map<string, string>();
  readonly #reconnectUntil: number;
  /** `outdated`: something has changed during the review. */
  #state: 'idle' | 'reviewing' | 'outdated' = 'idle';
  /** The first and the last review of the current wait for a witness. */
  #witnessWait: { readonly since: number; readonly last: number } | undefined;

  /** `evidence` is null for a job that has had no attempts. */
  constructor(parts: JobParts, evidence: FaultEvidence | null, onReviewed: () => void) {
    this.#parts = parts;
    this.#records = new FaultRecords(parts.job.row.spec, evidence ?? { lastResults: new Map(), failures: [] });
    this.#onReviewed = onReviewed;
    this.#reviewAfter = singleTimer(parts.context, () => this.#review());
    this.#reconnectUntil = evidence === null ? -Infinity : parts.context.clock.now() + RECONNECT_MS;
    if (evidence === null || evidence.failures.length === 0) return;
    parts.job.awaitsRulings = true;
    this.#exclude([]);
    this.#review();
  }

  /** Notes the end of an attempt. Returns whether it is a failure that is to be committed as doubted. */
  ended(event: AttemptEvent): boolean {
    const { job, context } = this.#parts;
    if (event.event !== 'failed' || event.device === undefined || !mayBeMachineFault(job.row.spec, event)) return false;
    return onlyFails(
      this.#records.update(event.device, (machine) => afterFailure(machine, lacksProgram(job.row.spec, event), context.clock.wall())),
    );
  }

  doubted(attempt: FailedAttempt): void {
    this.#records.add(attempt);
    this.#parts.job.awaitsRulings = true;
    this.#review();
  }

  voted(votes: readonly ShardOnDevice[]): void {
    this.#records.voted(votes);
    this.#witnessWait = undefined;
    this.shardsChanged();
  }

  shardsChanged(): void {
    if (this.#records.doubts.size > 0) this.#review();
  }

  #review(): void {
    const { context, job } = this.#parts;
    if (isFinal(job.state)) return;
    this.#state = this.#state === 'idle' ? 'reviewing' : 'outdated';
    if (this.#state === 'outdated') return;
    context.pipe(this.#readFleetView(), (result) => {
      if (result.ok) return this.#apply(this.#plan(result.value));
      this.#state = 'idle';
      this.#reviewAfter(REVIEW_MS);
    });
  }

  async #readFleetView(): Promise<FleetView> {
    const { context, args, job, shards } = this.#parts;
    const { store } = args.services;
    const { doubts, overruled, pardons } = this.#records;
    const unnamed = [...Array.from(doubts.values(), ({ device }) => device), ...overruled.keys()].filter((id) => !this.#names.has(id));
    const wanted = [...unnamed, ...this.#records.exclusion(args.job, [], context.clock.wall()).paused.keys()];
    for (const device of wanted.length === 0 ? [] : await store.listDevices(wanted)) {
      this.#names.set(device.id, device.name);
      pardons.set(device.id, device.pardons?.[programOf(job.row.spec).sha256] ?? 0);
    }
    const enrolled = context.clock.now() < this.#reconnectUntil ? await store.listDevices() : [];
    const able = await args.placement.suitableDevices({ spec: job.row.spec, tenant: job.row.tenant }, FORWARDED_ASK);
    const reconnecting = enrolled.flatMap(({ id, state }) => (state === 'revoked' ? [] : id));
    return { able, reconnecting, running: await shards.running(undefined, ASK) };
  }

  #plan({ able, reconnecting, running }: FleetView): FaultPlan<Doubt> {
    const { context, job } = this.#parts;
    const now = context.clock.now();
    const started = new Set(running.map(({ index }) => index));
    const stateOf = (index: number): DoubtedShard['state'] => {
      if (job.shards.get(index) === 'failed') return 'failed';
      if (!OPEN_SHARD_STATES.includes(job.shards.get(index))) return 'accepted';
      if (!this.#records.offered.has(index)) return 'deferred';
      return started.has(index) ? 'running' : 'offered';
    };
    for (const device of able) this.#records.update(device, (machine) => machine);
    // The wait for a witness continues after it has timed out, so that the next failures do not wait again.
    const since = this.#witnessWait !== undefined && now - this.#witnessWait.last < WITNESS_WAIT_MS ? this.#witnessWait.since : now;
    const shards = Array.from(this.#records.byShard(), ([index, failures]) => ({ index, state: stateOf(index), failures }));
    const plan = planFaults({
      shards,
      machines: this.#records.machines,
      able: new Set([...able, ...reconnecting]),
      working: new Set(running.map(({ device }) => device)),
      quorum: quorumOf(job.row.spec),
      stopsOnFailure: !continuesOnFailure(job.row.spec),
      stalledMs: now - since,
    });
    // Until the rulings are committed, a machine must not get a shard that it has failed.
    this.#exclude(plan.forProven);
    for (const { failure, ruling } of plan.rulings) this.#records.rule(failure, ruling);
    if (!plan.isStalled || job.state !== 'running') this.#witnessWait = undefined;
    else if (plan.hasTimedOut || this.#records.doubts.size > 0) this.#witnessWait = { since, last: now };
    return plan;
  }

  #apply({ rulings, forProven, hasTimedOut }: FaultPlan<Doubt>): void {
    const { context, args, job } = this.#parts;
    const { spec, partition } = job.row;
    this.#warn(hasTimedOut);
    const limit = continuesOnFailure(spec) && { failShardAt: spec.maxFailures };
    const change = { type: 'rule', partition, epoch: args.epoch, ...limit } as const;
    const changes = rulings.map(({ failure: { fence }, ruling }) => ({ ...change, fence, ruling }));
    const committed = changes.length === 0 ? [] : args.services.commitQueue.submitUnbounded(changes, { soon: true });
    context.pipe(Promise.all([committed, job.warningsStored]), (result) => {
      if (!result.ok) {
        if (isHandedOver(result.error)) return;
        throw result.error;
      }
      const [outcomes] = result.value;
      const lastOfShards = new Map(rulings.map(({ failure }, n) => [failure.index, { failure, outcome: outcomes[n] }]));
      for (const { failure, outcome } of lastOfShards.values()) if (outcome !== undefined) this.#committed(failure, outcome);
      const exclusion = this.#exclude(forProven);
      const isOutdated = this.#state === 'outdated';
      this.#state = 'idle';
      job.awaitsRulings = isOutdated || this.#records.doubts.size > 0;
      if (isOutdated) this.#review();
      else if (job.awaitsRulings || exclusion.paused.size > 0) this.#reviewAfter(REVIEW_MS);
      this.#onReviewed();
    });
  }

  /** `forProven` are the shards that may go only to machines that have completed a shard of the job. */
  #exclude(forProven: readonly number[]): Exclusion {
    const { context, args } = this.#parts;
    const exclusion = this.#records.exclusion(args.job, forProven, context.clock.wall());
    args.placement.exclude(exclusion);
    return exclusion;
  }

  #committed({ index, fence, reason, failure }: Doubt, { shardState, failures, isDoubted }: Outcome): void {
    const { context, job, shards } = this.#parts;
    const isOpen = shardState !== null && OPEN_SHARD_STATES.includes(shardState);
    if (isOpen && (isDoubted === true || failures < job.row.spec.maxFailures))
      return void context.self.reopened({ index, lost: true, fence });
    if (job.shards.get(index) === 'failed' || (!isOpen && shardState !== 'failed')) return;
    shards.decided({ voted: [], settled: [index] });
    context.self.shardFailed({ index, attempts: failures, fence, reason, failure });
  }

  #warn(hasTimedOut: boolean): void {
    const { job } = this.#parts;
    const nameOf = (device: string): string => this.#names.get(device) ?? device;
    const lines = overruledWarnings(Array.from(this.#records.overruled, ([device, failures]) => ({ ...failures, name: nameOf(device) })));
    const [first] = this.#records.doubts.values();
    if (first !== undefined && this.#witnessWait !== undefined && this.#witnessWait.last - this.#witnessWait.since >= WARN_MS)
      lines.push(waitingWarning(nameOf(first.device), first.reason));
    job.warn('faults', ...lines);
    if (hasTimedOut && job.row.spec.maxFailures === 1) job.warn('unchecked', UNCHECKED);
  }
}
