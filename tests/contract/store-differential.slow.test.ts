import { describe, it } from 'vitest';

import { RUN_SEED } from '#tests/support/run-seed.ts';

import { compare, usePostgres } from './store-comparison.ts';

usePostgres();

/** The number of fixed seeds, and of random ones per run. DIFFERENTIAL_FROM=seed sets the first random one. */
const SLICE = Number(process.env['DIFFERENTIAL_COUNT'] ?? 5);
const given = process.env['DIFFERENTIAL_FROM'];
const fresh = Number(given ?? RUN_SEED);

describe('the memory store and PostgreSQL', () => {
  it(`agree on the histories 1..${SLICE}, including concurrent calls`, { timeout: 180_000 }, async () => {
    for (let seed = 1; seed <= SLICE; seed++) await compare(seed);
  });

  it(`agree on the random histories ${fresh}..${fresh + SLICE - 1}, including concurrent calls`, { timeout: 180_000 }, async () => {
    for (let seed = fresh; seed < fresh + SLICE; seed++) await compare(seed);
  });
});
