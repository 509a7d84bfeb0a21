import { afterEach, describe, expect, it, vi } from 'vitest';

import { describeHours, hoursProblem, nextClosing, outsideHours } from '#contract/agent/hours.ts';
import { MachineLimits } from '#contract/agent/machine-limits.ts';

afterEach(() => vi.unstubAllEnvs());

/** `open`, or when the hours begin. */
function at(time: string, ...hours: string[]): string {
  const outside = outsideHours(hours, Date.parse(time));
  if (outside === null) return 'open';
  return outside.until === null ? 'never' : new Date(outside.until).toISOString().slice(0, 16);
}

describe('the hours of a machine', () => {
  it('continue past midnight into the next day, in local time', () => {
    vi.stubEnv('TZ', 'Asia/Kathmandu');
    const hours = 'Mon-Fri 19:00-07:00,Sat-Sun';
    // 1 June 2026 is a Monday.
    expect(at('2026-06-01T18:59:59+05:45', hours)).toBe('2026-06-01T13:15');
    expect(at('2026-06-01T19:00+05:45', hours)).toBe('open');
    expect(at('2026-06-02T06:59:59+05:45', hours)).toBe('open');
    expect(at('2026-06-02T07:00+05:45', hours)).toBe('2026-06-02T13:15');
    expect(at('2026-06-07T23:59+05:45', hours)).toBe('open');
    expect(at('2026-06-08T00:00+05:45', hours)).toBe('2026-06-08T13:15');
    expect(at('2026-06-07T01:00+05:45', 'Sat 22:00-02:00')).toBe('open');
    expect(at('2026-06-08T12:00+05:45', 'friday - monday')).toBe('open');
    expect(at('2026-06-09T12:00+05:45', 'Fri-Mon')).toBe('2026-06-11T18:15');
  });

  it('follow the local clock when it changes', () => {
    vi.stubEnv('TZ', 'Europe/Berlin');
    expect(at('2026-03-29T04:59Z', '19:00-07:00')).toBe('open');
    expect(at('2026-03-29T05:00Z', '19:00-07:00')).toBe('2026-03-29T17:00');
    expect(at('2026-10-25T05:59Z', '19:00-07:00')).toBe('open');
    expect(at('2026-10-25T06:00Z', '19:00-07:00')).toBe('2026-10-25T18:00');
    expect(at('2026-03-28T12:00Z', 'Sun 02:30-04:00')).toBe('2026-03-29T01:00');
    expect(at('2026-03-28T12:00Z', 'Sun 02:00-03:00')).toBe('2026-04-05T00:00');
    expect(at('2026-10-25T00:45Z', 'Sun 02:10-02:30')).toBe('2026-10-25T01:10');
  });

  it('are those that its user and its pool have in common', () => {
    vi.stubEnv('TZ', 'UTC');
    expect(at('2026-06-01T19:30Z', '19:00-07:00', 'Mon 22:07-24:00')).toBe('2026-06-01T22:07');
    expect(at('2026-06-01T19:30Z', 'Mon-Fri', 'Sat-Sun')).toBe('never');
    expect(at('2026-06-01T19:30Z')).toBe('open');
  });

  it.each([
    ['', 'is not a range'],
    ['Mon,', 'is not a range'],
    ['Mo-Fr', '"mo" is not a day'],
    ['evenings', 'is not a day'],
    ['Mon 19-7', 'is not a range'],
    ['25:00-07:00', '25:00 is not a time'],
    ['24:00-07:00', '24:00 is not a time'],
    ['19:60-20:00', '19:60 is not a time'],
    ['Mon 08:00-08:00', 'is empty'],
    ['Mon,'.repeat(200), 'more than 400 characters'],
  ])('refuse bad text with an example: %#', (hours, problem) => {
    expect(hoursProblem(hours)).toContain(problem);
    expect(MachineLimits.safeParse({ hours }).error?.issues[0]?.message).toContain('Mon-Fri 19:00-07:00,Sat-Sun');
  });

  it('are shown so that a day without times is not misread', () => {
    expect(describeHours('Mon,Wed  19:00-07:00, 12:00-13:00')).toBe('Mon all day, Wed 19:00-07:00, daily 12:00-13:00');
  });
});

it.each([
  ['01T19:00:30', ['Mon-Fri 19:00-07:00'], ['02T07:00', '02T19:00']],
  ['02T06:59:59', ['Mon-Fri 19:00-07:00'], ['02T07:00', '02T19:00']],
  ['05T20:00', ['Mon-Fri 19:00-07:00,Sat-Sun'], ['08T00:00', '08T19:00']],
  ['01T21:00', ['19:00-07:00', '20:00-05:00'], ['02T05:00', '02T20:00']],
  ['06T22:00', ['Sat 22:00-02:00'], ['07T02:00', '13T22:00']],
  ['01T12:00', ['Mon-Sun'], undefined],
  ['01T12:00', [], undefined],
])('the next closing after June %s of %j is %j', (now, hours, expected) => {
  vi.stubEnv('TZ', 'Asia/Kathmandu');
  const timeOf = (time: string): number => Date.parse(`2026-06-${time}+05:45`);
  const closing = nextClosing(hours, timeOf(now));
  expect(closing && [closing.at, closing.until]).toEqual(expected?.map(timeOf));
});
