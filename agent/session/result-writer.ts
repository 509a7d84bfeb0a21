import type { FinishedAttempt } from '#agent/attempt/attempt.protocol.ts';
import type { VoteMessage } from '#contract/agent/agent-link.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import type { Settled } from '#runtime/actor/actor.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { Journal } from './journal.ts';

export interface ResultWriterOptions {
  readonly journal: Journal;
  readonly log: Log;
  /** Runs async work, and calls `then` in the session's actor. */
  readonly pipe: <T>(work: Promise<T>, then: (result: Settled<T>) => void) => void;
  /** Called for an older vote that was evicted from the journal. */
  readonly dropped: (vote: VoteMessage) => void;
}

/** `stopped`: the attempt was stopped meanwhile, and its result was discarded. */
type Written = 'kept' | 'failed' | 'stopped';

/** Writes results to the journal in the background, because a large one on a slow disk could delay the heartbeat too long. */
export interface ResultWriter {
  /** The fences of the results that are not written yet. */
  fences(): readonly Fence[];
  /** The number of results that are not written yet. */
  count(): number;
  write(result: FinishedAttempt, then: (written: Written) => void): void;
  /** Discards a result that is not written yet. Returns false if there is none. */
  stop(fence: Fence): boolean;
  /** Resolves when all results are written. */
  idle(): Promise<void>;
}

export function createResultWriter({ journal, log, pipe, dropped }: ResultWriterOptions): ResultWriter {
  const fences = new Map<string, Fence>();
  const writes = new Set<Promise<unknown>>();

  async function keep({ vote, output }: FinishedAttempt): Promise<Written> {
    const { fence } = vote;
    try {
      await journal.add(vote, output, dropped);
    } catch (error) {
      // On a full disk only this result is lost. The other attempts continue.
      log.error({ fence: fenceText(fence), error }, 'a vote cannot be written');
      return 'failed';
    }
    if (fences.has(fenceText(fence))) return 'kept';
    await journal.discard(fence);
    return 'stopped';
  }

  return {
    fences: () => [...fences.values()],
    count: () => fences.size,
    write(result, then) {
      const { fence } = result.vote;
      fences.set(fenceText(fence), fence);
      const written = keep(result);
      writes.add(written);
      pipe(written, (settled) => {
        writes.delete(written);
        fences.delete(fenceText(fence));
        if (!settled.ok) throw settled.error;
        then(settled.value);
      });
    },
    stop: (fence) => fences.delete(fenceText(fence)),
    idle: async () => void (await Promise.allSettled(writes)),
  };
}
