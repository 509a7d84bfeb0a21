import { describe, it } from 'vitest';

import { RUN_SEED } from '#tests/support/run-seed.ts';

import { playAll, SLICE } from './seed-slice.ts';
import { WORLDS } from './worlds/worlds.ts';

const given = process.env['SIMULATE_FROM'];
/** The test titles contain it, so that a failure can be reproduced. */
const fresh = Number(given ?? RUN_SEED);

describe.each(Object.entries(WORLDS))('the scenario %s', (name, world) => {
  const count = SLICE[name] ?? 50;

  it(`keeps its invariants with the fresh seeds ${fresh}..${fresh + count - 1}`, { timeout: 120_000 }, () =>
    playAll(name, world, fresh, count),
  );
});
