import { roughDuration } from '#contract/data/duration-text.ts';

import type { Batch } from '../api/models.ts';
import { counted } from '../pack/amounts.ts';

/** Describes the state of batches. */

const QUIET_MS = 60_000;

/** Why a batch has failed as a whole, as for invalid lines. */
export function problemLines({ errors }: Batch): string[] {
  return (errors?.data ?? []).map(({ line, param, message }) =>
    [line !== null && `line ${line}`, param, message].filter(Boolean).join(': '),
  );
}

export function hasEnded({ status }: Batch): boolean {
  return ['completed', 'failed', 'expired', 'cancelled'].includes(status);
}

/** Returns a function that describes the progress of batches. The time left comes from their rate since the first answers that it saw. */
export function progressMeter(now: () => number = Date.now): (batches: readonly Batch[]) => string {
  let first: { readonly at: number; readonly done: number } | undefined;
  let left = '';
  let seen = 0;
  const startedAt = now();
  return (batches) => {
    const sum = (name: keyof Batch['request_counts']): number => batches.reduce((all, batch) => all + batch.request_counts[name], 0);
    const total = sum('total');
    if (total === 0) return 'waiting for the grid to read the requests';
    const failed = sum('failed');
    const done = sum('completed') + failed;
    // The time before the first answer includes the loading of the model.
    if (done > failed) first ??= { at: now(), done };
    else if (now() - startedAt >= QUIET_MS) left = '; `corpgrid models` shows whether the model is ready';
    if (done > failed && done === first?.done) left = '';
    // An unchanged line is not repeated in a log.
    if (first !== undefined && done > first.done && done !== seen)
      left = `, about ${roughDuration(Math.ceil(((total - done) * (now() - first.at)) / (done - first.done) / 1_000))} left`;
    seen = done;
    const rest = batches.every(hasEnded) || done === total ? '' : left;
    return `${done - failed} of ${counted(total, 'request')} answered${failed === 0 ? '' : `, ${failed} failed`}${rest}`;
  };
}
