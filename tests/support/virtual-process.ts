import type { Host } from '#runtime/actor/host.ts';
import type { VirtualHost } from '#runtime/simulation/virtual-host.ts';

/**
 * One of several processes on a virtual host: running ⇄ frozen, and dead from either.
 *
 * External events (timers, sockets, database replies) go through it. While it is frozen, as by SIGSTOP, a sleeping laptop or a long garbage
 * collection, they are queued, and run in order when it thaws. When it is dead, nothing runs. Its wall clock may be skewed, and its
 * monotonic clock may drift.
 */
export interface VirtualProcess {
  readonly name: string;
  readonly host: Host;
  readonly state: 'running' | 'frozen' | 'dead';
  /** Runs an external event: now, after the thaw, or never. */
  enter(run: () => void): void;
  /** Settles as soon as the process runs; never when it is dead. */
  running(): Promise<void>;
  freeze(): void;
  thaw(): void;
  kill(): void;
  /** Sets its wall clock forward or back. */
  skewWall(ms: number): void;
}

/** Drift is a multiple of 1/SHARES, so that multiplied times stay exact; see `virtualHost`. */
const SHARES = 1_024;

/** `drift` is the fraction by which its monotonic clock runs ahead of the virtual host's; a negative one runs behind. */
export function virtualProcess(parent: VirtualHost, name: string, drift = 0): VirtualProcess {
  const { clock, scheduler } = parent;
  const rate = 1 + Math.round(drift * SHARES) / SHARES;
  const born = clock.now();
  let backlog: (() => void)[] = [];
  let skew = 0;

  const enter = (run: () => void): void => {
    if (process.state === 'running') run();
    else if (process.state === 'frozen') backlog.push(run);
  };

  const process: Omit<VirtualProcess, 'state'> & { state: VirtualProcess['state'] } = {
    name,
    host: {
      minPeriodMs: parent.minPeriodMs,
      clock: {
        now: () => (rate === 1 ? clock.now() : born + (clock.now() - born) * rate),
        wall: () => clock.wall() + skew,
      },
      scheduler: {
        microtask: (run) => scheduler.microtask(() => enter(run)),
        yieldThen: (run) => scheduler.yieldThen(() => enter(run)),
        after(ms, run) {
          const timer = scheduler.after(ms / rate, function fire(): void {
            // While the process was frozen, the timer may have been queued behind an event that cancels it.
            if (process.state !== 'running') enter(fire);
            else if (!timer.cancelled) run();
          });
          return timer;
        },
      },
      random: () => parent.random(),
    },
    state: 'running',
    enter,
    running: () => (process.state === 'running' ? Promise.resolve() : new Promise((resolve) => enter(resolve))),
    freeze() {
      if (process.state === 'running') process.state = 'frozen';
    },
    thaw() {
      if (process.state !== 'frozen') return;
      process.state = 'running';
      const late = backlog;
      backlog = [];
      for (const run of late) enter(run);
    },
    kill() {
      process.state = 'dead';
      backlog = [];
    },
    skewWall(ms) {
      skew += ms;
    },
  };
  return process;
}
