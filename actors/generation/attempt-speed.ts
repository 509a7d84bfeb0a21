import type { SpeedSample, AttemptTiming } from '#actors/model-pool/model-pool.protocol.ts';

/** Tokens that arrive within a shorter time may have been batched on the way, and say nothing about the engine. */
const MIN_SPAN_MS = 50;

interface Output {
  readonly at: number;
  /** The completion's tokens up to then. */
  readonly tokens: number;
}

/** Measures the output of one attempt. Times are of the monotonic clock, in ms. */
export class AttemptSpeed {
  #first: Output | null = null;
  #last: Output | null = null;
  #firstTokenMs: number | null = null;
  #valuesAt: number | null = null;
  readonly #startedAt: number;

  constructor(startedAt: number) {
    this.#startedAt = startedAt;
  }

  /** Records when an embedding or rerank task delivered its last result. */
  computed(at: number): void {
    this.#valuesAt = at;
  }

  /** The timing by which the pool routes requests. `readMs` lasts until the first output, and `writeMs` from there to the last. */
  get timing(): AttemptTiming | undefined {
    if (this.#valuesAt !== null) return { readMs: this.#valuesAt - this.#startedAt, writeMs: 0, tokens: 0 };
    if (this.#first === null || this.#last === null) return undefined;
    return {
      readMs: this.#first.at - this.#startedAt,
      writeMs: this.#last.at - this.#first.at,
      tokens: Math.max(0, this.#last.tokens - 1),
    };
  }

  /** @param askedAt when the completion was requested; null if it had output before this attempt */
  output(at: number, tokens: number, askedAt: number | null): void {
    this.#last = { at, tokens };
    if (this.#first !== null) return;
    this.#first = this.#last;
    this.#firstTokenMs = askedAt === null ? null : at - askedAt;
  }

  /** Undefined without any output. */
  get sample(): SpeedSample | undefined {
    if (this.#first === null || this.#last === null) return undefined;
    const ms = this.#last.at - this.#first.at;
    const tokens = this.#last.tokens - this.#first.tokens;
    return { firstTokenMs: this.#firstTokenMs, tokensPerSecond: ms < MIN_SPAN_MS || tokens === 0 ? null : (1_000 * tokens) / ms };
  }
}
