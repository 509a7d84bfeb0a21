import type { Activity, ProcessTree } from '#agent/sandbox/process-tree.ts';
import type { Scheduler } from '#runtime/actor/host.ts';

import { repeat, type Repeating } from './repeat.ts';
import { writesFingerprint } from './sessions/file-writes.ts';

/**
 * Decides how long the processes that outlive a command's main process may run. They keep running while they compute or write, and through
 * one short timed wait after that. A helper that only wakes up to wait again is idle.
 */

export const MAX_BACKGROUND_SECONDS = 60;
const POLL_MS = 100;
const QUIET_SECONDS = 0.5;
/** Idle servers wait for events with longer timeouts. A wait of unknown length is assumed to take this long. */
const SHORT_WAIT_SECONDS = 5;
/** CPU time in one poll. Waking up costs less. */
const BUSY_SECONDS = 0.025;

/** What the processes were doing when the wait ended. `writing` means that they wrote in its second half. */
export type BackgroundState = 'idle' | 'busy' | 'writing';

export interface Background {
  readonly tree: Pick<ProcessTree, 'activity' | 'files'>;
  /** A clock that stands still while the processes are suspended. */
  readonly seconds: () => number;
  readonly isPaused: () => boolean;
  readonly printedBytes: () => number;
  /** Called once, when the processes are to be killed. */
  readonly end: (state: BackgroundState) => void;
}

function waitSeconds({ waits = [undefined] }: Activity): number {
  const short = waits
    .map((wait) => wait ?? { seconds: SHORT_WAIT_SECONDS, isSleep: true })
    .filter(({ seconds, isSleep }) => seconds <= (isSleep ? MAX_BACKGROUND_SECONDS : SHORT_WAIT_SECONDS));
  return Math.max(0, ...short.map(({ seconds }) => seconds));
}

export function watchBackground(
  scheduler: Pick<Scheduler, 'after'>,
  { tree, seconds, isPaused, printedBytes, end }: Background,
): Repeating {
  const since = seconds();
  let last: { readonly written: string; readonly cpuSeconds: number } | undefined;
  let wasActive = true;
  let wroteAt = 0;
  let quietAt = 0;
  let hasEnded = false;

  async function check(): Promise<number> {
    if (hasEnded || isPaused()) return POLL_MS;
    const written = `${await writesFingerprint(tree.files().changes ?? tree.files().workdir)} ${printedBytes()}`;
    const activity = await tree.activity();
    const { isRunning, cpuSeconds = 0 } = activity;
    const now = seconds() - since;
    last ??= { written, cpuSeconds };
    if (written !== last.written) wroteAt = now;
    const isActive = isRunning || written !== last.written || cpuSeconds - last.cpuSeconds > BUSY_SECONDS;
    if (isActive || wasActive) quietAt = Math.max(quietAt, now + QUIET_SECONDS + (isActive ? 0 : waitSeconds(activity)));
    wasActive = isActive;
    last = { written, cpuSeconds };
    hasEnded = now >= Math.min(quietAt, MAX_BACKGROUND_SECONDS);
    if (hasEnded) end(now >= quietAt ? 'idle' : wroteAt > MAX_BACKGROUND_SECONDS / 2 ? 'writing' : 'busy');
    return POLL_MS;
  }

  return repeat(scheduler, POLL_MS, check, () => end('busy'));
}
