import type { Host } from '#runtime/actor/host.ts';

import type { VirtualHost } from './virtual-host.ts';

/**
 * One process among several on a virtual host: running ⇄ frozen, and dead from either.
 *
 * What comes from outside (timers, sockets, answers of the database) goes through it. While it is frozen, as by SIGSTOP, a
 * sleeping laptop or a long garbage collection, all that waits, and comes late and in order when it is thawed. When it is dead
 * nothing runs any more. Its calendar may be wrong by itself, and its monotonic clock may go a little faster or slower than the world's.
 */
export interface VirtualProcess {
  readonly name: string;
  readonly host: Host;
  readonly state: 'running' | 'frozen' | 'dead';
  /** Runs what came from outside: now, after the thaw, or never. */
  enter(run: () => void): void;
  /** Settles as soon as the process runs; never when it is dead. */
  running(): Promise<void>;
  freeze(): void;
  thaw(): void;
  kill(): void;
  /** Sets its calendar forward or back. */
  skewWall(ms: number): void;
}

/** A share that times of the world can be multiplied with and still be exact, see `virtualHost`. */
const SHARES = 1_024;

/** `drift`: by which share of the time its monotonic clock goes ahead of the world's; negative: it falls behind. */
export function virtualProcess(world: VirtualHost, name: string, drift = 0): VirtualProcess {
  const { clock, scheduler } = world;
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
      clock: {
        now: () => (rate === 1 ? clock.now() : born + (clock.now() - born) * rate),
        wall: () => clock.wall() + skew,
      },
      scheduler: {
        microtask: (run) => scheduler.microtask(() => enter(run)),
        yieldThen: (run) => scheduler.yieldThen(() => enter(run)),
        after(ms, run) {
          const timer = scheduler.after(ms / rate, function fire(): void {
            // While the process was frozen it may have come behind something that cancels it.
            if (process.state !== 'running') enter(fire);
            else if (!timer.cancelled) run();
          });
          return timer;
        },
      },
      random: () => world.random(),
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
