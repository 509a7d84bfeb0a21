import type { Outcome, StepRequest } from '#contract/deployments/turns.ts';

/**
 * Decides which failures and reads of a turn its retry gets again.
 *
 * An ask or a step that follows a failure may be a fallback. So the failure is stored with it, and a retry takes the same branch. A turn that
 * crashes with the failure itself asks for another try of what has failed. That is refused if an effect may have compensated the failure,
 * such as the release of a lock: the retry would skip both the locking and the release. A failure in an `AggregateError` counts as
 * collected instead.
 */

/** An ask or a step. */
export interface Attempt {
  readonly name: string;
  /** The same in each round of a loop: the kind and message of an ask, or the source of a step. */
  readonly action: string;
  /** False for a further round of a loop whose outcome the handler has not waited for, as when a pool of promises fills a free place. */
  readonly mayCompensate: () => boolean;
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
  #taken = 0;

  /** @param hasEnded whether the handler has got the outcome before the turn crashed */
  begin(name: string, action: string, hasEnded: () => boolean): Attempt {
    const attempt = { name, action, mayCompensate: this.#actions.has(action) ? hasEnded : () => true };
    this.#actions.add(action);
    this.#attempts.push(attempt);
    return attempt;
  }

  failed({ name }: Attempt, key: string, error: unknown, outcome: Outcome, isReplayed = false): void {
    this.#failures.push({ key, name, error, outcome, isReplayed, begun: this.#attempts.length });
  }

  read(attempt: Attempt, key: string): void {
    attempt.ended = 'read';
    this.#reads.push({ key, begun: this.#attempts.length });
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
    const lastCompensation = this.#attempts.findLastIndex(({ ended, mayCompensate }) => ended === undefined && mayCompensate());
    const runsAgain = (failure: Failure): boolean => {
      // Without a later attempt, it is either not stored, or this try has crashed before the fallback of an earlier one.
      const isFollowed = failure.begun < this.#attempts.length;
      const isRethrown =
        errors.has(failure.error) &&
        !('isTransient' in failure.outcome) &&
        (collected.has(failure.error) || failure.begun > lastCompensation);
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
