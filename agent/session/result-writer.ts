import type { FinishedAttempt } from '#agent/attempt/attempt.protocol.ts';
import type { VoteMessage } from '#contract/agent/agent-link.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import type { Settled } from '#runtime/actor/actor.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { Journal } from './journal.ts';

export interface ResultWriterOptions {
  readonly journal: Journal;
  readonly log: Log;
  /** Runs work of the session's actor, and goes on in it. */
  readonly pipe: <T>(work: Promise<T>, then: (result: Settled<T>) => void) => void;
  /** An older vote had to make room. */
  readonly dropped: (vote: VoteMessage) => void;
}

/** `stopped`: nobody wanted it any more, and nothing of it is left. */
type Written = 'kept' | 'failed' | 'stopped';

/**
 * Results on their way to the journal. A slow disk may take longer for a large one than the grid waits for a beat, so the session does not wait for
 * it. One after the other, so that together they keep to what the journal may hold.
 */
export interface ResultWriter {
  /** Of those that are not written yet. */
  fences(): readonly Fence[];
  /** How many those are. */
  count(): number;
  write(result: FinishedAttempt, then: (written: Written) => void): void;
  /** Nobody wants this one any more. False when it is not among them. */
  stop(fence: Fence): boolean;
  /** Once all are written. */
  idle(): Promise<void>;
}

export function createResultWriter({ journal, log, pipe, dropped }: ResultWriterOptions): ResultWriter {
  const fences = new Map<string, Fence>();
  let last: Promise<unknown> = Promise.resolve();

  async function keep({ vote, output }: FinishedAttempt): Promise<Written> {
    const { fence } = vote;
    try {
      await journal.add(vote, output, dropped);
    } catch (error) {
      // A full disk costs this result, and not the others that run here.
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
      const written = last.then(() => keep(result));
      last = written.catch(() => undefined);
      pipe(written, (settled) => {
        fences.delete(fenceText(fence));
        if (!settled.ok) throw settled.error;
        then(settled.value);
      });
    },
    stop: (fence) => fences.delete(fenceText(fence)),
    idle: async () => void (await last),
  };
}
