import type { Cancellable, Host } from '#runtime/actor/host.ts';
import { realHost } from '#runtime/host.ts';

/** So much time at most goes at once: links and leases take many such steps without a word for silence. */
const STEP_MS = 100;

/** The real event loop, with real sockets, and a clock that a test puts forward. For plays whose ends are all in this process. */
export interface HastyHost extends Host {
  /** Timers that somebody still waits for. */
  readonly pendingTimers: number;
  /** Lets so much time pass: what falls due runs in order, and everybody gets to say and hear what there is meanwhile. */
  pass(ms: number): Promise<void>;
  /** Lets time pass until the work is over. @throws when that takes longer than `withinMs` */
  hurry<T>(work: Promise<T>, withinMs: number): Promise<T>;
}

/** @param meanwhile awaited in each step: a way there and back over a socket, by which what was sent before it has arrived as well */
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
        if (passed > withinMs) throw new Error(`not over after ${withinMs} ms of its time`);
        await step(STEP_MS);
      }
      return work;
    },
  };
}
