import { isSingleRow } from '#contract/inference/stage-frame.ts';

const SAMPLES = 64;
/** With fewer weights, the time of a token is mostly overhead and says nothing about the machine. */
const MIN_READ_BYTES = 32 * 1024 ** 2;

/** Measures how fast a stage reads its weights, from the time between a token's frame and its answer while nothing else is in flight. */
export class StageSpeed {
  readonly #readBytes: number;
  /** The balance of frames at which a frame that has just arrived is the only one: the head has all of its own back then. */
  readonly #alone: number;
  #balance = 0;
  #since: number | null = null;
  #samples: number[] = [];

  constructor(readBytes: number, isHead: boolean) {
    this.#readBytes = readBytes;
    this.#alone = isHead ? 0 : 1;
  }

  /** Frames of the earlier route are not answered any more. */
  rerouted(): void {
    this.#balance = 0;
    this.#since = null;
  }

  received(frame: Uint8Array, now: number): void {
    this.#balance += 1;
    this.#since = this.#balance === this.#alone && isSingleRow(frame) ? now : null;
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
