import type { Context } from '#runtime/actor/actor.ts';

import type { AnswersProtocol, FinishedAnswer } from './answers.protocol.ts';
import { whyNoMoreAgree } from './judgement.ts';
import { tellAsker } from './receipt-writer.ts';
import { type AuditTools, runAudit } from './run-audit.ts';

/** When the queue is full, its oldest audit is dropped. That happens only if the audit share is too high. */
const MAX_RUNNING_AUDITS = 2;
const MAX_WAITING_AUDITS = 256;
/** The delay before another audit when no device could recompute the completion. */
const RETRY_DELAYS_MS = [2_000, 15_000, 60_000];

/** A completion that waits for its audit. */
interface PendingAudit {
  readonly answer: FinishedAnswer;
  /** How many times no device could recompute the completion. */
  readonly failedTries: number;
  readonly since: number;
}

export interface AuditQueue {
  /** A sampled audit waits in the queue, and is retried if no device can run it. */
  enqueue(answer: FinishedAnswer): void;
  /** A client waits for this audit, so it starts at once and is not retried. */
  runForQuorum(answer: FinishedAnswer): void;
}

export function createAuditQueue(context: Context<typeof AnswersProtocol>, tools: AuditTools): AuditQueue {
  const waiting: PendingAudit[] = [];
  let delayed = 0;
  let inFlight = 0;

  function enqueue(due: PendingAudit): void {
    if (waiting.length >= MAX_WAITING_AUDITS) waiting.shift();
    waiting.push(due);
    startWaitingAudits();
  }

  function startWaitingAudits(): void {
    while (inFlight < MAX_RUNNING_AUDITS) {
      const due = waiting.shift();
      if (due === undefined) return;
      inFlight += 1;
      const generate: AuditTools['generate'] = (args) => tools.generate({ ...args, waitedMs: tools.clock.now() - due.since });
      context.pipe(runAudit({ ...tools, generate }, due.answer), (result) => {
        inFlight -= 1;
        if (!result.ok) logFailure(due.answer, result.error);
        if (!result.ok || result.value === null) retryLater(due);
        startWaitingAudits();
      });
    }
  }

  function retryLater({ answer, failedTries, since }: PendingAudit): void {
    const ms = RETRY_DELAYS_MS[failedTries];
    if (ms === undefined || delayed >= MAX_WAITING_AUDITS) return;
    delayed += 1;
    context.after(ms, () => {
      delayed -= 1;
      enqueue({ answer, failedTries: failedTries + 1, since });
    });
  }

  function logFailure(answer: FinishedAnswer, error: unknown): void {
    tools.services.log.warn({ error, answer: answer.id }, 'the audit could not be run');
  }

  return {
    enqueue: (answer) => enqueue({ answer, failedTries: 0, since: tools.clock.now() }),
    runForQuorum(answer) {
      context.pipe(runAudit(tools, answer), (result) => {
        if (result.ok) return tellAsker(answer, result.value?.agree ?? 1, result.value?.why ?? whyNoMoreAgree([]));
        logFailure(answer, result.error);
        tellAsker(answer, 1, 'the other auditors could not be asked');
      });
    },
  };
}
