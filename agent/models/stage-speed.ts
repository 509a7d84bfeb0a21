import { isSingleRow } from '#contract/inference/stage-frame.ts';

const SAMPLES = 64;
/** With fewer weights, the time of a token is mostly overhead and says nothing about the machine. */
const MIN_READ_BYTES = 32 * 1024 ** 2;

/** Measures how fast a stage reads its weights, from the time between a token's frame and its answer while nothing else is in flight. */
export class StageSpeed {
  readonly #readBytes: number;
  /**
   * `#balance` is the frames received minus those sent. It has this value when the frame that just arrived is the only one in flight: 0 for
   * the head (the last stage), which sends first, and 1 for other stages.
   */
  readonly #balanceWhenAlone: number;
  #balance = 0;
  #since: number | null = null;
  #samples: number[] = [];

  constructor(readBytes: number, isHead: boolean) {
    this.#readBytes = readBytes;
    this.#balanceWhenAlone = isHead ? 0 : 1;
  }

  /** Call when the ring of stages restarts, which abandons the frames in flight. */
  rerouted(): void {
    this.#balance = 0;
    this.#since = null;
  }

  received(frame: Uint8Array, now: number): void {
    this.#balance += 1;
    this.#since = this.#balance === this.#balanceWhenAlone && isSingleRow(frame) ? now : null;
  }

  /** Returns the median in bytes per second whenever enough samples have come together. */
  sent(frame: Uint8Array, now: number): number | undefined {
    this.#balance -= 1;
    if (this.#since !== null && now > this.#since && isSingleRow(frame)) this.#samples.push(now - this.#since);
    this.#since = null;
    if (this.#samples.length < SAMPLES) return undefined;
    const ms = this.#samples.sort((a, b) => a - b)[SAMPLES / 2] ?? 1;
    this.#samples = [];
    return this.#readBytes < MIN_READ_BYTES ? undefined : (1_000 * this.#readBytes) / ms;
  }
}
