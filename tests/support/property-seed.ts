import { configureGlobal } from 'fast-check';

// A property without a seed of its own gets a fixed one, so that a run can fail only because of a change. `npm run test:full` draws new seeds.
if (process.env['CORPGRID_FRESH_SEEDS'] !== '1') configureGlobal({ seed: 1 });
