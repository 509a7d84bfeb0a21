import type { RunCommand } from '#contract/agent/agent-link.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { partitionOf } from '#store/partition.ts';
import type { SimulatedAgent } from '#tests/support/simulated-agent.ts';

import type { Grid } from './grid-model.ts';
import { outputsOf, type PlannedJob } from './grid-plan.ts';

/** What only some of the plays have. Drawn by a chance of its own, so that the others play as they always did. */

const SHARE = 0.35;
/** Plays with every partition there is; the others have a few besides those of their jobs. */
const WHOLE = 1 / 8;
const FEW = 12;
const BLIND_MS = 8_000;
/** Longer than any lease: what the machine did is known to itself alone. */
const AWAY_MS = [5_000, 40_000] as const;

/**
 * The partitions that this grid has. One without jobs is taken, handed off and told of like any other, and was no more than that 250
 * times over: a fifth of a play.
 */
export function partitionsFor(seed: number, jobs: readonly PlannedJob[], all: Iterable<number>): ReadonlySet<number> {
  const chance = seededRandom(seed ^ 0x9a27);
  const every = [...all];
  if (chance() < WHOLE) return new Set(every);
  const few = Array.from({ length: FEW }, () => every[Math.floor(chance() * every.length)] ?? 0);
  return new Set([...jobs.map(({ id }) => partitionOf(id)), ...few]);
}

/** Jobs that need others, and jobs that are kept where they are. */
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

/** Plays whose jobs go by belief in the devices; the last machine is a trusted one then, so that each can come to its end. */
const BELIEVING = 0.15;
const MAX_ERROR = 0.1;

export function believing(seed: number, jobs: readonly PlannedJob[]): readonly PlannedJob[] {
  if (seededRandom(seed ^ 0xbe11)() >= BELIEVING) return jobs;
  return jobs.map((job) => ({ ...job, spec: { ...job.spec, trust: { maxError: MAX_ERROR } } }));
}

/** What the tenant of all jobs may have running at once; null: as much as there is room for. */
export function quotaFor(seed: number): number | null {
  const chance = seededRandom(seed ^ 0x900a);
  return chance() < SHARE ? 2 + Math.floor(chance() * 3) : null;
}

/**
 * In some plays the calendar of the database is set forward or back once, by up to an hour. Its leases are measured by it. In those
 * in which it is set back no commit is lost: by the calendar alone a database knows that it gave higher epochs than it remembers.
 */
export function scheduleCalendar(grid: Grid, seed: number, healedAt: number): void {
  const chance = seededRandom(seed ^ 0xca1e);
  if (chance() >= SHARE) return;
  const ms = Math.round((chance() - 0.5) * 7_200_000);
  grid.losesCommits = ms >= 0;
  grid.host.scheduler.after(chance() * healedAt, () => {
    grid.trace.note(`the calendar of the database jumps by ${ms} ms`);
    grid.calendar.skewWall(ms);
    grid.skewedAt = grid.host.clock.now();
  });
}

/** How far the clocks of two machines may go apart: more than any real ones, so that some seconds are enough to show it. */
const DRIFT = 0.05;

/** In some plays the clock of each process goes a little faster or slower than the others', as those of real machines do. */
export function driftFor(seed: number): () => number {
  const chance = seededRandom(seed ^ 0xd21f);
  return chance() < SHARE ? () => (chance() - 0.5) * 2 * DRIFT : () => 0;
}

/**
 * In those plays one coordinator does not reach the database for longer than its lease lasts, while the others do: nothing but its
 * own clock tells it when to stop.
 */
export function scheduleBlindness(grid: Grid, seed: number): void {
  const chance = seededRandom(seed ^ 0xd21f);
  if (chance() >= SHARE) return;
  grid.host.scheduler.after(1_000 + chance() * 2_000, () => {
    const blind = [...grid.coordinators.keys()].at(-1) ?? null;
    grid.trace.note(`${blind} does not reach the database`);
    grid.weather.unreachableFrom = blind;
    grid.host.scheduler.after(BLIND_MS, () => (grid.weather.unreachableFrom = null));
  });
}

/** In some plays frames come twice for as long as there are faults, as by a proxy that sends again what it has sent. */
export function scheduleRepeats({ host, network }: Grid, seed: number, healedAt: number): void {
  const chance = seededRandom(seed ^ 0xd0b1);
  if (chance() >= BELIEVING) return;
  network.repeats = chance() * 0.2;
  host.scheduler.after(healedAt, () => (network.repeats = 0));
}

/**
 * What an owner of before said may be on its way for long. Whenever a partition has a new one, an agent that has heard of it hears a command
 * of the one before as well, and must not obey it.
 */
export function lateCommands(): (agent: SimulatedAgent, obeyed: RunCommand) => void {
  const last = new Map<number, RunCommand>();
  return (agent, obeyed) => {
    const before = last.get(obeyed.partition);
    last.set(obeyed.partition, obeyed);
    // No attempt has this number.
    if (before !== undefined && before.fence.epoch < obeyed.fence.epoch) agent.hears({ ...before, fence: { ...before.fence, seq: 0 } });
  };
}

/** When all else is well, one machine is still away for a while with what it holds. */
export function scheduleAbsence(grid: Grid, seed: number, healedAt: number): void {
  const chance = seededRandom(seed ^ 0xaba7);
  if (chance() >= SHARE) return;
  const agent = grid.agents[Math.floor(chance() * grid.agents.length)];
  const forMs = AWAY_MS[0] + chance() * (AWAY_MS[1] - AWAY_MS[0]);
  if (agent === undefined) return;
  grid.host.scheduler.after(healedAt + 1, () => {
    if (grid.over) return;
    grid.trace.note(`${agent.id} is away`);
    const names = Array.from(grid.coordinators.values(), ({ name }) => name);
    for (const name of names) {
      grid.network.block(name, agent.id);
      grid.network.block(agent.id, name);
    }
    grid.host.scheduler.after(forMs, () => {
      grid.trace.note(`${agent.id} is back`);
      for (const name of names) {
        grid.network.unblock(name, agent.id);
        grid.network.unblock(agent.id, name);
      }
    });
  });
}
