import { continuesOnFailure, mapShardCount, type JobSpec } from '#contract/jobs/job-spec.ts';
import { isFinal, SHARD_STATES, type JobState, type ShardState } from '#contract/jobs/job-states.ts';
import { takesShards } from '#contract/jobs/open-job.ts';
import { grown } from '#runtime/grown-bytes.ts';

/**
 * A job.
 *
 *   queued ──first activation, when the jobs that it needs are done──▶ running
 *   queued ──a job that it needs failed or was cancelled──▶ failed
 *   queued ──it runs only after a failure, and there was none──▶ cancelled
 *   queued, running, paused ──its deadline passed, or its upload was abandoned──▶ failed
 *   running ⇄ paused               by a user; paused jobs are not claimed from, running attempts may still vote
 *   running ──all shards provisional──▶ sealing ──manifest signed──▶ done
 *   running ──a shard failed, and the job stops on failure──▶ failed
 *   running ──every shard has a result or has failed──▶ sealing ──manifest signed──▶ failed
 *   queued, running, paused ──a user──▶ cancelled
 *
 * A job whose client appends shards is not sealed before its client has closed it (open/open-job.ts), and no job before its
 * inputs have arrived (upload/input-arrivals.ts).
 *
 * Persisted: the state, each shard's state and accepted output. Everything here is recomputed from them on activation.
 */
export const CONTROLS = {
  pause: { from: ['queued', 'running'], to: 'paused' },
  resume: { from: ['paused'], to: 'running' },
  cancel: { from: ['queued', 'running', 'paused'], to: 'cancelled' },
} as const satisfies Record<string, { from: readonly JobState[]; to: JobState }>;

export type Control = keyof typeof CONTROLS;

export { isFinal };

const CODE = new Map<ShardState, number>(SHARD_STATES.map((name, code) => [name, code]));

function codeOf(state: ShardState): number {
  const code = CODE.get(state);
  if (code === undefined) throw new Error(`unknown shard state ${state}`);
  return code;
}

/** States of all shards of one job, one byte each, with their tally kept up to date. */
export class ShardTable {
  #states: Uint8Array;
  readonly #counts: number[];
  #changes = new Map<number, number>();

  /** `states` has each shard's state, as an index into SHARD_STATES. */
  constructor(states: Uint8Array) {
    this.#states = states;
    this.#counts = SHARD_STATES.map(() => 0);
    // No iterator, because it would allocate an object per shard until the JIT compiler has optimized the loop.
    for (let i = 0; i < states.length; i++) this.#counts[states[i] ?? 0] = (this.#counts[states[i] ?? 0] ?? 0) + 1;
  }

  get states(): Uint8Array {
    return this.#states;
  }

  /** Adds pending shards until there are `count`. */
  grow(count: number): void {
    const pending = codeOf('pending');
    for (let index = this.#states.length; index < count; index++) this.#changes.set(index, pending);
    this.#counts[pending] = this.count('pending') + count - this.#states.length;
    this.#states = grown(this.#states, count, pending);
  }

  get(index: number): ShardState {
    return SHARD_STATES[this.states[index] ?? 0] ?? 'pending';
  }

  set(index: number, state: ShardState): void {
    const before = this.states[index];
    const code = codeOf(state);
    if (before === undefined || before === code) return;
    this.states[index] = code;
    this.#counts[before] = (this.#counts[before] ?? 1) - 1;
    this.#counts[code] = (this.#counts[code] ?? 0) + 1;
    this.#changes.set(index, code);
  }

  setAll(from: ShardState, to: ShardState): void {
    const code = codeOf(from);
    for (let i = 0; i < this.states.length; i++) if (this.states[i] === code) this.set(i, to);
  }

  count(state: ShardState): number {
    return this.#counts[codeOf(state)] ?? 0;
  }

  /** The number of shards with an accepted result. */
  get settled(): number {
    return this.count('provisional') + this.count('sealed');
  }

  /** Shards that need no further attempt. */
  get finished(): number {
    return this.settled + this.count('failed');
  }

  /** Whether nothing is left to run. A merge shard stays blocked if a map shard has failed. */
  get isComplete(): boolean {
    return this.finished + (this.count('failed') > 0 ? this.count('blocked') : 0) === this.states.length;
  }

  /** The index of the first shard in this state, or -1. */
  first(state: ShardState): number {
    return this.states.indexOf(codeOf(state));
  }

  counts(): Record<ShardState, number> {
    return Object.fromEntries(SHARD_STATES.map((name, code) => [name, this.#counts[code] ?? 0])) as Record<ShardState, number>;
  }

  /** Changes since the last call, for the live feed. */
  takeChanges(): [number, number][] {
    const changes = [...this.#changes];
    this.#changes = new Map();
    return changes;
  }
}

/** The JobActor's next step. */
export function nextStep(spec: JobSpec, state: JobState, table: ShardTable): 'none' | 'unblockMerge' | 'seal' {
  if (state === 'sealing') return 'seal';
  if (state !== 'running' || takesShards(spec)) return 'none';
  // The failed shard will fail the whole job, so the job must be neither merged nor sealed.
  if (table.count('failed') > 0 && !continuesOnFailure(spec)) return 'none';
  if (table.isComplete) return 'seal';
  if (spec.merge && table.get(mapShardCount(spec)) === 'blocked' && table.settled === mapShardCount(spec)) return 'unblockMerge';
  return 'none';
}

/** The state of a shard after a counted vote. */
export function afterVote(state: ShardState): ShardState {
  return state === 'pending' || state === 'leased' ? 'voting' : state;
}

/** Whether a shard of a running job needs no further attempt. */
export function isClosed(state: ShardState): boolean {
  return state === 'provisional' || state === 'failed';
}
