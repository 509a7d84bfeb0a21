import type { Context } from '#runtime/actor/actor.ts';

import type { AnswersProtocol, FinishedAnswer } from './answers.protocol.ts';
import { whyNotMore } from './judgement.ts';
import { tellAsker } from './receipt-writer.ts';
import { type AuditTools, runAudit } from './run-audit.ts';

/** The limits for running and for waiting audits. Further audits are dropped, which means that the audit share is too high. */
const AT_ONCE = 2;
const MAX_WAITING = 256;
/** The delay before another audit when no device could recompute the completion. */
const RESTS_MS = [2_000, 15_000, 60_000];

/** A completion that waits for its audit. */
interface Due {
  readonly answer: FinishedAnswer;
  /** How many times no device could recompute the completion. */
  readonly failedTries: number;
}

export interface AuditQueue {
  /** A sampled audit waits in the queue, and is retried if no device can run it. */
  enqueue(answer: FinishedAnswer): void;
  /** A client waits for this audit, so it starts at once and is not retried. */
  runForQuorum(answer: FinishedAnswer): void;
}

export function createAuditQueue(context: Context<typeof AnswersProtocol>, tools: AuditTools): AuditQueue {
  const waiting: Due[] = [];
  let delayed = 0;
  let inFlight = 0;

  function enqueue(due: Due): void {
    if (waiting.length >= MAX_WAITING) waiting.shift();
    waiting.push(due);
    next();
  }

  function next(): void {
    while (inFlight < AT_ONCE) {
      const due = waiting.shift();
      if (due === undefined) return;
      inFlight += 1;
      context.pipe(runAudit(tools, due.answer), (result) => {
        inFlight -= 1;
        if (!result.ok) notMade(due.answer, result.error);
        if (!result.ok || result.value === null) rest(due);
        next();
      });
    }
  }

  function rest({ answer, failedTries }: Due): void {
    const ms = RESTS_MS[failedTries];
    if (ms === undefined || delayed >= MAX_WAITING) return;
    delayed += 1;
    context.after(ms, () => {
      delayed -= 1;
      enqueue({ answer, failedTries: failedTries + 1 });
    });
  }

  function notMade(answer: FinishedAnswer, error: unknown): void {
    tools.services.log.warn({ error, answer: answer.id }, 'the audit could not be run');
  }

  return {
    enqueue: (answer) => enqueue({ answer, failedTries: 0 }),
    runForQuorum(answer) {
      context.pipe(runAudit(tools, answer), (result) => {
        if (result.ok) return tellAsker(answer, result.value?.agree ?? 1, result.value?.why ?? whyNotMore([]));
        notMade(answer, result.error);
        tellAsker(answer, 1, 'the other auditors could not be asked');
      });
    },
  };
}
