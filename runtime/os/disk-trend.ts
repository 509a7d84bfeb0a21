/** Estimates from samples of a disk when its space or its inodes will run out. */

const DAY_MS = 86_400_000;
/** A whole week, because work follows the days of the week. */
export const TREND_WINDOW_MS = 7 * DAY_MS;

export interface Reading {
  /** Wall-clock time in ms. */
  readonly at: number;
  readonly free: number;
}

/**
 * The time at which only `reserve` will be free. Null if nothing grows, or if the readings span less than a day.
 *
 * The rate is the larger of the mean, which includes weekly work, and the median day's, which one large deletion does not hide.
 * @param readings in the order of their times; the last one is the present
 */
export function exhaustedAt(readings: readonly Reading[], reserve: number): number | null {
  const [first] = readings;
  const now = readings.at(-1);
  if (first === undefined || now === undefined || now.at - first.at < DAY_MS) return null;
  const daily = readings.flatMap((from) => {
    const to = readings.find(({ at }) => at - from.at >= DAY_MS);
    return to === undefined ? [] : [rateOf(from, to)];
  });
  const median = daily.toSorted((a, b) => a - b)[Math.floor(daily.length / 2)] ?? 0;
  const rate = Math.max(rateOf(first, now), median);
  return rate > 0 ? now.at + Math.round(Math.max(0, now.free - reserve) / rate) : null;
}

/** What was used up in each ms. */
function rateOf(from: Reading, to: Reading): number {
  return (from.free - to.free) / (to.at - from.at);
}
