import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { SimulatedAgent } from '#tests/support/simulated-agent.ts';

import type { Grid } from './grid-model.ts';
import { outputsOf, type PlannedJob } from './grid-plan.ts';

/** Options that only some runs have. They come from a separate random stream, so that other runs stay unchanged. */

const SHARE = 0.35;
/** Runs with all partitions. The other runs have a few besides those of their jobs. */
const WHOLE = 1 / 8;
const FEW = 12;
const BLIND_MS = 8_000;
/** Longer than any lease, so only the machine knows what it did. */
const AWAY_MS = [5_000, 40_000] as const;

/**
 * The partitions of this grid. Empty ones are acquired, handed off and announced like any other, and 250 of them would take a fifth of a
 * run.
 */
export function partitionsFor(seed: number, jobs: readonly PlannedJob[], all: Iterable<number>): ReadonlySet<number> {
  const chance = seededRandom(seed ^ 0x9a27);
  const every = [...all];
  if (chance() < WHOLE) return new Set(every);
  const few = Array.from({ length: FEW }, () => every[Math.floor(chance() * every.length)] ?? 0);
  return new Set([...jobs.map(({ id }) => partitionOf(id)), ...few]);
}

/** Runs whose jobs have enough short shards to fill queues, and a few long ones that make placement take them back. */
const QUEUEING = 0.2;

export function queueing(
  seed: number,
  jobs: readonly PlannedJob[],
): { jobs: readonly PlannedJob[]; durationMs: (random: number) => number } {
  const chance = seededRandom(seed ^ 0x90e0e);
  if (chance() >= QUEUEING) return { jobs, durationMs: (random) => 5 + random * 1_500 };
  const longer = (job: PlannedJob): PlannedJob => ({
    ...job,
    spec: { ...job.spec, shards: { count: 15 + Math.floor(chance() * 20) }, priority: Math.floor(chance() * 2) },
  });
  return { jobs: jobs.map(longer), durationMs: (random) => (random < 0.05 ? 3_000 : random * 400) };
}

/** Jobs with dependencies, and jobs that make checkpoints. */
export function chained(seed: number, jobs: readonly PlannedJob[]): readonly PlannedJob[] {
  const chance = seededRandom(seed ^ 0xc4a1);
  if (chance() >= SHARE) return jobs;
  const kept = jobs.map((job) => (chance() < 0.5 ? { ...job, spec: { ...job.spec, checkpoint: { everySeconds: 1 } } } : job));
  const all = [...kept];
  for (let n = 1 + Math.floor(chance() * 2); n > 0; n--) {
    const needed = all[Math.floor(chance() * all.length)];
    if (needed === undefined) break;
    const { merge: _merge, ...spec } = needed.spec;
    const over: Partial<JobSpec> =
      chance() < 0.5 ? { shards: { outputsOf: needed.id, count: outputsOf(needed.spec).length } } : { needs: all.map(({ id }) => id) };
    const id = `00000000-0000-4000-8001-${(seed * 2 + n).toString(16).padStart(12, '0').slice(-12)}`;
    all.push({ id, spec: { ...spec, ...over }, large: false, at: chance() * 2_000, cancelAt: null });
  }
  return all;
}

/** Runs whose jobs are accepted by belief. The last machine is then trusted, so that every job can finish. */
const BELIEVING = 0.15;
const MAX_ERROR = 0.1;

export function believing(seed: number, jobs: readonly PlannedJob[]): readonly PlannedJob[] {
  if (seededRandom(seed ^ 0xbe11)() >= BELIEVING) return jobs;
  return jobs.map((job) => ({ ...job, spec: { ...job.spec, trust: { maxError: MAX_ERROR } } }));
}

/** How much the tenant of all jobs may run at once. Null: no quota. */
export function quotaFor(seed: number): number | null {
  const chance = seededRandom(seed ^ 0x900a);
  return chance() < SHARE ? 2 + Math.floor(chance() * 3) : null;
}

/**
 * In some runs the database clock, which measures leases, is set forward or back once by up to an hour. Runs that set it back lose no
 * commit, because only the clock tells a database that it issued higher epochs than it remembers.
 */
export function scheduleCalendar(grid: Grid, seed: number, healedAt: number): void {
  const chance = seededRandom(seed ^ 0xca1e);
  if (chance() >= SHARE) return;
  const ms = Math.round((chance() - 0.5) * 7_200_000);
  grid.losesCommits = ms >= 0;
  grid.host.scheduler.after(chance() * healedAt, () => {
    grid.trace.note(`the wall clock of the database jumps by ${ms} ms`);
    grid.calendar.skewWall(ms);
    grid.skewedAt = grid.host.clock.now();
  });
}

/** The maximum clock drift between two machines. It is unrealistically large, so that a few seconds show its effect. */
const DRIFT = 0.05;

/** In some runs the clock of each process runs slightly faster or slower than the others, as on real machines. */
export function driftFor(seed: number): () => number {
  const chance = seededRandom(seed ^ 0xd21f);
  return chance() < SHARE ? () => (chance() - 0.5) * 2 * DRIFT : () => 0;
}

/** In those runs one coordinator alone cannot reach the database for longer than its lease. Only its own clock tells it when to stop. */
export function scheduleBlindness(grid: Grid, seed: number): void {
  const chance = seededRandom(seed ^ 0xd21f);
  if (chance() >= SHARE) return;
  grid.host.scheduler.after(1_000 + chance() * 2_000, () => {
    const blind = [...grid.coordinators.keys()].at(-1) ?? null;
    grid.trace.note(`${blind} cannot reach the database`);
    grid.weather.unreachableFrom = blind;
    grid.host.scheduler.after(BLIND_MS, () => (grid.weather.unreachableFrom = null));
  });
}

/** In some runs frames are duplicated while faults last, as by a proxy that resends them. */
export function scheduleRepeats({ host, network }: Grid, seed: number, healedAt: number): void {
  const chance = seededRandom(seed ^ 0xd0b1);
  if (chance() >= BELIEVING) return;
  network.repeats = chance() * 0.2;
  host.scheduler.after(healedAt, () => (network.repeats = 0));
}

/**
 * Messages of a former owner may be delayed for long. Whenever a partition changes owner, an agent that knows the new one also receives a
 * command of the former one, and must not obey it.
 */
export function lateCommands(): (agent: SimulatedAgent, obeyed: AttemptSpec) => void {
  const last = new Map<number, AttemptSpec>();
  return (agent, obeyed) => {
    const before = last.get(obeyed.partition);
    last.set(obeyed.partition, obeyed);
    // No attempt has this number.
    if (before !== undefined && before.fence.epoch < obeyed.fence.epoch) agent.hears({ ...before, fence: { ...before.fence, seq: 0 } });
  };
}

/** After all other faults have stopped, one machine stays offline for a while with the work that it holds. */
export function scheduleAbsence(grid: Grid, seed: number, healedAt: number): void {
  const chance = seededRandom(seed ^ 0xaba7);
  if (chance() >= SHARE) return;
  const agent = grid.agents[Math.floor(chance() * grid.agents.length)];
  const forMs = AWAY_MS[0] + chance() * (AWAY_MS[1] - AWAY_MS[0]);
  if (agent === undefined) return;
  grid.host.scheduler.after(healedAt + 1, () => {
    if (grid.over) return;
    grid.trace.note(`${agent.id} is offline`);
    const names = Array.from(grid.coordinators.values(), ({ name }) => name);
    for (const name of names) {
      grid.network.block(name, agent.id);
      grid.network.block(agent.id, name);
    }
    grid.host.scheduler.after(forMs, () => {
      grid.trace.note(`${agent.id} is online again`);
      for (const name of names) {
        grid.network.unblock(name, agent.id);
        grid.network.unblock(agent.id, name);
      }
    });
  });
}
