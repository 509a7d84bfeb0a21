import { spawn, type ChildProcess } from 'node:child_process';

import { signalGroup } from '#runtime/os/process-group.ts';
import { suspendChild } from '#runtime/os/windows/suspend.ts';

import type { DriverHost, RunningProcess } from './driver.ts';
import { createTimeLimit } from './time-limit.ts';

/** Waits until its standard input closes, as it does when the agent dies, and then continues the process group. */
const GUARD = 'read -r _; kill -s CONT -- "-$1"';

export interface Pausing extends RunningProcess {
  /** The time in which the process was not suspended. */
  seconds(): number;
  /** The attempt has ended. */
  end(): void;
}

/**
 * Suspends and resumes a child process, the group that it leads, and its time limit. A suspended process cannot notice that its agent has
 * died, so a shell guards it meanwhile. Windows needs no guard, because there the agent's children end with it.
 */
export function pausing(host: DriverHost, child: ChildProcess, limitMs: number, onTimeout: () => void): Pausing {
  const time = createTimeLimit(host, limitMs, onTimeout);
  time.run();
  let guard: ChildProcess | null = null;
  let thaw: (() => void) | null = null;

  function release(): void {
    guard?.kill('SIGKILL');
    thaw?.();
    guard = thaw = null;
  }

  return {
    pause() {
      const isOver = child.pid === undefined || child.exitCode !== null || child.signalCode !== null;
      if (guard !== null || thaw !== null || isOver) return;
      time.stop();
      if (process.platform === 'win32') {
        thaw = suspendChild(child);
        return;
      }
      guard = spawn('/bin/sh', ['-c', GUARD, 'sh', String(child.pid)], { stdio: ['pipe', 'ignore', 'ignore'], cwd: '/', detached: true });
      // Without the guard nothing would resume the process after the agent's death, so it keeps running at low priority.
      guard.once('error', () => signalGroup(child, 'SIGCONT'));
      signalGroup(child, 'SIGSTOP');
    },
    resume() {
      if (guard === null && thaw === null) return;
      if (guard !== null) signalGroup(child, 'SIGCONT');
      release();
      time.run();
    },
    seconds: () => time.seconds(),
    end() {
      time.stop();
      release();
    },
  };
}
