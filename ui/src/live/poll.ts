import type { ProblemJson } from '#contract/api/live.ts';

import { asProblem, unsupportedFormat, UNREACHABLE } from './problem.ts';
import type { Timing } from './timing.ts';

export interface Poll {
  /** Sends the request now. A response that is still due is ignored. */
  refresh(): void;
  close(): void;
}

export interface PollOptions<T> {
  readonly request: () => Promise<T>;
  /** The pause after a success. After a failure it is 3 s. */
  readonly everyMs?: number | undefined;
  readonly onValue: (value: T) => void;
  /** Not called for an unreachable coordinator, which the page's banner reports. */
  readonly onProblem: (problem: ProblemJson) => void;
}

const DEFAULT_INTERVAL_MS = 3_000;

/** Repeats a request for data that the live feed does not carry, until it is closed. */
export function poll<T>(timing: Timing, { request, everyMs = DEFAULT_INTERVAL_MS, onValue, onProblem }: PollOptions<T>): Poll {
  let latest = 0;
  let isClosed = false;
  let cancel = (): void => {};

  function refresh(): void {
    if (isClosed) return;
    cancel();
    const serial = ++latest;
    const isCurrent = (): boolean => serial === latest && !isClosed;
    request().then(
      (value) => {
        if (!isCurrent()) return;
        cancel = timing.after(everyMs, refresh);
        onValue(value);
      },
      (error: unknown) => {
        if (!isCurrent()) return;
        cancel = timing.after(DEFAULT_INTERVAL_MS, refresh);
        const problem = asProblem(error, unsupportedFormat('The grid responded'));
        if (problem.code !== UNREACHABLE.code) onProblem(problem);
      },
    );
  }
  refresh();

  return {
    refresh,
    close() {
      isClosed = true;
      cancel();
    },
  };
}
