import type { Outcome, StepRequest } from '#contract/deployments/turns.ts';

/**
 * Decides which failures and reads of a turn its retry gets again.
 *
 * An ask or a step that follows a failure may be a fallback. So the failure is stored with it, and a retry takes the same branch. A turn that
 * crashes with the failure itself asks for another try of what has failed. That is refused if an effect has followed, because it may be a
 * refund or the release of a lock, which the retry would not undo. With an `AggregateError` of its own, a handler states that it has only
 * collected the failure.
 */

/** That of `Promise.any`, which has no other mark. */
const ALL_REJECTED = 'All promises were rejected';

/** An ask or a step. */
export interface Attempt {
  readonly name: string;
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
  readonly #failures: Failure[] = [];
  readonly #reads: Ended[] = [];
  #taken = 0;

  begin(name: string): Attempt {
    const attempt = { name };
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
  afterCrash(
    thrown: unknown,
    isForced: boolean,
    unstored: ReadonlySet<string>,
  ): { rethrown: string[]; unusedReads: string[]; replayed: string | undefined } {
    const errors = new Set([thrown]);
    const collected = new Set<unknown>();
    for (const error of errors) {
      if (error instanceof Error && 'cause' in error) errors.add(error.cause);
      if (!(error instanceof AggregateError)) continue;
      for (const one of error.errors) for (const set of error.message === ALL_REJECTED ? [errors] : [errors, collected]) set.add(one);
    }
    const lastEffect = this.#attempts.findLastIndex(({ ended }) => ended === undefined);
    const lastSuccess = this.#attempts.findLastIndex(({ ended }) => ended !== 'failed');
    const runsAgain = (failure: Failure): boolean => {
      // Without a later attempt, it is either not stored, or this try has crashed before the fallback of an earlier one.
      const isFollowed = failure.begun < this.#attempts.length;
      const isRethrown =
        errors.has(failure.error) && !('isTransient' in failure.outcome) && (collected.has(failure.error) || failure.begun > lastEffect);
      return isForced || (isFollowed && failure.begun > lastSuccess) || (isRethrown && (isFollowed || !failure.isReplayed));
    };
    const isStored = ({ key, begun, isReplayed }: Failure): boolean => isReplayed || (begun <= lastSuccess && !unstored.has(key));
    return {
      rethrown: this.#failures.filter(runsAgain).map(({ key }) => key),
      unusedReads: this.#reads.flatMap(({ key, begun }) => (begun > lastEffect ? key : [])),
      replayed: this.#failures.find((failure) => (isForced || !runsAgain(failure)) && isStored(failure))?.name,
    };
  }
}
