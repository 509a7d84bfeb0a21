import type { ProblemJson } from '#contract/api/live.ts';

import type { GridHttp } from '../../../live/grid-http.ts';
import { asProblem, isTransient, RETRY_MS, UNREACHABLE } from '../../../live/problem.ts';
import type { Timing } from '../../../live/timing.ts';
import { LogBuffer } from './log-buffer.ts';

const POLL_MS = 1_000;
/** The page handles input between slices of this length. */
const SLICE_MS = 12;

export interface LogView {
  /** Changed in place. Each update is a new view. */
  readonly buffer: LogBuffer;
  readonly isLoading: boolean;
  readonly problem: ProblemJson | null;
}

export interface FollowOptions {
  readonly http: Pick<GridHttp, 'logs'>;
  readonly timing: Timing;
  readonly job: string;
  /** Null: all shards, or both streams. */
  readonly shard: number | null;
  readonly stream: 'stdout' | 'stderr' | null;
  /** Whether the job may still write. */
  readonly isOpen: () => boolean;
  readonly onView: (view: LogView) => void;
}

/** Reads a job's logs, and polls for more until the job has ended. Returns the function that stops it. */
export function followLogs({ http, timing, job, shard, stream, isOpen, onView }: FollowOptions): () => void {
  const buffer = new LogBuffer();
  let after: string | undefined;
  const stopped = new AbortController();
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => timing.after(ms, resolve));
  const show = (isLoading: boolean, problem: ProblemJson | null = null): void => {
    if (!stopped.signal.aborted) onView({ buffer, isLoading, problem });
  };

  /** Resolves to whether the page had entries. */
  async function readPage(): Promise<boolean> {
    const { entries, next } = await http.logs(job, { order: 'arrival', shard: shard ?? undefined, stream: stream ?? undefined, after });
    after = next;
    let sliceStart = timing.now();
    for (const entry of entries) {
      if (stopped.signal.aborted) break;
      buffer.add(entry);
      if (timing.now() - sliceStart < SLICE_MS) continue;
      await sleep(0);
      sliceStart = timing.now();
    }
    return entries.length > 0;
  }

  async function run(): Promise<void> {
    // Attempts that the end of a job stops send their last lines after that end, so one more poll follows it.
    let pollsLeft = isOpen() ? 2 : 1;
    let needsUpdate = true;
    while (!stopped.signal.aborted && pollsLeft > 0 && !buffer.isFull) {
      try {
        const wasOpen = isOpen();
        const hasEntries = await readPage();
        if (hasEntries || needsUpdate) show(false);
        needsUpdate = false;
        if (hasEntries) continue;
        if (!wasOpen) pollsLeft -= 1;
        if (pollsLeft > 0) await sleep(POLL_MS);
      } catch (error) {
        const problem = asProblem(error, UNREACHABLE);
        show(false, problem);
        if (!isTransient(problem)) return;
        needsUpdate = true;
        await sleep(RETRY_MS);
      }
    }
  }

  show(true);
  void run();
  return () => stopped.abort();
}
