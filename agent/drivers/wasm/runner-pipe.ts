import { writeAll } from './standard-streams.ts';

/** The runner's end of its pipe to the agent, used by both of its threads. */

const STANDARD_OUTPUT = 1;

/** Ends the runner. An orderly exit would wait for the other thread, which may be running a module. */
export function exitNow(): void {
  process.kill(process.pid, 'SIGKILL');
}

/** Blocks until the agent has taken the frames. A write fails only when the agent is gone. */
export function transmit(frames: Uint8Array): void {
  try {
    writeAll(STANDARD_OUTPUT, frames);
  } catch {
    exitNow();
  }
}
