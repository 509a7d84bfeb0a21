import { Worker } from 'node:worker_threads';

import type { Mutation } from './mutation.ts';

/** One run of a seed. */
export interface Played {
  readonly world: string;
  readonly seed: number;
  readonly hash: string;
  /** The invariants that it violated. */
  readonly violations: readonly string[];
  /** The last events, if requested. */
  readonly recent: readonly string[];
}

/** The summary of many runs. */
export interface Tally {
  plays: number;
  steps: number;
  virtualMs: number;
  /** Real time, of all threads together. */
  tookMs: number;
  /** The sums of `Outcome.events`. */
  readonly events: Record<string, number>;
  /** The runs that violated an invariant, or all runs if their events were requested. */
  readonly told: Played[];
}

export function addEvents({ events }: Tally, more: Readonly<Record<string, number>> = {}): void {
  for (const [name, count] of Object.entries(more)) events[name] = (events[name] ?? 0) + count;
}

export interface SeedsOptions {
  readonly worlds: readonly string[];
  readonly from: number;
  /** Inclusive. */
  readonly to: number;
  readonly threads: number;
  /** How many of the last events each run keeps as text. */
  readonly keep?: number;
  /** Applied to the source before it is loaded. */
  readonly mutation?: Mutation;
  /** Stops all runs when one has failed. */
  readonly stopAtFailure?: boolean;
  readonly onPlays?: (tally: Tally) => void;
  readonly onTold?: (played: Played) => void;
}

/** The input of a thread. */
export interface Task {
  readonly worlds: readonly string[];
  readonly from: number;
  readonly to: number;
  readonly keep: number;
}

/** Seeds per task: enough to amortise the round trip, few enough that the threads end at about the same time. */
const TASK = 10;

/** Runs every seed in every scenario, on several threads. The results do not depend on which thread runs a seed. */
export async function runSeeds(options: SeedsOptions): Promise<Tally> {
  const { worlds, from, to, keep = 0, onPlays, onTold } = options;
  const tally: Tally = { plays: 0, steps: 0, virtualMs: 0, tookMs: 0, events: {}, told: [] };
  let next = from;
  let over = false;

  function take(): Task | null {
    if (over || next > to) return null;
    const task: Task = { worlds, from: next, to: Math.min(next + TASK - 1, to), keep };
    next = task.to + 1;
    return task;
  }

  function add(part: Tally): void {
    tally.plays += part.plays;
    tally.steps += part.steps;
    tally.virtualMs += part.virtualMs;
    tally.tookMs += part.tookMs;
    addEvents(tally, part.events);
    for (const played of part.told) {
      tally.told.push(played);
      onTold?.(played);
      if (options.stopAtFailure === true && played.violations.length > 0) over = true;
    }
    onPlays?.(tally);
  }

  async function work(): Promise<void> {
    const worker = new Worker(new URL('../../scripts/simulate-thread.ts', import.meta.url), {
      workerData: options.mutation ?? null,
      // A run allocates many short-lived objects. With a larger nursery fewer of them are copied.
      resourceLimits: { maxYoungGenerationSizeMb: 96 },
    });
    try {
      await new Promise<void>((resolve, reject) => {
        const go = (): void => {
          const task = take();
          if (task === null) resolve();
          else worker.postMessage(task);
        };
        worker.on('message', (part: Tally) => {
          add(part);
          go();
        });
        worker.on('error', reject);
        worker.on('exit', () => reject(new Error('a thread ended before finishing its seeds')));
        go();
      });
    } finally {
      await worker.terminate();
    }
  }

  await Promise.all(Array.from({ length: options.threads }, work));
  tally.told.sort((a, b) => a.seed - b.seed || (a.world < b.world ? -1 : 1));
  return tally;
}
