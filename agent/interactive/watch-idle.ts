import type { PreparedSession } from '#agent/drivers/driver.ts';
import { repeat, type Repeating } from '#agent/drivers/process/repeat.ts';
import { roughDuration } from '#contract/api/interruptions.ts';
import type { Scheduler } from '#runtime/actor/host.ts';

/** An interactive session that uses this many cores counts as computing. An idle JupyterLab uses less (decision 0105). */
const BUSY_CORES = 0.05;
const CHECK_SECONDS = 20;
const WARNING_SECONDS = 600;

export interface WatchedSession extends Pick<PreparedSession, 'idleSeconds' | 'inputs' | 'isConnected'> {
  readonly timeoutSeconds: number;
  /** How long the session has run, without the time in which it was suspended or its machine slept. */
  readonly ranSeconds: () => number;
  readonly cpuSeconds: () => Promise<number>;
  readonly isGpuBusy: (() => Promise<boolean>) | undefined;
  readonly note: (text: string) => void;
  readonly end: (reason: string) => void;
}

/** Ends a session that neither computes nor gets input. It warns before that, and before the time limit. */
export function watchIdle(scheduler: Pick<Scheduler, 'after'>, session: WatchedSession): Repeating {
  const { idleSeconds, timeoutSeconds, note } = session;
  const everyMs = 1_000 * Math.min(CHECK_SECONDS, idleSeconds / 4, timeoutSeconds / 4);
  const warningAt = (limit: number): number => Math.max(limit / 2, limit - WARNING_SECONDS);
  let last = { at: 0, cpuSeconds: 0, inputs: 0 };
  let activeAt = 0;

  async function check(): Promise<void> {
    const at = session.ranSeconds();
    const before = last;
    if (at === before.at) return;
    const isGpuBusy = (await session.isGpuBusy?.()) === true;
    last = { at, cpuSeconds: await session.cpuSeconds(), inputs: session.inputs() };
    const computes = isGpuBusy || last.cpuSeconds - before.cpuSeconds >= BUSY_CORES * (at - before.at);
    const wasWarned = before.at - activeAt >= warningAt(idleSeconds);
    if (before.at < warningAt(timeoutSeconds) && at >= warningAt(timeoutSeconds))
      note(`warning: the session reaches its time limit (--time) in ${roughDuration(timeoutSeconds - at)}`);
    // No input can arrive without a connection.
    if (computes || last.inputs !== before.inputs || !session.isConnected()) {
      activeAt = at;
      if (wasWarned) note('the session is no longer idle');
    } else if (wasWarned && at - activeAt >= idleSeconds)
      session.end(`the session ended after ${roughDuration(idleSeconds)} without computing or input (--idle-stop)`);
    else if (!wasWarned && at - activeAt >= warningAt(idleSeconds))
      note(
        `warning: the session is idle, and ends in ${roughDuration(Math.max(1, activeAt + idleSeconds - at))} unless it computes or gets input`,
      );
  }

  const step = (): Promise<number> => check().then(() => everyMs);
  return repeat(scheduler, everyMs, step, () => session.end('the session ended, because its machine cannot measure it'));
}
