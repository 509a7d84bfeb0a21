import type { Cancellable, Host } from '#runtime/actor/host.ts';
import { realHost } from '#runtime/host.ts';

/** The largest step of the clock. It is far below the timeouts of links and leases. */
const STEP_MS = 100;

/** A host with the real event loop and real sockets, and a clock that the test advances. All parties must run in this process. */
export interface HastyHost extends Host {
  /** The number of timers that have neither fired nor been cancelled. */
  readonly pendingTimers: number;
  /** Advances the clock in steps. Due timers run in order, and messages are exchanged between the steps. */
  pass(ms: number): Promise<void>;
  /** Advances the clock until the work settles. @throws if that takes longer than `withinMs` */
  hurry<T>(work: Promise<T>, withinMs: number): Promise<T>;
}

/** @param meanwhile awaited in each step; it should make a round trip over a socket, so that earlier messages have arrived */
export function hastyHost(meanwhile: () => Promise<unknown>): HastyHost {
  const real = realHost();
  const timers = new Set<{ readonly due: number; readonly ring: () => void }>();
  let ahead = 0;
  const now = (): number => real.clock.now() + ahead;

  function after(ms: number, run: () => void): Cancellable {
    const cancel = (): void => {
      timers.delete(timer);
      waits.cancel();
    };
    const ring = (): void => {
      cancel();
      run();
    };
    const timer = { due: now() + ms, ring };
    const waits = real.scheduler.after(ms, ring);
    timers.add(timer);
    return { cancel };
  }

  async function step(ms: number): Promise<void> {
    ahead += ms;
    const due = [...timers].filter((timer) => timer.due <= now()).sort((a, b) => a.due - b.due);
    for (const timer of due) if (timers.has(timer)) timer.ring();
    await meanwhile();
  }

  return {
    clock: { now, wall: () => Math.floor(real.clock.wall() + ahead) },
    scheduler: { ...real.scheduler, after },
    random: () => real.random(),
    get pendingTimers() {
      return timers.size;
    },
    async pass(ms) {
      for (let left = ms; left > 0; left -= STEP_MS) await step(Math.min(left, STEP_MS));
    },
    async hurry(work, withinMs) {
      const over = work.then(
        () => true,
        () => true,
      );
      for (let passed = 0; !(await Promise.race([over, Promise.resolve(false)])); passed += STEP_MS) {
        if (passed > withinMs) throw new Error(`not finished after ${withinMs} ms of virtual time`);
        await step(STEP_MS);
      }
      return work;
    },
  };
}
