import { Cron, CronPattern } from 'croner';

import type { ScheduleSummary } from '#contract/schedules/schedules.ts';
import { GridError, messageOf } from '#runtime/errors.ts';

/**
 * The due times of a cron expression in a time zone. Croner only matches readings of the clock, which this file writes as if they were UTC:
 * its own time zones lose the runs of `0,30 2 * * *` on the day when 2:00 is left out.
 */

type Timing = Pick<ScheduleSummary, 'cron' | 'timeZone'>;

const DAY_MS = 86_400_000;
const OPTIONS = { utcOffset: 0, mode: '5-part', sloppyRanges: true } as const;
const formats = new Map<string, Intl.DateTimeFormat>();

function offsetAt(at: number, timeZone: string): number {
  const format = formats.get(timeZone) ?? new Intl.DateTimeFormat('en', { timeZone, timeZoneName: 'longOffset' });
  formats.set(timeZone, format);
  const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d\d):(\d\d)/.exec(format.format(at)) ?? [];
  return (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
}

/**
 * The first due time after `after`, or Infinity. A reading that daylight saving time leaves out is due as much later as the clock jumps.
 * One that occurs twice is due only the first time, unless the expression matches every hour.
 */
export function nextDue({ cron, timeZone }: Timing, after: number): number {
  const matcher = new Cron(cron, OPTIONS);
  const isHourly = new CronPattern(cron, undefined, OPTIONS).hour.every(Boolean);
  const offsetsAround = (at: number): [number, number] => [offsetAt(at - DAY_MS, timeZone), offsetAt(at + DAY_MS, timeZone)];
  let due = Infinity;
  for (let reading: number | undefined = after + Math.min(...offsetsAround(after)); ;) {
    reading = matcher.nextRun(new Date(reading))?.getTime();
    if (reading === undefined) return due;
    const [before, later] = offsetsAround(reading);
    const real = [reading - before, reading - later].filter((at) => at + offsetAt(at, timeZone) === reading);
    const times = isHourly && real.length > 0 ? real : [real[0] ?? reading - before];
    due = Math.min(due, ...times.filter((at) => at > after));
    // Near a change, a later reading can be an earlier time.
    if (reading - Math.max(before, later) >= due) return due;
  }
}

/** `nextDue` for a user's input. @throws GridError BAD_REQUEST */
export function firstDue(timing: Timing, now: number): number {
  try {
    offsetAt(now, timing.timeZone);
  } catch {
    throw new GridError('BAD_REQUEST', 'this time zone is unknown', { path: 'timeZone', fix: 'give an IANA name, such as Europe/Berlin' });
  }
  try {
    const due = nextDue(timing, now);
    if (due === Infinity) throw new Error('no date matches it');
    return due;
  } catch (error) {
    const fix = "write minute, hour, day, month and weekday, as in '0 2 * * MON-FRI'";
    const problem = /parts/.test(messageOf(error)) ? 'expected five fields' : messageOf(error).replace(/^CronPattern: /, '');
    throw new GridError('BAD_REQUEST', `the cron expression is invalid: ${problem}`, { path: 'cron', fix });
  }
}

/** Vixie cron requires both day fields to match if one of them starts with `*`. For `*` with a step, Croner needs a `+` before the weekday. */
export function withVixieDays(cron: string): string {
  const [, , day = '*', , weekday = '*'] = cron.trim().split(/\s+/);
  const fields = [day, weekday];
  if (fields.some((field) => /^([*?]$|\+)/.test(field)) || !fields.some((field) => field.startsWith('*'))) return cron;
  return cron.replace(/\S+\s*$/, '+$&');
}
