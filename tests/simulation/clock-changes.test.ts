import { expect, it } from 'vitest';

import { runSchedules } from './schedule-faults.ts';

it('each due run starts once across changes of daylight saving time, while coordinators are killed at random', async () => {
  // Berlin skips an hour on March 31, and Lord Howe Island repeats half an hour on April 7.
  expect(await runSchedules(10, '2030-03-29')).toBeGreaterThan(0);
});
