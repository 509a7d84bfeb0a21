/**
 * The weekly hours in which a machine works, such as `Mon-Fri 19:00-07:00,Sat-Sun`. Each entry has days, times or both. A period that passes
 * midnight belongs to the day on which it starts. The times are those of the local clock, so a night is an hour longer or shorter when
 * the clocks change.
 */

export const HOURS_EXAMPLE = 'Mon-Fri 19:00-07:00,Sat-Sun';
const MAX_LENGTH = 400;

/** In the order of `Date.getDay`. */
const DAYS = ['sunday', 'monday', 'tuesday', 'wednesday', 'thursday', 'friday', 'saturday'];
const DAY_MINUTES = 24 * 60;
const WEEK_MINUTES = 7 * DAY_MINUTES;
const MINUTE_MS = 60_000;
const ENTRY = /^(?:([a-z]+)(?: ?- ?([a-z]+))?)? ?(?:(\d\d?:\d\d) ?- ?(\d\d?:\d\d))?$/;

/** In minutes; `start` counts from Sunday 00:00. */
interface Period {
  readonly start: number;
  readonly length: number;
}

function dayOf(name: string): number {
  const day = DAYS.findIndex((each) => name.length >= 3 && each.startsWith(name));
  if (day < 0) throw new RangeError(`${JSON.stringify(name)} is not a day of the week`);
  return day;
}

function minuteOf(time: string, latest: number): number {
  const [hours = 0, minutes = 0] = time.split(':').map(Number);
  if (minutes > 59 || hours * 60 + minutes > latest) throw new RangeError(`${time} is not a time of day`);
  return hours * 60 + minutes;
}

function periodsOfEntry(entry: string): Period[] {
  const [matched = '', first, last = first, from = '00:00', to = '24:00'] = ENTRY.exec(entry.toLowerCase().replaceAll(/\s+/g, ' ')) ?? [];
  if (matched === '') throw new RangeError(`${JSON.stringify(entry)} is not a range of days or times`);
  const firstDay = dayOf(first ?? 'sun');
  const lastDay = dayOf(last ?? 'sat');
  const start = minuteOf(from, DAY_MINUTES - 1);
  const end = minuteOf(to, DAY_MINUTES);
  if (start === end) throw new RangeError(`${from}-${to} is empty; omit the times for whole days`);
  const length = end > start ? end - start : end + DAY_MINUTES - start;
  return Array.from({ length: ((lastDay - firstDay + 7) % 7) + 1 }, (_, n) => ({ start: (firstDay + n) * DAY_MINUTES + start, length }));
}

/** @throws RangeError */
function periodsOf(hours: string): Period[] {
  if (hours.length > MAX_LENGTH) throw new RangeError(`the hours have more than ${MAX_LENGTH} characters`);
  return hours.split(',').flatMap((entry) => periodsOfEntry(entry.trim()));
}

/** What is wrong with the hours; null if they are valid. */
export function hoursProblem(hours: string): string | null {
  try {
    periodsOf(hours);
    return null;
  } catch (error) {
    return (error as RangeError).message;
  }
}

/** For valid hours whose comma may have been meant to join two entries: what they mean, and how to write the other meaning. Else null. */
export function hoursDoubt(hours: string): string | null {
  const entries = hours.split(',').map((entry) => entry.trim());
  const parts = entries.map((entry) => ({ days: entry.replace(/\s*\d.*/s, ''), times: entry.replace(/^\D*/, '') }));
  const joined = parts.flatMap(({ days, times }, n) => {
    if (times === '' && parts[n + 1]?.days === '') return [];
    const earlierDays = parts.slice(0, n).findLast((part) => part.days !== '')?.days ?? '';
    const laterTimes = parts.slice(n + 1).find((part) => part.times !== '')?.times ?? '';
    return days !== '' && times !== '' ? (entries[n] ?? '') : `${days || earlierDays} ${times || laterTimes}`.trim();
  });
  if (joined.join() === entries.join()) return null;
  return `they mean ${describeHours(hours)}. If you meant '${joined.join()}', write that; otherwise put daily times first and whole days last`;
}

/** Valid hours for display. Days without times are marked, because `Mon,Wed 19:00-07:00` includes the whole of Monday. */
export function describeHours(hours: string): string {
  return hours
    .split(',')
    .map((entry) => entry.trim().replaceAll(/\s+/g, ' '))
    .map((entry) => (/^\d/.test(entry) ? `daily ${entry}` : entry.includes(':') ? entry : `${entry} all day`))
    .join(', ');
}

/** The next period outside one of the valid `hours`, if there is one. It serves estimates, and ignores changes of the clocks. */
export function nextClosing(hours: readonly string[], now: number): { readonly at: number; readonly until: number } | undefined {
  const all = hours.map(periodsOf);
  const date = new Date(now);
  const minute = date.getDay() * DAY_MINUTES + date.getHours() * 60 + date.getMinutes();
  // Whole weeks are added so that the remainder is never negative.
  const isOpenIn = (wait: number): boolean =>
    all.every((periods) => periods.some(({ start, length }) => (minute + wait - start + 2 * WEEK_MINUTES) % WEEK_MINUTES < length));
  const edges = all.flat().flatMap(({ start, length }) => [start, start + length]);
  const waits = edges.map((edge) => (edge - minute + WEEK_MINUTES) % WEEK_MINUTES || WEEK_MINUTES).sort((a, b) => a - b);
  const closes = waits.find((wait) => !isOpenIn(wait));
  if (closes === undefined) return undefined;
  const timeOf = (wait: number): number => (Math.floor(now / MINUTE_MS) + wait) * MINUTE_MS;
  return { at: timeOf(closes), until: timeOf(waits.find((wait) => wait > closes && isOpenIn(wait)) ?? WEEK_MINUTES) };
}

/**
 * Null if the time is within each of the valid `hours`. Otherwise `until` is the next time that is, or null if they do not overlap.
 *
 * @param now ms since 1970; it is read in this process's time zone
 */
export function outsideHours(hours: readonly string[], now: number): { readonly until: number | null } | null {
  const all = hours.map(periodsOf);
  /** A lower bound of the local minutes until all are open. */
  const minutesToWait = (at: number): number => {
    const date = new Date(at);
    const minute = date.getDay() * DAY_MINUTES + date.getHours() * 60 + date.getMinutes();
    const waitFor = ({ start, length }: Period): number => {
      const since = (minute - start + 2 * WEEK_MINUTES) % WEEK_MINUTES;
      return since < length ? 0 : WEEK_MINUTES - since;
    };
    return Math.max(0, ...all.map((periods) => Math.min(...periods.map(waitFor))));
  };
  let at = Math.floor(now / MINUTE_MS) * MINUTE_MS;
  if (minutesToWait(at) === 0) return null;
  // Two weeks, because a clock change may skip the only period of one week.
  while (at < now + 2 * WEEK_MINUTES * MINUTE_MS) {
    const wait = minutesToWait(at);
    if (wait === 0) return { until: at };
    // Clocks change on a quarter of an hour, so no step passes one.
    at += Math.min(wait, 15 - ((at / MINUTE_MS) % 15)) * MINUTE_MS;
  }
  return { until: null };
}
