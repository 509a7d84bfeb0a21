import { pause } from '#runtime/actor/pause.ts';

import type { FaultPlan, Grid } from './grid-model.ts';
import { playJobs, scheduleAllFaults } from './grid-world.ts';
import type { World } from './world.ts';

/** By then the other machines are back, or the tenant's quota keeps them from the job. */
const CALM_MS = 190_000;

/** The faults of `grid`, and one machine that fails every attempt of jobs without retries. No shard may fail. */
export const brokenWorld: World = (seed, options) => playJobs(seed, false, options, brokenMachine(seed));

function brokenMachine(seed: number): FaultPlan {
  const changes = { shards: { count: 6 + (seed % 7) }, quorum: 1, maxFailures: 1, onFailure: 'continue' } as const;
  let calmAt: number | undefined;
  return {
    coordinators: 1 + (seed % 3),
    // Without them, an agent cannot report a full disk as the fault of its machine.
    jobs: (planned) => planned.map((job) => ({ ...job, large: false, spec: { ...job.spec, ...changes } })),
    failure: (grid, machine, { job }) =>
      machine === 0 ? failOnceWitnessed(grid, job, (calmAt ??= grid.host.clock.now() + CALM_MS)) : undefined,
    schedule: (grid) => scheduleAllFaults(grid, seed),
    async finish({ database: { tables }, agents }, violations) {
      for (const { job, index, state, device, doubt } of tables.attempts.values()) {
        const row = tables.jobs.get(job)?.row;
        if (state !== 'failed' || row?.state !== 'done') continue;
        if (doubt === 'doubted') violations.add(`job ${job} is sealed with a doubted failure of shard ${index}`);
        if (doubt === 'overruled' && device === agents[0]?.id && row.warnings?.some(({ text }) => text.includes(device)) !== true)
          violations.add(`job ${job} does not name the overruled failure of shard ${index}`);
      }
    },
  };
}

/** Before another machine has a result, the faults may leave the broken one alone in the grid, and its failures rightly count. */
async function failOnceWitnessed(grid: Grid, job: string, until: number): Promise<never> {
  const hasResult = (): boolean => grid.database.tables.jobs.get(job)?.votes.some(({ refusal }) => refusal === null) === true;
  while (!grid.over && !hasResult() && grid.host.clock.now() < until) await pause(grid.host, 100);
  throw new Error('the machine is broken');
}
