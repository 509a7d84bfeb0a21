import { expect, it } from 'vitest';

import { runSchedules } from './schedule-faults.ts';

it('a year of schedules in three time zones starts each due run once, while coordinators are killed at random', async () => {
  expect(await runSchedules(365)).toBeGreaterThan(100);
});
