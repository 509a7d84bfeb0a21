import type { TaskValues } from '../host-protocol.ts';
import type { AuditOptions } from './audit/audit-run.ts';
import type { LoadedModel } from './loaded-model.ts';
import type { PromptRequest, PromptTokens } from './text/prompt.ts';
import type { Turns } from './rounds.ts';
import type { SequencePool } from './sequence-pool.ts';

export interface TaskOptions {
  readonly loaded: LoadedModel;
  readonly pool: SequencePool;
  readonly tenant: string | undefined;
  /**
   * Tokenizes a task's prompt, and checks that it fits the context (or `room` tokens) together with the tokens to score. @throws Failure
   */
  readonly promptOf: (task: PromptRequest, room?: number) => Promise<PromptTokens>;
  readonly grammarOf: AuditOptions['grammarOf'];
  readonly cancelled: AbortSignal;
  readonly rounds: Turns;
  /** Wraps each engine call outside of `rounds`, so that the watchdog knows that the engine is busy. */
  readonly evaluating: <T>(work: Promise<T>) => Promise<T>;
  /** Adds to the number of input tokens. */
  readonly count: (tokens: number) => void;
  /** Yields to the event loop. */
  readonly pause: () => Promise<void>;
  readonly values: (values: TaskValues) => void;
}
