import { MIB } from '#contract/primitives.ts';

import type { RunningBatch } from './running-batch.ts';

const SMALL_LINE_BYTES = MIB;
const SMALL_LINES_BYTES = 64 * MIB;
const LARGE_LINES_BYTES = 96 * MIB;

interface Lane {
  free: number;
  /** In arrival order. */
  readonly waiting: Set<{ readonly bytes: number; readonly enter: () => void }>;
}

/** Limits the memory of the lines that all batches of a coordinator have in flight. Small lines never wait behind large ones. */
export class LineMemory {
  readonly #small: Lane = { free: SMALL_LINES_BYTES, waiting: new Set() };
  readonly #large: Lane = { free: LARGE_LINES_BYTES, waiting: new Set() };

  /** Resolves when there is room, when the batch has stopped, or after the timeout. A line above the limit runs alone. */
  async reserve(batch: RunningBatch, wanted: number, withinMs: number): Promise<Disposable> {
    const lane = wanted <= SMALL_LINE_BYTES ? this.#small : this.#large;
    const line = { bytes: Math.min(wanted, LARGE_LINES_BYTES), enter: (): void => {} };
    lane.waiting.add(line);
    admit(lane);
    if (lane.waiting.has(line)) await batch.pause(withinMs, (end) => void (line.enter = end));
    return {
      [Symbol.dispose]() {
        if (!lane.waiting.delete(line)) lane.free += line.bytes;
        admit(lane);
      },
    };
  }
}

function admit(lane: Lane): void {
  for (const line of lane.waiting) {
    if (line.bytes > lane.free) return;
    lane.free -= line.bytes;
    lane.waiting.delete(line);
    line.enter();
  }
}
