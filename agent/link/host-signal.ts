import { execFile } from 'node:child_process';
import type { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { promisify } from 'node:util';

import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import { messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

/**
 * A batch scheduler ends an allocation by signalling each of its processes, and the agent may be the last. A program may then fail, or exit
 * with 0 and half of its output. This function resolves to whether the end of a program counts.
 *
 * Slurm first changes the job's state, then sends SIGCONT to all processes, and only then SIGTERM to any (scancel(1)). So the agent has
 * its SIGCONT before a program can react, however late its own SIGTERM is. The state tells this SIGCONT from that of a resumed job.
 */
export type AwaitHostSignal = (maxMs?: number) => Promise<boolean>;

/** How long to wait for a signal that no SIGCONT announces, as with PBS, LSF and `scancel --full --signal`. */
const UNANNOUNCED_MS = 250;
const SCHEDULERS = ['SLURM_JOB_ID', 'PBS_JOBID', 'LSB_JOBID'];

/** Undefined outside an allocation: container engines and the agent's services signal only the agent. */
export function hostSignalWait(
  host: Host,
  log: Pick<Log, 'warn'>,
  env = process.env,
  signals: EventEmitter = process,
): AwaitHostSignal | undefined {
  if (SCHEDULERS.every((name) => env[name] === undefined)) return undefined;
  const job = env['SLURM_JOB_ID'];
  let isEnding = false;
  let checked = Promise.resolve();

  async function checkJob(): Promise<void> {
    const asked = promisify(execFile)('squeue', ['--noheader', `--jobs=${job}`, '--format=%A %T'], { env, timeout: 60_000 });
    const answer = await asked.then(({ stdout }) => stdout, messageOf);
    // The id of an array's last task also selects the other tasks.
    if (isEnding || answer.split('\n').some((line) => line === `${job} RUNNING` || line === `${job} SUSPENDED`)) return;
    log.warn({ answer }, 'the agent stops, because Slurm has signalled it and squeue does not list its job as running');
    signals.emit('SIGTERM');
  }

  signals.on('SIGTERM', () => (isEnding = true));
  if (job !== undefined) signals.on('SIGCONT', () => void (checked = checked.then(checkJob)));
  return async (maxMs = UNANNOUNCED_MS) => {
    await pause(host, Math.min(maxMs, UNANNOUNCED_MS));
    // Node reads signals between its timers and its immediates.
    await setImmediate();
    await checked;
    // The LinkActor then knows that it stops, and gives that as the reason for the release.
    if (isEnding) await pause(host, UNANNOUNCED_MS);
    return !isEnding;
  };
}
