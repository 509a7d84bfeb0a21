import { configureGlobal } from 'fast-check';

import { RUN_SEED } from './run-seed.ts';

// A property without a seed of its own gets a fixed one, so that a run can fail only because of a change. `npm run test:full` draws new seeds.
configureGlobal({ seed: process.env['CORPGRID_FRESH_SEEDS'] === '1' ? RUN_SEED : 1 });
