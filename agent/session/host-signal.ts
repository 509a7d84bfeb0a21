import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';

/**
 * A batch scheduler ends an allocation by signalling each of its processes, and the agent may be the last. A program may then fail, or exit
 * with 0 and half of its output. So the end of a program counts only if the agent is still not stopping a moment later.
 */
export type AwaitHostSignal = (maxMs?: number) => Promise<void>;

const DELAY_MS = 250;
const SCHEDULERS = ['SLURM_JOB_ID', 'PBS_JOBID', 'LSB_JOBID'];

/** Undefined outside an allocation: container engines and the agent's services signal only the agent. */
export function hostSignalWait(host: Host, environment = process.env): AwaitHostSignal | undefined {
  if (SCHEDULERS.every((name) => environment[name] === undefined)) return undefined;
  return async (maxMs = DELAY_MS) => {
    await pause(host, Math.min(maxMs, DELAY_MS));
    // After a stall, Node runs its timers before it reads signals.
    await pause(host, 2);
  };
}
