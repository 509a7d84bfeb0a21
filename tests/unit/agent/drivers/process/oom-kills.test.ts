import { expect, it } from 'vitest';

import { followOomKills } from '#agent/drivers/process/oom-kills.ts';

it('an OOM kill on the machine explains the death of a program for two samples, and no longer', () => {
  let kills = 7;
  const followed = followOomKills(() => `pgfault 9\noom_kill ${kills}\n`);
  const answers = [followed.areRecent()];
  kills += 1;
  for (let n = 0; n < 3; n++) {
    answers.push(followed.areRecent());
    followed.sample();
  }
  expect(answers).toEqual([false, true, true, false]);
});
