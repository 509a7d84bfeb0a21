import type { FromAgent, VoteMessage, VotesMessage } from '#contract/agent/agent-link.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';

export type Offer = Extract<FromAgent, { type: 'offer' }>;

/** What a job has to answer. */
export type Word = VoteMessage | VotesMessage | Offer;

export interface HeldAttempt {
  readonly job: string;
  readonly index: number;
  readonly fence: Fence;
  /** Its vote came: it takes nothing any more, and is kept until the vote is answered. */
  voted?: true;
}

/** As many as an agent keeps of acknowledged votes. */
const MOST_RECALLED = 10_000;

/** The attempts of one session, each with the latest message that its job must answer. A job that restarts receives it again. */
export class HeldAttempts {
  readonly #held = new Map<string, HeldAttempt>();
  readonly #unanswered = new Map<string, Word>();
  /** Votes that may be sent again: those of an earlier session, whose delivery is unknown. */
  readonly #resent: Set<string>;
  /** The last ones that were recalled. They may come again and again: several ask for them, and the agent answers each. */
  readonly #recalled = new Set<string>();
  #voted = 0;

  /** @param before fences that the agent brought along */
  constructor(before: readonly Fence[]) {
    this.#resent = new Set(before.map(fenceText));
  }

  get size(): number {
    return this.#held.size;
  }

  /** Those that have not voted. */
  get working(): number {
    return this.#held.size - this.#voted;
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
  }

  /** Takes out those that are here, and answers them. */
  remove(fences: readonly Fence[]): HeldAttempt[] {
    return fences.flatMap((fence) => {
      const key = fenceText(fence);
      const attempt = this.#held.get(key);
      this.#held.delete(key);
      this.#unanswered.delete(key);
      if (attempt?.voted === true) this.#voted -= 1;
      return attempt ?? [];
    });
  }

  /** The agent was asked for the votes of these attempts: no offence if one is on record by the time it comes. */
  recalled(fences: readonly Fence[]): void {
    for (const fence of fences) this.#recalled.add(fenceText(fence));
    for (const oldest of this.#recalled) {
      if (this.#recalled.size <= MOST_RECALLED) return;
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

  /** A word about these attempts; answers those that are here. */
  heard(fences: readonly Fence[], word: Word): HeldAttempt[] {
    return fences.flatMap((fence) => {
      const attempt = this.get(fence);
      if (attempt === undefined) return [];
      this.#unanswered.set(fenceText(fence), word);
      return attempt;
    });
  }

  answered(fence: Fence): void {
    this.#unanswered.delete(fenceText(fence));
  }

  /** What waits for an answer of this job; what many attempts share is there once. */
  unansweredOf(job: string): ReadonlySet<Word> {
    return new Set(this.all().flatMap((attempt) => (attempt.job === job ? (this.#unanswered.get(fenceText(attempt.fence)) ?? []) : [])));
  }

  /** They have voted: what they took of the machine is free, whatever becomes of their votes. Answers those of which that is news. */
  vacate(attempts: readonly HeldAttempt[]): Fence[] {
    const fresh = attempts.filter((attempt) => attempt.voted === undefined);
    for (const attempt of fresh) attempt.voted = true;
    this.#voted += fresh.length;
    return fresh.map(({ fence }) => fence);
  }
}
