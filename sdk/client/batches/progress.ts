import { roughDuration } from '#contract/data/duration-text.ts';
import { system } from '#runtime/files/file-platform.ts';

import type { Batch } from '../api/models.ts';
import { counted } from '../pack/amounts.ts';

/** Describes the state of batches. */

/** After this long without an answer, the line names the refusal of a request, or else replaces an estimate that has passed. */
const QUIET_MS = { refused: 5_000, unexplained: 60_000 };
const ALL_SERVERS = system === 'browser' ? '“Use all servers”' : '--all-servers';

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
  let last = { at: now(), done: 0 };
  return (batches) => {
    const sum = (name: keyof Batch['request_counts']): number => batches.reduce((all, batch) => all + batch.request_counts[name], 0);
    const total = sum('total');
    if (total === 0) return 'waiting for the grid to read the requests';
    const failed = sum('failed');
    const done = sum('completed') + failed;
    // The estimate changes only with an answer, because an unchanged line is not repeated in a log.
    if (done !== last.done) last = { at: now(), done };
    // The time before the first answer includes the loading of the model.
    if (done > failed) first ??= last;
    const line = `${done - failed} of ${counted(total, 'request')} answered${failed === 0 ? '' : `, ${failed} failed`}`;
    if (batches.every(hasEnded) || done === total) return line;
    const leftMs = first === undefined || done <= first.done ? 0 : ((total - done) * (last.at - first.at)) / (done - first.done);
    const [reason] = batches.flatMap((batch) => batch.retry_reason ?? []);
    if (reason !== undefined && now() - last.at >= QUIET_MS.refused)
      return `${line}; cancel the batch to get these answers now. The grid retries after: ${reason}`;
    if (now() - last.at >= Math.max(QUIET_MS.unexplained, leftMs)) return `${line}; \`corpgrid models\` shows whether the model is ready`;
    const time = leftMs === 0 ? '' : `, about ${roughDuration(Math.ceil(leftMs / 1_000))} left`;
    const unused = batches.at(-1)?.server?.unused ?? 0;
    const others = `; to add ${counted(unused, 'server')} whose weights the grid cannot compare, cancel the batch and give ${ALL_SERVERS}`;
    return line + time + (unused === 0 ? '' : others);
  };
}
