import type { AttemptSpec, ToAgent } from '#contract/agent/agent-link.ts';
import type { Fence } from '#contract/primitives.ts';
import { MAX_VOTE_BATCH } from '#contract/receipts/vote-batch.ts';

import { inRunBatches } from './run-batches.ts';

/** An acknowledgement waits at most this long for the agent's next commands: a message for each vote would cost more. */
const ACCEPTED_WITHIN_MS = 50;

export interface CommandBatcherOptions {
  readonly send: (message: ToAgent) => void;
  readonly after: (ms: number, run: () => void) => unknown;
}

/** Collects the run commands and vote acknowledgements for one agent into few messages. */
export interface CommandBatcher {
  /** The command waits for `sendRuns`. */
  run(command: AttemptSpec): void;
  /** Tells the agent that these votes are committed. */
  accept(fences: readonly Fence[]): void;
  sendRuns(): void;
  sendAccepted(): void;
}

export function createCommandBatcher({ send, after }: CommandBatcherOptions): CommandBatcher {
  const runs: AttemptSpec[] = [];
  const accepted: Fence[] = [];

  function sendAccepted(): void {
    if (accepted.length > 0) send({ type: 'votesAccepted', fences: accepted.splice(0) });
  }

  return {
    run: (command) => void runs.push(command),
    accept(fences) {
      if (accepted.length + fences.length > MAX_VOTE_BATCH) sendAccepted();
      if (accepted.length === 0) after(ACCEPTED_WITHIN_MS, sendAccepted);
      accepted.push(...fences);
    },
    sendRuns() {
      if (runs.length === 0) return;
      sendAccepted();
      for (const message of inRunBatches(runs.splice(0))) send(message);
    },
    sendAccepted,
  };
}
