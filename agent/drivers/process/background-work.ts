import type { Activity, ProcessTree, TreeCommand } from '#agent/sandbox/process-tree.ts';
import { captureIn } from '#contract/environments/capture.ts';
import type { Scheduler } from '#runtime/actor/host.ts';

import type { PreparedAttempt } from '../driver.ts';
import { repeat, type Repeating } from './repeat.ts';
import { writesFingerprint } from './file-writes.ts';

/**
 * Decides how long the processes that outlive a command's main process may run. They keep running while they compute or write, and through
 * the short timed waits right after that. A helper that only wakes up to wait again is idle, unless it sleeps with an open result file, whose
 * writes it may be buffering.
 */

export const MAX_BACKGROUND_SECONDS = 60;
const POLL_MS = 100;
const QUIET_SECONDS = 0.5;
/** Idle servers wait for events with longer timeouts. A wait of unknown length is assumed to take this long. */
const MAX_TIMER_SECONDS = 5;
/** Sleeps that follow each other count for this long. */
const SLEEP_LOOP_SECONDS = 5;
/** CPU time in one poll. Waking up costs less. */
const BUSY_SECONDS = 0.025;

/** What the processes were doing when the wait ended. `writing` means that they wrote in its second half. */
export type BackgroundState = 'idle' | 'busy' | 'writing';

export interface Background {
  readonly tree: Pick<ProcessTree, 'activity' | 'files' | 'openFiles'>;
  /** It stands still while the processes are suspended. */
  readonly time: { seconds(): number };
  readonly suspension: { isPaused(): boolean };
  readonly output: { printedBytes(): number };
}

export interface BackgroundWait extends Repeating {
  readonly outlived: NonNullable<TreeCommand['outlived']>;
  state(): BackgroundState;
}

/** The lengths of the waits that may end in more work. */
function shortWaits({ waits = [undefined] }: Activity, restedSeconds: number): number[] {
  return waits.flatMap((wait) => {
    const { seconds, isSleep } = wait ?? { seconds: MAX_TIMER_SECONDS, isSleep: false };
    const [longest, latest] = isSleep ? [MAX_BACKGROUND_SECONDS, SLEEP_LOOP_SECONDS] : [MAX_TIMER_SECONDS, QUIET_SECONDS];
    return seconds <= longest && restedSeconds < latest ? seconds : [];
  });
}

/** Only the result of a successful command waits for other processes. Sessions and servers do not. */
export function createBackgroundWait(
  scheduler: Pick<Scheduler, 'after'>,
  { process }: Pick<PreparedAttempt, 'process'>,
  background: Background,
): BackgroundWait {
  const { session, server, okExitCodes = [0], env = {} } = process ?? {};
  let watch: Repeating | undefined;
  let state: BackgroundState = 'idle';
  return {
    outlived(code) {
      if ((session ?? server) !== undefined || code === null || !okExitCodes.includes(code)) return undefined;
      const workdirs = [background.tree.files().workdir, captureIn(env)?.workdir ?? '/work'];
      return new Promise<BackgroundState>((end) => (watch = watchBackground(scheduler, background, workdirs, end))).then(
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
  workdirs: readonly string[],
  end: (state: BackgroundState) => void,
): Repeating {
  const since = time.seconds();
  let last: { readonly written: string; readonly cpuSeconds: number } | undefined;
  let wasActive = true;
  let restingSince = 0;
  let wroteAt = 0;
  let quietAt = 0;
  let hasEnded = false;

  async function mayBuffer({ waits }: Activity): Promise<boolean> {
    if (waits?.some((wait) => wait?.isSleep === true && wait.seconds <= MAX_BACKGROUND_SECONDS) !== true) return false;
    return (await tree.openFiles()).some(({ path, isWritable }) => isWritable && workdirs.some((each) => path.startsWith(`${each}/`)));
  }

  async function check(): Promise<number> {
    if (hasEnded || suspension.isPaused()) return POLL_MS;
    const written = `${await writesFingerprint(tree.files().changes ?? tree.files().workdir)} ${output.printedBytes()}`;
    const activity = await tree.activity();
    const { isRunning, cpuSeconds = 0 } = activity;
    const now = time.seconds() - since;
    last ??= { written, cpuSeconds };
    const hasWritten = written !== last.written || (await mayBuffer(activity));
    if (hasWritten) wroteAt = now;
    const isActive = isRunning || hasWritten || cpuSeconds - last.cpuSeconds > BUSY_SECONDS;
    if (isActive || wasActive) restingSince = now;
    const wakes = shortWaits(activity, now - restingSince).map((wait) => now + wait);
    quietAt = Math.max(quietAt, Math.max(restingSince, ...wakes) + QUIET_SECONDS);
    wasActive = isActive;
    last = { written, cpuSeconds };
    hasEnded = now >= Math.min(quietAt, MAX_BACKGROUND_SECONDS);
    if (hasEnded) end(now >= quietAt ? 'idle' : wroteAt > MAX_BACKGROUND_SECONDS / 2 ? 'writing' : 'busy');
    return POLL_MS;
  }

  return repeat(scheduler, POLL_MS, check, () => end('busy'));
}
