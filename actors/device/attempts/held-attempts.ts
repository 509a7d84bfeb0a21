import type { FromAgent, VoteMessage, VotesMessage } from '#contract/agent/agent-link.ts';
import { isServerJob } from '#contract/jobs/private-job.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import type { AttemptMemory } from '#contract/agent/auto-memory.ts';

import type { ResourceSeries } from '../resource-series.ts';

export type OfferMessage = Extract<FromAgent, { type: 'offer' }>;

/** An agent's message that its job must answer. */
export type PendingMessage = VoteMessage | VotesMessage | OfferMessage;

export interface HeldAttempt {
  readonly job: string;
  readonly index: number;
  readonly fence: Fence;
  /** The GPUs that an attempt from an earlier session runs on. */
  readonly gpus?: readonly number[] | undefined;
  /** Unknown for an attempt from an earlier session. */
  readonly scope?: JobScope;
  /** The attempt is the lease of a worker, and was started in this session. */
  readonly isLease?: true;
  /** The attempt has its result. It uses no resources any more, and is kept until its vote is answered. */
  voted?: true;
  /** The attempt was already held at the last periodic report. */
  isLong?: true;
  /** The size of the output that the attempt uploads outside its slot. */
  uploadBytes?: number;
  /** The run time in its last report. */
  seconds?: number;
  /** The attempt's memory limit and reservation, if the grid chooses them for its job. */
  readonly memory?: AttemptMemory | undefined;
  peakMiB?: number;
  /** The memory use that placement last learnt. */
  usedMiB?: number;
  /** The attempt's run time before this session, or an upper bound. */
  readonly ranMs?: number;
  /** The attempt has been displaced, so the agent may release it. A release can cross the order to resume. */
  wasDisplaced?: boolean;
  isReleaseExcused?: true;
  resources?: ResourceSeries;
}

/** The most recalled votes (those that the agent was asked to resend) to remember. An agent keeps no more acknowledged votes. */
const MAX_RECALLED = 10_000;
/** The most output bytes that attempts may be uploading after giving up their slots: a quarter of what an agent's journal keeps. */
const MAX_UPLOAD_BYTES = 2 * 1024 ** 3;

/** The attempts of one session, each with the latest message that its job must answer. A job that restarts receives it again. */
export class HeldAttempts {
  readonly #held = new Map<string, HeldAttempt>();
  readonly #unanswered = new Map<string, PendingMessage>();
  /** Votes that may be sent again: those of an earlier session, whose delivery is unknown. */
  readonly #resent: Set<string>;
  /** The most recently recalled votes. Each may arrive several times, because the agent answers every recall. */
  readonly #recalled = new Set<string>();
  #voted = 0;
  /** The attempts that upload outside their slots. */
  readonly #uploading = new Set<HeldAttempt>();
  readonly #servers = new Map<string, HeldAttempt>();

  /** @param before the fences that the agent held when it connected */
  constructor(before: readonly Fence[]) {
    this.#resent = new Set(before.map(fenceText));
  }

  get size(): number {
    return this.#held.size;
  }

  /** The number of attempts that have not voted. */
  get working(): number {
    return this.#held.size - this.#voted;
  }

  /** Of those, the ones that are no model servers, which take no slot. */
  get shards(): number {
    return this.working - [...this.#servers.values()].filter(({ voted }) => voted !== true).length;
  }

  get fences(): string[] {
    return [...this.#held.keys()];
  }

  all(): HeldAttempt[] {
    return [...this.#held.values()];
  }

  has(fence: Fence): boolean {
    return this.#held.has(fenceText(fence));
  }

  get(fence: Fence): HeldAttempt | undefined {
    return this.#held.get(fenceText(fence));
  }

  add(attempt: HeldAttempt): void {
    this.#held.set(fenceText(attempt.fence), attempt);
    if (isServerJob(attempt.job)) this.#servers.set(fenceText(attempt.fence), attempt);
  }

  /** Removes and returns the attempts with these fences. Unknown fences are skipped. */
  remove(fences: readonly Fence[]): HeldAttempt[] {
    return fences.flatMap((fence) => {
      const key = fenceText(fence);
      const attempt = this.#held.get(key);
      this.#held.delete(key);
      this.#unanswered.delete(key);
      this.#servers.delete(key);
      if (attempt?.voted === true) this.#voted -= 1;
      if (attempt !== undefined) this.#uploading.delete(attempt);
      return attempt ?? [];
    });
  }

  /** The agent was asked to resend these votes, so a duplicate of a stored vote is not a replay. */
  recalled(fences: readonly Fence[]): void {
    for (const fence of fences) this.#recalled.add(fenceText(fence));
    for (const oldest of this.#recalled) {
      if (this.#recalled.size <= MAX_RECALLED) return;
      this.#recalled.delete(oldest);
    }
  }

  /** The agent repeats unacknowledged messages: the first copy may have been lost on its way to the job's coordinator. */
  isRepeated(fence: Fence, signature: string): boolean {
    const key = fenceText(fence);
    const known = this.#unanswered.get(key);
    if (this.#resent.delete(key) || this.#recalled.has(key)) return true;
    return known !== undefined && known.type !== 'offer' && known.signature === signature;
  }

  /** Records a message about these attempts as unanswered, and returns those that are held. */
  received(fences: readonly Fence[], message: PendingMessage): HeldAttempt[] {
    return fences.flatMap((fence) => {
      const attempt = this.get(fence);
      if (attempt === undefined) return [];
      this.#unanswered.set(fenceText(fence), message);
      return attempt;
    });
  }

  /** Whether the attempt has given up its slot, and has not sent its vote yet. */
  isUploading(fence: Fence): boolean {
    return this.get(fence)?.uploadBytes !== undefined && (this.#unanswered.get(fenceText(fence))?.type ?? 'offer') === 'offer';
  }

  answered(fence: Fence): void {
    this.#unanswered.delete(fenceText(fence));
  }

  /** The messages that wait for this job's answer. A batch of several attempts appears once. */
  unansweredOf(job: string): ReadonlySet<PendingMessage> {
    return new Set(this.all().flatMap((attempt) => (attempt.job === job ? (this.#unanswered.get(fenceText(attempt.fence)) ?? []) : [])));
  }

  /**
   * Whether the attempt may give up its slot before it uploads this many bytes. That is limited, because the outputs fill the agent's disk.
   */
  admitUpload(attempt: HeldAttempt, bytes: number, maxUploads: number): boolean {
    const total = [...this.#uploading].reduce((sum, { uploadBytes = 0 }) => sum + uploadBytes, bytes);
    if (this.#uploading.size >= maxUploads || total > MAX_UPLOAD_BYTES) return false;
    attempt.uploadBytes = bytes;
    this.#uploading.add(attempt);
    return true;
  }

  /** Marks attempts as voted, which frees their resources whether or not the votes are accepted. Returns the newly marked fences. */
  vacate(attempts: readonly HeldAttempt[]): Fence[] {
    const fresh = attempts.filter((attempt) => attempt.voted === undefined);
    for (const attempt of fresh) attempt.voted = true;
    this.#voted += fresh.length;
    return fresh.map(({ fence }) => fence);
  }
}
