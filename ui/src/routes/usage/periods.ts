import { DAY_MS, dayStart, type UsageTotalsRow } from '#contract/api/usage-totals.ts';

/** Periods consist of whole days in UTC, like the stored totals. */
export interface Period {
  readonly from: number;
  /** The start of the day after the last one. */
  readonly to: number;
}

export const PRESETS = { '7d': '7 days', '30d': '30 days', month: 'This month', 'last-month': 'Last month', year: 'Year' } as const;
export type Preset = keyof typeof PRESETS;

const DAYS = { '7d': 7, '30d': 30, year: 365 } as const;

/** The presets that count days include today. */
export function periodOf(preset: Preset, now: number): Period {
  const to = dayStart(now) + DAY_MS;
  if (preset === 'month') return { from: monthStart(now, 0), to };
  return preset === 'last-month' ? { from: monthStart(now, -1), to: monthStart(now, 0) } : { from: to - DAYS[preset] * DAY_MS, to };
}

/** From one date through another, in either order. Null unless both are dates. */
export function datesPeriod(first: string, last: string): Period | null {
  const days = [Date.parse(first), Date.parse(last)];
  return days.some(Number.isNaN) ? null : { from: Math.min(...days), to: Math.max(...days) + DAY_MS };
}

function monthStart(time: number, later: number): number {
  return Date.UTC(new Date(time).getUTCFullYear(), new Date(time).getUTCMonth() + later);
}

export interface Bar extends Period {
  readonly days: readonly UsageTotalsRow[];
}

const MAX_BARS = 92;

/** One bar for each day, or in a long period for one or more weeks. The first bar may be shorter. */
export function barsOf({ from, to }: Period, rows: readonly UsageTotalsRow[]): Bar[] {
  const days = (to - from) / DAY_MS;
  const step = (days <= MAX_BARS ? 1 : 7 * Math.ceil(days / 7 / MAX_BARS)) * DAY_MS;
  const count = Math.ceil((to - from) / step);
  const start = to - count * step;
  const ofBar = Map.groupBy(rows, ({ name }) => Math.floor((Date.parse(name) - start) / step));
  return Array.from({ length: count }, (_, n) => ({
    from: Math.max(from, start + n * step),
    to: start + (n + 1) * step,
    days: ofBar.get(n) ?? [],
  }));
}

const DATES = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', year: 'numeric', timeZone: 'UTC' });

/** `3 Dec 2026`, or `3 – 9 Dec 2026`. */
export function periodText({ from, to }: Period): string {
  return DATES.formatRange(from, to - 1);
}
