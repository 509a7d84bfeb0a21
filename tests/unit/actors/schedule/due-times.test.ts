import { expect, it } from 'vitest';

import { firstDue, nextDue, withVixieDays } from '#actors/schedule/due-times.ts';

const at = (text: string): number => Date.parse(`2027-${text}Z`);

it.each([
  ['30 2 * * *', 'Europe/Berlin', '03-27T12:00', ['03-28T01:30', '03-29T00:30']],
  ['30 2 * * *', 'Europe/Berlin', '03-28T01:10', ['03-28T01:30']],
  ['0,30 2 * * *', 'Europe/Berlin', '03-27T23:10', ['03-28T01:00', '03-28T01:30', '03-29T00:00']],
  ['0,30 2,3 * * *', 'Europe/Berlin', '03-27T23:10', ['03-28T01:00', '03-28T01:30', '03-29T00:00']],
  ['30 2 * * *', 'Europe/Berlin', '10-30T12:00', ['10-31T00:30', '11-01T01:30']],
  ['30 2 * * *', 'Europe/Berlin', '10-31T01:10', ['11-01T01:30']],
  ['0,30 2 * * *', 'Europe/Berlin', '10-30T23:10', ['10-31T00:00', '10-31T00:30', '11-01T01:00']],
  ['*/30 * * * *', 'Europe/Berlin', '10-31T00:10', ['10-31T00:30', '10-31T01:00', '10-31T01:30', '10-31T02:00']],
  ['5/30 * * * *', 'UTC', '01-01T00:10', ['01-01T00:35', '01-01T01:05']],
  ['0 3 1-7 * */7', 'UTC', '01-01T00:00', ['01-01T03:00', '01-02T03:00']],
  ['0 3 1-7 * +*/7', 'UTC', '01-01T00:00', ['01-03T03:00', '02-07T03:00']],
  ['@hourly', 'Europe/Berlin', '03-27T23:10', ['03-28T00:00', '03-28T01:00', '03-28T02:00']],
  ['15,40 2 * * *', 'Australia/Lord_Howe', '10-02T01:00', ['10-02T15:40', '10-02T15:45', '10-03T15:15']],
  ['0 0 * * *', 'America/Santiago', '09-04T12:00', ['09-05T04:00', '09-06T03:00']],
  ['0 9 1 * MON', 'Asia/Kathmandu', '05-30T00:00', ['05-31T03:15', '06-01T03:15', '06-07T03:15']],
])('%s in %s after %s', (cron, timeZone, after, expected) => {
  let due = at(after);
  expect(expected.map(() => new Date((due = nextDue({ cron, timeZone }, due))).toISOString().slice(5, 16))).toEqual(expected);
});

it.each([
  ['0 2 * *', 'expected five fields'],
  ['0 0 2 * * *', 'expected five fields'],
  ['61 * * * *', 'minute: 61'],
  ['0 0 30 2 *', 'no date matches'],
  ['2028-01-01T00:00:00', 'invalid'],
  ['@reboot', 'not supported'],
])('refuses %s', (cron, problem) => {
  expect(() => firstDue({ cron, timeZone: 'UTC' }, at('01-01T00:00'))).toThrow(problem);
});

it('refuses an unknown time zone', () => {
  expect(() => firstDue({ cron: '@daily', timeZone: 'Berlin' }, 0)).toThrow('time zone is unknown');
});

it.each([
  ['0 0 1-7 * */7', '01-03'],
  ['0 0 */2 * 1', '01-11'],
  ['0 0 */2 * +1', '01-11'],
  ['0 0 */2 * *', '01-03'],
  ['0 0 15 * 1', '01-04'],
  ['@daily', '01-02'],
])('%s has the days of Vixie cron', (cron, day) => {
  expect(firstDue({ cron: withVixieDays(cron), timeZone: 'UTC' }, at('01-01T00:00'))).toBe(at(`${day}T00:00`));
});
