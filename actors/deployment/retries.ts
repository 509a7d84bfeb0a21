import { backoffMs } from '#runtime/actor/backoff.ts';
import { type MessageRow, turnOf } from '#store/deployments.ts';
import { storableText } from '#store/rules/storable-text.ts';

/**
 * What becomes of a stored message whose turn has crashed.
 *
 *   a tell             stays first in its mailbox, because later messages must not overtake it ──the retry time is over──▶ set aside
 *   a timer            leaves the mailbox, and fires again after the backoff ──the retry time is over──▶ set aside
 *   a repeating timer  the same ──the retry time or its period is over──▶ fires as a new turn, one period after the first crash
 *
 * A timer with recorded steps, or one that has used the id of its turn, stays first like a tell, because another turn could change the state from which they were computed. One with
 * asks does so only for a tell's number of tries: its retry fails if their payloads have changed.
 */

export const BACKOFF = { minMs: 200, maxMs: 10_000 };
/** The following defaults apply if the version names no retry time. */
const TELL_TRIES = 5;
const TIMER_RETRY_SECONDS = 3_600;

/** @param now wall clock, ms */
export function afterCrash(
  row: MessageRow,
  error: string,
  now: number,
  retryForSeconds: number | undefined,
  recorded: 'steps' | 'asks' | null,
): MessageRow {
  const failed = { ...row, crashes: row.crashes + 1, failingSince: row.failingSince ?? now };
  const seconds = retryForSeconds ?? (row.timer === null ? undefined : TIMER_RETRY_SECONDS);
  const isOver = seconds === undefined ? failed.crashes >= TELL_TRIES : now - failed.failingSince >= seconds * 1_000;
  const dueAt = now + backoffMs(failed.crashes, BACKOFF);
  const nextPeriod = failed.failingSince + (row.everyMs ?? Infinity);
  // A retry would get the recorded replies to its asks again, however old they are.
  if (row.everyMs !== null && (isOver || dueAt >= nextPeriod))
    return { ...failed, dueAt: Math.max(now, nextPeriod), failingSince: null, turn: null };
  if (isOver) return { ...failed, error: storableText(error) };
  const staysFirst = row.timer === null || recorded === 'steps' || (recorded === 'asks' && failed.crashes < TELL_TRIES);
  return staysFirst ? failed : { ...failed, dueAt, turn: turnOf(row) };
}
