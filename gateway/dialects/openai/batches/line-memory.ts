import { MIB } from '#contract/primitives.ts';

import type { RunningBatch } from './running-batch.ts';

const SMALL_LINE_BYTES = MIB;
const SMALL_LINES_BYTES = 64 * MIB;
const LARGE_LINES_BYTES = 96 * MIB;

interface WaitingLine {
  readonly batch: RunningBatch;
  readonly bytes: number;
  enter: () => void;
}

/** The memory for the lines of one size. */
interface Budget {
  free: number;
  readonly held: WeakMap<RunningBatch, number>;
  /** In arrival order. */
  readonly waiting: Set<WaitingLine>;
}

export interface Reservation extends Disposable {
  /** Whether a batch waits that has less than its share, so that this memory should not be used for a further line. */
  readonly isOwed: () => boolean;
}

/** Limits the memory of the lines that all batches of a coordinator have in flight. Small lines never wait behind large ones. */
export class LineMemory {
  readonly #small: Budget = { free: SMALL_LINES_BYTES, held: new WeakMap(), waiting: new Set() };
  readonly #large: Budget = { free: LARGE_LINES_BYTES, held: new WeakMap(), waiting: new Set() };

  /** Resolves when there is room, when the batch has stopped, or after the timeout. A line above the limit runs alone. */
  async reserve(batch: RunningBatch, wanted: number, withinMs: number): Promise<Reservation> {
    const budget = wanted <= SMALL_LINE_BYTES ? this.#small : this.#large;
    const line = { batch, bytes: Math.min(wanted, LARGE_LINES_BYTES), enter: (): void => {} };
    budget.waiting.add(line);
    admit(budget);
    if (budget.waiting.has(line)) await batch.pause(withinMs, (end) => void (line.enter = end));
    return {
      isOwed() {
        const next = nextOf(budget);
        return next !== undefined && heldBy(budget, next) <= Math.max(0, heldBy(budget, line) - line.bytes - next.bytes);
      },
      [Symbol.dispose]() {
        if (!budget.waiting.delete(line)) book(budget, line, -line.bytes);
        admit(budget);
      },
    };
  }
}

const heldBy = ({ held }: Budget, { batch }: WaitingLine): number => held.get(batch) ?? 0;

function book(budget: Budget, line: WaitingLine, bytes: number): void {
  budget.free -= bytes;
  budget.held.set(line.batch, heldBy(budget, line) + bytes);
}

/** The first line of the batch that holds the least. */
function nextOf(budget: Budget): WaitingLine | undefined {
  let next: WaitingLine | undefined;
  for (const line of budget.waiting) if (next === undefined || heldBy(budget, line) < heldBy(budget, next)) next = line;
  return next;
}

function admit(budget: Budget): void {
  for (let line = nextOf(budget); line !== undefined && line.bytes <= budget.free; line = nextOf(budget)) {
    book(budget, line, line.bytes);
    budget.waiting.delete(line);
    line.enter();
  }
}
