import { calmGrid } from './calm-grid.ts';
import type { Outcome, World } from './world.ts';

/** Many machines, little work and no faults. */
export interface Calm {
  readonly devices: number;
  readonly minutes: number;
  /** One job per minute, with this many shards. */
  readonly shards: number;
  /** Votes that each of them needs. */
  readonly quorum: number;
}

const HOUR: Calm = { devices: 100, minutes: 60, shards: 5, quorum: 2 };

/** One hour of an office's workload. */
export const hourWorld: World = (seed) => playCalm(seed, HOUR);

const MINUTE_MS = 60_000;
/** The maximum time that a shard computes. */
const COMPUTES_MS = 1_000;

/**
 * One coordinator and its devices, with the real actors and links, for the given duration. It shows the cost of a nearly idle grid:
 * heartbeats, pings and database polls.
 */
export async function playCalm(seed: number, { devices, minutes, shards, quorum }: Calm): Promise<Outcome> {
  const grid = await calmGrid(seed, devices, (_command, _device, random) => random() * COMPUTES_MS);
  const { host, database, violations, trace } = grid;
  for (const agent of grid.agents) host.scheduler.after(host.random() * MINUTE_MS, () => agent.start());
  const start = host.clock.now();
  for (let minute = 0; minute < minutes && !violations.any; minute++) {
    await host.advance(MINUTE_MS);
    for (const { row } of database.tables.jobs.values())
      if (row.state !== 'done') violations.add(`job ${row.id} is ${row.state} after a minute`);
    if (minute < minutes - 1) grid.submit(shards, { quorum });
  }
  const present = [...database.tables.devices.values()].filter(({ row }) => row.state === 'present').length;
  if (present !== devices) violations.add(`${present} of ${devices} devices are present at the end`);
  const virtualMs = host.clock.now() - start;
  await grid.end();
  return { hash: trace.hash, steps: grid.network.delivered, virtualMs, violations: violations.list, recent: trace.recent };
}
