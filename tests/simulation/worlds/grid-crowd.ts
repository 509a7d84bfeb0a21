import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { WaitTimes } from '#actors/placement/sharing/waits.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { pause } from '#runtime/actor/pause.ts';
import { seededRandom } from '#runtime/simulation/random.ts';

import { anyOf, type Grid } from './grid-model.ts';
import type { PlannedJob } from './grid-plan.ts';

/** Some runs have colleagues who fill the machines, so that work makes room while the faults last. Other runs stay unchanged. */
const CROWDED = 0.25;
/** Two such attempts fit a machine, so a third needs a release. */
const LARGE_MIB = 400;
const RESUME_MS = 700;

export const SHORT_WAITS: WaitTimes = {
  review: 150,
  probe: 200,
  room: 500,
  awaited: 250,
  displaced: 400,
  linger: 600,
  loan: 3_000,
  young: 3_000,
};

interface Crowding {
  readonly slots: number;
  readonly quorum: number;
  /** Undefined if the machines run commands. */
  readonly module: ObjectRef | undefined;
}

/** One person takes every slot for some seconds, and another one comes a little later. */
export function colleaguesJobs(seed: number, { slots, quorum, module }: Crowding): PlannedJob[] {
  const chance = seededRandom(seed ^ 0xc20d);
  if (chance() >= CROWDED) return [];
  const memoryMiB = chance() < 0.4 ? LARGE_MIB : 1;

  function jobOf(number: number, count: number, cores: number): Omit<PlannedJob, 'at'> {
    const spec = JobSpec.parse({
      version: 1,
      name: 'colleague',
      ...(module === undefined ? { run: ['work'] } : { kind: 'wasm', module, ...(chance() < 0.3 && { checkpoint: { everySeconds: 1 } }) }),
      shards: { count },
      limits: { memoryMiB, timeoutSeconds: 30, outputMiB: 1 },
      resources: { cores },
      quorum,
      maxFailures: 100,
      priority: [-1, 0, 0, 1][Math.floor(chance() * 4)],
      // A copy would hide an attempt that never resumes.
      ...(chance() < 0.6 && { copies: false }),
    });
    const id = `00000000-0000-4000-8002-${(seed * 2 + number).toString(16).padStart(12, '0').slice(-12)}`;
    return { id, spec, person: `colleague-${number}`, large: false, cancelAt: chance() < 0.1 ? 2_500 + chance() * 3_000 : null };
  }

  const paused = chance() < 0.35 ? { at: 1_000 + chance() * 4_000, forMs: chance() * 2_500 } : undefined;
  return [
    { ...jobOf(0, Math.ceil(slots / quorum), 1), at: chance() * 300, shardMs: 4_500, paused },
    { ...jobOf(1, 1 + Math.floor(chance() * 3), chance() < 0.25 ? 2 : 1), at: 1_200 + chance() * 1_500, shardMs: 1_000 },
  ];
}

/** `pause --now`, and later `resume` whenever the job is paused, because a request may be late or a failover may undo it. */
export async function pauseAndResume(grid: Grid, { id, paused }: PlannedJob): Promise<void> {
  if (paused === undefined) return;
  function request(what: string, send: (service: JobService) => Promise<unknown>): void {
    const coordinator = anyOf(grid);
    grid.trace.note(`${what} ${id}`);
    coordinator?.process.enter(() => void (coordinator.jobService && send(coordinator.jobService).catch(() => undefined)));
  }
  await pause(grid.host, paused.at);
  request('pause', (service) => service.suspend(id, null));
  await pause(grid.host, paused.forMs);
  while (!grid.over) {
    if (grid.database.tables.jobs.get(id)?.row.state === 'paused') request('resume', (service) => service.control(id, 'resume', null));
    await pause(grid.host, RESUME_MS);
  }
}
