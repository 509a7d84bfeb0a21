import { expect, it } from 'vitest';

import { dateOf, hoursText } from '#contract/api/words/usage-words.ts';
import type { UsageTotalsRow } from '#contract/api/usage-totals.ts';

import { barsOf, datesPeriod, type Period, periodOf } from '../../../../ui/src/routes/usage/periods.ts';

const NOW = Date.parse('2027-01-05T23:59Z');
const dates = (period: Period | null): string | null => period && `${dateOf(period.from)} ${dateOf(period.to - 1)}`;

it('periods are whole days in UTC', () => {
  expect((['7d', 'month', 'last-month'] as const).map((preset) => dates(periodOf(preset, NOW)))).toEqual([
    '2026-12-30 2027-01-05',
    '2027-01-01 2027-01-05',
    '2026-12-01 2026-12-31',
  ]);
  expect([dates(datesPeriod('2027-01-09', '2027-01-02')), datesPeriod('', '2027-01-02')]).toEqual(['2027-01-02 2027-01-09', null]);
});

it('the bars of a long period are weeks that end with it, and hold every day once', () => {
  const rows = ['2026-01-06', '2026-12-29', '2026-12-30', '2027-01-05'].map((name) => ({ name }) as UsageTotalsRow);
  const bars = barsOf(periodOf('year', NOW), rows);
  expect(bars).toHaveLength(53);
  expect(bars.flatMap((bar) => (bar.days.length === 0 ? [] : `${dates(bar)}: ${bar.days.length}`))).toEqual([
    '2026-01-06 2026-01-06: 1',
    '2026-12-23 2026-12-29: 1',
    '2026-12-30 2027-01-05: 2',
  ]);
});

it('a few seconds of work do not read as no hours', () => {
  expect([0, 0.00001, 0.00123, 0.5, 12.34, 12_345.6].map(hoursText)).toEqual(['0', '< 0.0001', '0.0012', '0.500', '12.3', '12,346']);
});
