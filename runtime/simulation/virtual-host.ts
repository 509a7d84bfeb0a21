import type { Host, Scheduler } from '#runtime/actor/host.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { TimerQueue, type VirtualTimer } from '#runtime/simulation/timer-queue.ts';

const MONOTONIC_START = 1_000;
/** 2026-01-01T00:00:00Z. It is far from the monotonic clock's values, so that a test fails if the code confuses the two. */
const WALL_START = 1_767_225_600_000;
/** Time advances in steps of 1/1024 ms. Sums and differences are then exact, so no timer waits for ever for a remainder of 1e-13 ms. */
const STEPS_PER_MS = 1_024;
/** This many yields without a timer mean that actors keep each other busy for ever. */
const MAX_YIELDS = 100_000;

const SETTLED = Promise.resolve();
/** In the same queue as `queueMicrotask`, without the async resource that Node makes for each of those. */
const microtask = (run: () => void): void => void SETTLED.then(run);

/**
 * Runs all microtasks and ticks now, including those that they add. It must not be called from a microtask. Node does this after each
 * callback, but has no public name for it (DEP0134). The public alternative is a microtask that requests a tick for each event.
 */
const { _tickCallback: runMicrotasks } = process as typeof process & { readonly _tickCallback: () => void };

/** A host whose time passes only when it is advanced, for tests and simulations. The same seed gives the same history. */
export interface VirtualHost extends Host {
  readonly scheduler: Omit<Scheduler, 'after'> & { after(ms: number, run: () => void): VirtualTimer };
  /** Timers that are set and neither fired nor cancelled. */
  readonly pendingTimers: number;
  /** Runs everything that can run without time passing: microtasks, settled promises, yields. */
  readonly settle: () => Promise<void>;
  /** Advances time by `ms` milliseconds. It fires the due timers in order, and settles after each. */
  readonly advance: (ms: number) => Promise<void>;
  /** Advances time by `ms` milliseconds without running anything, as when a laptop sleeps. Timers that became due run afterwards. */
  readonly freeze: (ms: number) => Promise<void>;
  /** Sets the wall clock forward or back, as an operator or NTP would. The monotonic clock is not affected. */
  readonly skewWall: (ms: number) => void;
}

export interface VirtualHostOptions {
  /** Set if nothing that runs here needs the real event loop. Bypassing it saves most of a timer's cost. */
  readonly isolated?: boolean;
}

/**
 * Creates a virtual host. Microtasks are real, because handlers are async; timers and yields are virtual. The host does not wait for work
 * outside the thread, such as files, sockets or the thread pool.
 */
export function virtualHost(seed: number, { isolated = false }: VirtualHostOptions = {}): VirtualHost {
  const random = seededRandom(seed);
  let now = MONOTONIC_START;
  let wallOffset = WALL_START - MONOTONIC_START;
  let yields: (() => void)[] = [];
  const timers = new TimerQueue();
  /** The number of yields since the last timer. */
  let yieldCount = 0;

  const after = (ms: number, run: () => void): VirtualTimer => {
    if (Number.isNaN(ms)) throw new RangeError('a timer of NaN ms');
    return timers.add(Math.ceil((now + Math.max(ms, 0)) * STEPS_PER_MS) / STEPS_PER_MS, run);
  };

  /** Runs what has yielded, or else the next timer that is due by `end`. False: there is neither. */
  function runNext(end: number): boolean {
    if (yields.length > 0) {
      if (++yieldCount > MAX_YIELDS) throw new Error('the host does not settle: a task keeps yielding');
      const due = yields;
      yields = [];
      for (const run of due) run();
      return true;
    }
    yieldCount = 0;
    const due = timers.nextDue();
    if (due === undefined || due > end) return false;
    now = Math.max(now, due);
    timers.fireNext();
    return true;
  }

  /** Returns false if the event loop needs an iteration before more can run. */
  function runMany(end: number): boolean {
    while (runNext(end)) {
      if (!isolated) return false;
      runMicrotasks();
    }
    return true;
  }

  /** Fires the timers that are due by `end`, each after the effects of the previous one have settled. */
  const runUntil = (end: number): Promise<void> =>
    new Promise((resolve, reject) => {
      function go(): void {
        try {
          if (runMany(end)) resolve();
          else setImmediate(go);
        } catch (error) {
          reject(error);
        }
      }
      yieldCount = 0;
      // A tick runs after all microtasks only if it is requested in a microtask; otherwise it would run before them.
      microtask(() => (isolated ? process.nextTick(go) : setImmediate(go)));
    });

  const settle = (): Promise<void> => runUntil(-Infinity);

  const advance = async (ms: number): Promise<void> => {
    const end = now + ms;
    await runUntil(end);
    now = Math.max(now, end);
  };

  const freeze = async (ms: number): Promise<void> => {
    await settle();
    now += ms;
    await advance(0);
  };

  return {
    clock: { now: () => now, wall: () => Math.floor(now + wallOffset) },
    scheduler: {
      microtask,
      yieldThen: (run) => {
        yields.push(run);
      },
      after,
    },
    random,
    get pendingTimers() {
      return timers.size;
    },
    settle,
    advance,
    freeze,
    skewWall: (by) => {
      wallOffset += by;
    },
  };
}
