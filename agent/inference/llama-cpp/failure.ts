import type { GenerationFailure } from '#contract/inference/generation-end.ts';

/** The failure of a generation or task, with its contract code. */
export class Failure extends Error {
  readonly code: GenerationFailure;
  readonly promptTokens: number;

  constructor(code: GenerationFailure, message: string, promptTokens = 0) {
    super(message);
    this.code = code;
    this.promptTokens = promptTokens;
  }
}
