import type { ChildProcess } from 'node:child_process';

/** Sends a signal to a child that leads a process group, and to all others in that group. Windows knows neither: there it can only end the child. */
export function signalGroup(child: ChildProcess, signal: 'SIGSTOP' | 'SIGCONT' | 'SIGKILL'): void {
  if (process.platform === 'win32') {
    if (signal === 'SIGKILL') child.kill(signal);
    return;
  }
  try {
    if (child.pid !== undefined) process.kill(-child.pid, signal);
  } catch {
    // All of them have just ended.
  }
}
