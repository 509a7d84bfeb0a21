import type { Outcome, StepRequest } from '#contract/deployments/turns.ts';

/**
 * The failed asks and steps of a turn. If a later ask or step takes effect, it may be a fallback or a compensation. So the failure is stored
 * with it, and a retry takes the same branch. A turn that crashes with the failure itself asks for another try of what has failed.
 */
export class HandledFailures {
  readonly #all: { readonly key: string; readonly error: unknown; readonly outcome: Outcome }[] = [];
  #taken = 0;
  /** How many of the failures precede an ask or a step that has taken effect, and how many a step that has failed too. */
  #followed = { byEffect: 0, byFailure: 0 };

  get count(): number {
    return this.#all.length;
  }

  add(key: string, error: unknown, outcome: Outcome): void {
    this.#all.push({ key, error, outcome });
  }

  /** The requests that store the failures, unless they have been made. */
  take(): StepRequest[] {
    const taken = this.#all.slice(this.#taken);
    this.#taken = this.#all.length;
    return taken.map(({ key, outcome }) => ({ key, outcome }));
  }

  /** Notes what has become of an ask or a step that began after the first `count` failures. */
  followed(count: number, by: 'byEffect' | 'byFailure'): void {
    this.#followed[by] = Math.max(this.#followed[by], count);
  }

  /**
   * The keys of the failures that are this error, one of its causes, or in an `AggregateError` among those. A stored refusal stays, because
   * it is a decision. The result also has the failures whose fallbacks have all failed.
   */
  keysIn(thrown: unknown): string[] {
    const errors = new Set([thrown]);
    for (const error of errors) {
      if (error instanceof Error && 'cause' in error) errors.add(error.cause);
      if (error instanceof AggregateError) for (const one of error.errors) errors.add(one);
    }
    const { byEffect, byFailure } = this.#followed;
    return this.#all.flatMap(({ key, error, outcome }, at) =>
      (errors.has(error) && !('isTransient' in outcome)) || (at >= byEffect && at < byFailure) ? key : [],
    );
  }
}
