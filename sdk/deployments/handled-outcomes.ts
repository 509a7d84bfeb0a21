import type { Outcome, StepRequest } from '#contract/deployments/turns.ts';

/**
 * Decides which failures and reads of a turn its retry gets again.
 *
 * An ask or a step that follows a failure may be a fallback. So the failure is stored with it, and a retry takes the same branch. A turn that
 * crashes with the failure itself asks for another try of what has failed. That is refused if the turn has reacted to the failure with a new
 * kind of effect, such as releasing a lock: the retry would skip both the locking and the release. A failure in an `AggregateError` counts as
 * collected instead.
 */

/** An ask or a step. */
export interface Attempt {
  readonly name: string;
  /** The same in each round of a loop: the kind and message of an ask, or the source of a step. */
  readonly action: string;
  /** The failures in whose handling it has begun, if its action is new. */
  readonly causes: readonly Failure[];
  /** Set if it has had no effect. A read may still have changed an entity's memory. */
  ended?: 'failed' | 'read';
}

interface Ended {
  readonly key: string;
  /** How many attempts had begun by then. */
  readonly begun: number;
}

interface Failure extends Ended {
  readonly name: string;
  readonly error: unknown;
  readonly outcome: Outcome;
  readonly isReplayed: boolean;
}

export class HandledOutcomes {
  readonly #attempts: Attempt[] = [];
  readonly #actions = new Set<string>();
  readonly #failures: Failure[] = [];
  readonly #reads: Ended[] = [];
  /** The failures that the handler has got in the current task. */
  #current: readonly Failure[] = [];
  #taken = 0;

  begin(name: string, action: string): Attempt {
    const attempt = { name, action, causes: this.#actions.has(action) ? [] : this.#current };
    this.#actions.add(action);
    this.#attempts.push(attempt);
    return attempt;
  }

  failed({ name, causes }: Attempt, key: string, error: unknown, outcome: Outcome, isReplayed = false): void {
    const failure = { key, name, error, outcome, isReplayed, begun: this.#attempts.length };
    this.#failures.push(failure);
    this.#current = [...causes, failure];
  }

  read(attempt: Attempt, key: string): void {
    attempt.ended = 'read';
    this.#reads.push({ key, begun: this.#attempts.length });
    this.#current = attempt.causes;
  }

  endTask(): void {
    this.#current = [];
  }

  /** The requests that store the failures, unless they have been made. */
  take(): StepRequest[] {
    const taken = this.#failures.slice(this.#taken);
    this.#taken = this.#failures.length;
    return taken.map(({ key, outcome }) => ({ key, outcome }));
  }

  /**
   * After a crash: the keys of the failures to run again and of the reads that no effect has followed, and the name of a failure that
   * stays, or that only `isForced` lets run again.
   * A stored refusal stays even if it is thrown, because it is a decision.
   */
  afterCrash(thrown: unknown, isForced: boolean): { rethrown: string[]; unusedReads: string[]; replayed: string | undefined } {
    const errors = new Set([thrown]);
    const collected = new Set<unknown>();
    for (const error of errors) {
      if (error instanceof Error && 'cause' in error) errors.add(error.cause);
      if (error instanceof AggregateError) for (const one of error.errors) for (const set of [errors, collected]) set.add(one);
    }
    const lastEffect = this.#attempts.findLastIndex(({ ended }) => ended === undefined);
    const lastSuccess = this.#attempts.findLastIndex(({ ended }) => ended !== 'failed');
    const compensated = new Set(this.#attempts.flatMap(({ causes, ended }) => (ended ? [] : causes)));
    const runsAgain = (failure: Failure): boolean => {
      // Without a later attempt, it is either not stored, or this try has crashed before the fallback of an earlier one.
      const isFollowed = failure.begun < this.#attempts.length;
      const isRethrown =
        errors.has(failure.error) && !('isTransient' in failure.outcome) && (collected.has(failure.error) || !compensated.has(failure));
      return isForced || (isFollowed && failure.begun > lastSuccess) || (isRethrown && (isFollowed || !failure.isReplayed));
    };
    return {
      rethrown: this.#failures.filter(runsAgain).map(({ key }) => key),
      unusedReads: this.#reads.flatMap(({ key, begun }) => (begun > lastEffect ? key : [])),
      replayed: this.#failures.find((failure) => (isForced || !runsAgain(failure)) && (failure.isReplayed || failure.begun <= lastSuccess))
        ?.name,
    };
  }
}
