import type { ProblemJson } from '#contract/api/live.ts';

import { asProblem, unknownForm, UNREACHABLE } from './problem.ts';
import { createSource, type Source } from './source.ts';
import type { Timing } from './timing.ts';

/** A list of which the feed does not tell, so it is asked for again while somebody looks. */
export interface AskedView<T> {
  readonly phase: 'loading' | 'live' | 'failed';
  /** While the grid does not answer, those that were known stay. */
  readonly rows: readonly T[];
  readonly problem: ProblemJson | null;
}

export interface AskedList<T> {
  readonly view: Source<AskedView<T>>;
  close(): void;
}

const ASK_EVERY_MS = 3_000;

/**
 * `what` begins a sentence: `The grid described its models`. An answer that costs the grid much is asked for less often: `everyMs` after one
 * that came.
 */
export function askForList<T>(timing: Timing, what: string, request: () => Promise<readonly T[]>, everyMs = ASK_EVERY_MS): AskedList<T> {
  const view = createSource<AskedView<T>>({ phase: 'loading', rows: [], problem: null });
  let closed = false;
  let cancel = (): void => {};

  async function ask(): Promise<void> {
    let waitMs = ASK_EVERY_MS;
    const next = await request().then(
      (rows): AskedView<T> => {
        waitMs = everyMs;
        return { phase: 'live', rows, problem: null };
      },
      (error: unknown): AskedView<T> => {
        const problem = asProblem(error, unknownForm(what));
        return problem.code === UNREACHABLE.code ? view.get() : { ...view.get(), phase: 'failed', problem };
      },
    );
    if (closed) return;
    view.set(next);
    cancel = timing.after(waitMs, () => void ask());
  }
  void ask();

  return {
    view,
    close() {
      closed = true;
      cancel();
    },
  };
}
