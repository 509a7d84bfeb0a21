import { spawn, type ChildProcess } from 'node:child_process';

import type { Host } from '#runtime/actor/host.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

import type { RunningProcess } from './driver.ts';

/** Waits until its standard input is closed, which the end of this process does too, and lets the others go on. */
const GUARD = 'read -r _; kill -s CONT -- "-$1"';

export interface Pausing extends RunningProcess {
  /** Seconds that it ran, without those in which it stood still. */
  seconds(): number;
  /** The process is gone. */
  end(): void;
}

/**
 * Holds a child process with all of its group, which it leads, and lets it go on; its time limit stands still with it. A process that is held cannot notice that its agent has died, so a
 * shell keeps watch as long as it is held. Windows knows no such thing: there it runs on.
 */
export function pausing(host: Pick<Host, 'clock' | 'scheduler'>, child: ChildProcess, limitMs: number, passed: () => void): Pausing {
  let ranMs = 0;
  let since = host.clock.now();
  let timer = host.scheduler.after(limitMs, passed);
  let guard: ChildProcess | null = null;

  function release(): void {
    guard?.kill('SIGKILL');
    guard = null;
  }

  return {
    pause() {
      const isOver = child.pid === undefined || child.exitCode !== null || child.signalCode !== null;
      if (process.platform === 'win32' || guard !== null || isOver) return;
      guard = spawn('/bin/sh', ['-c', GUARD, 'sh', String(child.pid)], { stdio: ['pipe', 'ignore', 'ignore'], cwd: '/', detached: true });
      // Without a shell nobody would wake it after our death: it runs on, with low priority.
      guard.once('error', () => signalGroup(child, 'SIGCONT'));
      signalGroup(child, 'SIGSTOP');
      timer.cancel();
      ranMs += host.clock.now() - since;
    },
    resume() {
      if (guard === null) return;
      release();
      signalGroup(child, 'SIGCONT');
      since = host.clock.now();
      timer = host.scheduler.after(Math.max(0, limitMs - ranMs), passed);
    },
    seconds: () => (ranMs + (guard === null ? host.clock.now() - since : 0)) / 1_000,
    end() {
      timer.cancel();
      release();
    },
  };
}
