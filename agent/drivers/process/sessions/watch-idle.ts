import { roughDuration } from '#contract/data/duration-text.ts';
import type { Scheduler } from '#runtime/actor/host.ts';

import type { PreparedSession } from '../../driver.ts';
import { repeat, type Repeating } from '../repeat.ts';

/** An interactive session that uses this many cores counts as computing. An idle JupyterLab uses less (decision 0105). */
const BUSY_CORES = 0.05;
const CHECK_SECONDS = 20;
const WARNING_SECONDS = 600;
/** A session lends its cores after this time without computing or input. */
const LEND_SECONDS = 30;
/** A scan of many files is expensive, so it happens at most this often within the idle limit. */
const MAX_SCANS = 20;

export interface WatchedSession extends Pick<PreparedSession, 'idleSeconds' | 'inputs' | 'isConnected' | 'lendCores'> {
  readonly timeoutSeconds: () => number;
  /** How long the session has run, without the time in which it was suspended or its machine slept. */
  readonly ranSeconds: () => number;
  readonly cpuSeconds: () => Promise<number>;
  readonly isGpuBusy: (() => Promise<boolean>) | undefined;
  /** A text that changes when the session writes a file. */
  readonly writes: () => Promise<string>;
  readonly note: (text: string) => void;
  readonly end: (reason: string) => void;
}

/** Ends a session that does not compute, write files or get input. It warns before that, and before the time limit. */
export function watchIdle(scheduler: Pick<Scheduler, 'after'>, session: WatchedSession): Repeating {
  const { idleSeconds, note } = session;
  const everyMs = 1_000 * Math.min(CHECK_SECONDS, idleSeconds / 4, session.timeoutSeconds() / 4);
  const warningAt = (limit: number): number => Math.max(limit / 2, limit - WARNING_SECONDS);
  let last = { at: 0, cpuSeconds: 0, inputs: 0 };
  let lastScan: { readonly at: number; readonly writes: string } | undefined;
  let activeAt = 0;
  let neededCoresAt = 0;
  let warnedLimit: number | undefined;

  async function hasWritten(at: number): Promise<boolean> {
    const before = lastScan;
    if (before !== undefined && at - before.at < idleSeconds / MAX_SCANS && at - activeAt < idleSeconds) return false;
    lastScan = { at, writes: await session.writes() };
    return before !== undefined && before.writes !== lastScan.writes;
  }

  function warnOfTimeLimit(at: number): void {
    const limit = session.timeoutSeconds();
    if (at < warningAt(limit) || warnedLimit === limit) return;
    warnedLimit = limit;
    const left = roughDuration(Math.max(1, limit - at));
    note(`warning: the session reaches its time limit (--time) in ${left}; \`corpgrid jobs JOB --time DURATION\` changes it`);
  }

  async function check(): Promise<void> {
    const at = session.ranSeconds();
    const before = last;
    if (at === before.at) return;
    const isGpuBusy = (await session.isGpuBusy?.()) === true;
    last = { at, cpuSeconds: await session.cpuSeconds(), inputs: session.inputs() };
    const computes = isGpuBusy || last.cpuSeconds - before.cpuSeconds >= BUSY_CORES * (at - before.at);
    const wasWarned = before.at - activeAt >= warningAt(idleSeconds);
    const needsCores = computes || last.inputs !== before.inputs;
    if (needsCores) neededCoresAt = at;
    session.lendCores?.(at - neededCoresAt >= LEND_SECONDS);
    warnOfTimeLimit(at);
    // No input can arrive without a connection.
    if ((await hasWritten(at)) || needsCores || !session.isConnected()) {
      activeAt = at;
      if (wasWarned) note('the session is no longer idle');
    } else if (wasWarned && at - activeAt >= idleSeconds)
      session.end(`the session ended after ${roughDuration(idleSeconds)} without computing or input (--idle-stop)`);
    else if (!wasWarned && at - activeAt >= warningAt(idleSeconds))
      note(
        `warning: the session is idle, and ends in ${roughDuration(Math.max(1, activeAt + idleSeconds - at))} unless it computes, writes a file or gets input`,
      );
  }

  const step = (): Promise<number> => check().then(() => everyMs);
  return repeat(scheduler, everyMs, step, () => session.end('the session ended, because its machine cannot measure it'));
}
