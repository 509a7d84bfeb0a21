import type { AuditOptions } from './audit/audit-run.ts';
import type { MarkedPrompt } from './text/prompt-marks.ts';
import type { PromptRequest } from './text/prompt.ts';

export interface TaskOptions extends AuditOptions {
  /**
   * Tokenizes a task's prompt, and checks that it fits the context (or `room` tokens) together with the tokens to score. @throws Failure
   */
  readonly promptOf: (task: PromptRequest, room?: number) => Promise<MarkedPrompt>;
  /** Wraps each engine call that bypasses the batch scheduler, so that the agent's watchdog knows that the engine is busy. */
  readonly evaluating: <T>(work: Promise<T>) => Promise<T>;
  /** Yields to the event loop. */
  readonly pause: () => Promise<void>;
}
