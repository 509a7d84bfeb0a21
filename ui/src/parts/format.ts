import { roughDuration } from '#contract/data/duration-text.ts';
import { sizeText } from '#contract/data/size-text.ts';

/** Formats numbers, times and names. An unknown value is a dash, never 0. */

export const DASH = '–';

const SECOND = 1_000;
const MINUTE = 60 * SECOND;

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });

/** Text that may be unknown or empty. */
export function orDash(value: string | null | undefined): string {
  return value === null || value === undefined || value === '' ? DASH : value;
}

export function count(value: number | null | undefined): string {
  return value === null || value === undefined || !Number.isFinite(value) ? DASH : whole.format(value);
}

/** `1 shard`, `2 shards`, `1,000 shards`. */
export function counted(value: number, one: string, many = `${one}s`): string {
  return `${count(value)} ${value === 1 ? one : many}`;
}

export function bytes(value: number | null | undefined): string {
  return sizeText(value ?? Number.NaN);
}

export function duration(ms: number | null | undefined): string {
  return roughDuration((ms ?? Number.NaN) / SECOND);
}

/** How long ago: `just now`, `40s ago`, `5m ago`. A clock that runs behind the grid's reads `just now`. */
export function ago(at: number | null, now: number): string {
  if (at === null) return DASH;
  const age = now - at;
  if (age < 2 * SECOND) return 'just now';
  return `${duration(age - (age % (age < MINUTE ? SECOND : MINUTE)))} ago`;
}

/** Local time; with the day when it was not today. */
export function clock(at: number | null, now: number, precision: 'minutes' | 'seconds' = 'minutes'): string {
  if (at === null) return DASH;
  const then = new Date(at);
  const time = then.toLocaleTimeString('en-GB', { timeStyle: precision === 'minutes' ? 'short' : 'medium' });
  return new Date(now).toDateString() === then.toDateString()
    ? time
    : `${then.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })}, ${time}`;
}

/** Local date and time, with the year. */
export function dateTime(at: number): string {
  return new Date(at).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'short' });
}

/** First and last four digits of a hash: `7be1…c90d`. */
export function shortHash(hash: string): string {
  return hash.length <= 12 ? hash : `${hash.slice(0, 4)}…${hash.slice(-4)}`;
}

const WORDS = ['No', 'One', 'Two', 'Three', 'Four', 'Five', 'Six', 'Seven', 'Eight', 'Nine'];

/** A small number as the first word of a sentence. */
export function numberWord(value: number): string {
  return WORDS[value] ?? count(value);
}

export function percent(part: number, total: number): string {
  return total === 0 ? DASH : `${Math.floor((part / total) * 100)} %`;
}
