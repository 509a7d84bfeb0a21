import { expect, it } from 'vitest';

import { DiskExcess } from '#agent/control/disk-excess.ts';

it('ends the largest writer, and another one only if the limit is still exceeded after that', () => {
  const excess = new DiskExcess();
  const poll = (now: number, isExceeded: boolean, ...writers: number[]) =>
    writers.filter((bytes) => excess.mustEnd(bytes, isExceeded, now));
  expect(poll(0, false, 10, 900)).toEqual([]);
  expect(poll(200, true, 10, 950)).toEqual([950]);
  expect([poll(400, true, 10), poll(3_000, true, 10), poll(6_000, false, 10)]).toEqual([[], [], []]);
  expect(poll(6_200, true, 10)).toEqual([10]);
});
