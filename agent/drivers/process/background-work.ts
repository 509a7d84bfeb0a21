import type { Activity, ProcessTree, TreeCommand } from '#agent/sandbox/process-tree.ts';
import type { Scheduler } from '#runtime/actor/host.ts';

import type { PreparedAttempt } from '../driver.ts';
import { repeat, type Repeating } from './repeat.ts';
import { writesFingerprint } from './file-writes.ts';

/**
 * Decides how long the processes that outlive a command's main process may run. They keep running while they compute, write or
 * sleep, and through one short timer right after that. A helper that waits for events is idle.
 */

export const MAX_BACKGROUND_SECONDS = 60;
const POLL_MS = 100;
const QUIET_SECONDS = 0.5;
/** Idle servers wait for events with longer timeouts. A wait of unknown length is assumed to take this long. */
const MAX_TIMER_SECONDS = 5;
/** CPU time in one poll. Waking up costs less. */
const BUSY_SECONDS = 0.025;
/** CPU time in the second half of the wait. A loop that only sleeps uses less. */
const WORK_SECONDS = 1;

/** `busy`: they wrote or computed in the second half of the wait, or one works with an output open. */
export type BackgroundState = 'idle' | 'busy';

export interface Background {
  readonly tree: Pick<ProcessTree, 'activity' | 'files' | 'openFiles' | 'environment'>;
  /** It stands still while the processes are suspended. */
  readonly time: { seconds(): number };
  readonly suspension: { isPaused(): boolean };
  readonly output: { printedBytes(): number };
}

export interface BackgroundWait extends Repeating {
  readonly outlived: NonNullable<TreeCommand['outlived']>;
  state(): BackgroundState;
}

/** The processes that run, or that will soon wake from a sleep. What they have written may still be in their buffers. */
function workersOf({ running = [], waits = [] }: Activity): number[] {
  const sleeping = waits.flatMap((wait) => (wait?.isSleep === true && wait.seconds <= MAX_BACKGROUND_SECONDS ? wait.pid : []));
  return [...running, ...sleeping];
}

/** The lengths of the timers that may end in more work. */
function shortWaits({ waits = [undefined] }: Activity): number[] {
  const timers = waits.filter((wait) => wait?.isSleep !== true);
  return timers.map((wait) => wait?.seconds ?? MAX_TIMER_SECONDS).filter((seconds) => seconds <= MAX_TIMER_SECONDS);
}

/** Whether a worker has a file of the working directory open for writing. If none is known, any process may be one. */
async function holdsOutput(tree: Background['tree'], workers: readonly number[]): Promise<boolean> {
  const files = (await tree.openFiles()).filter(({ pid }) => workers.length === 0 || workers.includes(pid ?? 0));
  return files.some(({ path, isWritable }) => isWritable && path.startsWith(`${tree.environment['PWD']}/`));
}

/** Only the result of a successful command waits for other processes. Sessions and servers do not. */
export function createBackgroundWait(
  scheduler: Pick<Scheduler, 'after'>,
  { process }: Pick<PreparedAttempt, 'process'>,
  background: Background,
): BackgroundWait {
  const { session, server, okExitCodes = [0] } = process ?? {};
  let watch: Repeating | undefined;
  let state: BackgroundState = 'idle';
  return {
    outlived(code) {
      if ((session ?? server) !== undefined || code === null || !okExitCodes.includes(code)) return undefined;
      return new Promise<BackgroundState>((end) => (watch = watchBackground(scheduler, background, end))).then(
        (last) => void (state = last),
      );
    },
    state: () => state,
    stop: async () => watch?.stop(),
  };
}

function watchBackground(
  scheduler: Pick<Scheduler, 'after'>,
  { tree, time, suspension, output }: Background,
  end: (state: BackgroundState) => void,
): Repeating {
  const since = time.seconds();
  let last: { readonly written: string; readonly cpuSeconds: number } | undefined;
  let wasActive = true;
  let restingSince = 0;
  let wroteAt = 0;
  let pausedAt = 0;
  let lateCpuSeconds = 0;
  let quietAt = 0;
  let hasEnded = false;

  async function check(): Promise<number> {
    if (hasEnded || suspension.isPaused()) return POLL_MS;
    const written = `${await writesFingerprint(tree.files().changes ?? tree.files().workdir)} ${output.printedBytes()}`;
    const activity = await tree.activity();
    const { isRunning, cpuSeconds = 0 } = activity;
    const now = time.seconds() - since;
    last ??= { written, cpuSeconds };
    if (written !== last.written) wroteAt = now;
    if (!isRunning) pausedAt = now;
    if (now > MAX_BACKGROUND_SECONDS / 2) lateCpuSeconds += Math.max(0, cpuSeconds - last.cpuSeconds);
    const computes = lateCpuSeconds > WORK_SECONDS || now - pausedAt > QUIET_SECONDS;
    const workers = workersOf(activity);
    const isActive = isRunning || workers.length > 0 || written !== last.written || cpuSeconds - last.cpuSeconds > BUSY_SECONDS;
    if (isActive || wasActive) restingSince = now;
    const wakes = now - restingSince < QUIET_SECONDS ? shortWaits(activity).map((wait) => now + wait) : [];
    quietAt = Math.max(quietAt, Math.max(restingSince, ...wakes) + QUIET_SECONDS);
    wasActive = isActive;
    last = { written, cpuSeconds };
    hasEnded = now >= Math.min(quietAt, MAX_BACKGROUND_SECONDS);
    if (now >= quietAt) end('idle');
    else if (hasEnded) end(computes || wroteAt > MAX_BACKGROUND_SECONDS / 2 || (await holdsOutput(tree, workers)) ? 'busy' : 'idle');
    return POLL_MS;
  }

  return repeat(scheduler, POLL_MS, check, () => end('busy'));
}
