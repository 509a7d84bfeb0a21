import { expect, it } from 'vitest';

import { withExactCores } from '#actors/job/legacy/exact-cores.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

it.each([
  [2, [2, 2], true],
  [2, [2, 1], undefined],
  [1, [2, 2], undefined],
])('with quorum %i and agents of the levels %j, exact cores are %s', async (quorum, levels, expected) => {
  const devices = levels.map((level) => ({ state: 'active', lastSeenAt: 0, capabilities: { kinds: ['process'], level } }));
  const spec = JobSpec.parse({ version: 1, name: 'encode', run: ['x264'], shards: { count: 1 }, quorum });
  expect((await withExactCores({ listDevices: async () => devices }, spec, 0)).exactCores).toBe(expected);
});
