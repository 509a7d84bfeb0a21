import type { Launch } from './device.ts';

/**
 * Steps are queued in batches, because each wait leaves the GPU idle. A batch is kept short, because the GPU finishes it even when the
 * process is suspended, and because a checkpoint waits for its end.
 */
const BATCH_MS = 100;
const MAX_BATCH_STEPS = 256;

/** Runs the steps from `first` to `total`, and yields the number that are done after each batch. */
export async function* runBatches(launch: Launch, first: number, total: number, now: () => number): AsyncGenerator<number> {
  let size = 1;
  for (let done = first; done < total;) {
    const count = Math.min(size, total - done);
    const started = now();
    await launch(done, count);
    const fitting = Math.floor((count * BATCH_MS) / (now() - started));
    // The batch size at most doubles, because the first steps of a kernel are often its cheapest.
    size = Math.max(1, Math.min(fitting, 2 * count, MAX_BATCH_STEPS));
    done += count;
    yield done;
  }
}
