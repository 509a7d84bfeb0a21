import { seededRandom } from '#runtime/simulation/random.ts';
import type { SimulatedCoordinator } from '#tests/support/simulated-coordinator.ts';

import { playBank } from './bank-world.ts';
import type { FaultPlan, Grid } from './grid-model.ts';
import { playJobs } from './grid-world.ts';
import type { Violations, World } from './world.ts';

const SIZES = [2, 3, 5];
const FAULTS_MS = 3_000;
/** The serving side is decided within this time of a cut, and all serve within it after the repair. */
const SETTLE_MS = 15_000;
const STEADY_MS = 10_000;

/**
 * Two, three or five coordinators lose some links to each other for good. In half of the runs with two, no agent reaches the older one
 * either. Jobs, or a bank's calls, must finish before the repair.
 */
export const partitionsWorld: World = (seed, options) => {
  const plan = lastingCuts(seed);
  return seed % 2 === 0 ? playJobs(seed, false, options, plan) : playBank(seed, options, plan);
};

function lastingCuts(seed: number): FaultPlan {
  const chance = seededRandom(seed ^ 0xc075);
  const cuts: (readonly [SimulatedCoordinator, SimulatedCoordinator])[] = [];
  return {
    coordinators: SIZES[seed % SIZES.length] ?? 2,
    schedule(grid) {
      grid.healed = true;
      const all = [...grid.coordinators.values()];
      const pairs = all.flatMap((a) => all.flatMap((b) => (a === b ? [] : [[a, b] as const])));
      const [share, certain] = [chance() ** 2, Math.floor(chance() * pairs.length)];
      cuts.push(...pairs.filter((_, n) => n === certain || chance() < share));
      // Some clusters never form.
      grid.host.scheduler.after(chance() < 0.2 ? 0 : chance() * FAULTS_MS, () => {
        for (const [from, to] of cuts) {
          grid.trace.note(`${from.name} cannot send to ${to.name}`);
          grid.network.block(from.name, to.name);
        }
        if (all.length === 2 && seed % 12 < 6) cutAgentsFromOldest(grid);
      });
      return FAULTS_MS;
    },
    async finish(grid, violations) {
      await grid.host.advance(SETTLE_MS);
      const serving = await steadilyServing(grid, violations);
      const isCut = (a: SimulatedCoordinator, b: SimulatedCoordinator): boolean => cuts.some((cut) => cut.includes(a) && cut.includes(b));
      for (const one of grid.coordinators.values()) {
        const apart = serving.filter((other) => other !== one && isCut(one, other));
        if (serving.includes(one) && apart.length > 0) violations.add(`${one.name} serves although it is cut off from ${apart[0]?.name}`);
        if (!serving.includes(one) && !apart.some(({ address }) => one.cluster?.standby?.includes(address)))
          violations.add(`${one.name} names no serving coordinator that it is cut off from: ${one.cluster?.standby}`);
      }
      grid.network.unblockAll();
      await grid.host.advance(SETTLE_MS);
      if ((await steadilyServing(grid, violations)).length < grid.coordinators.size) violations.add('not all serve after the repair');
    },
  };
}

function cutAgentsFromOldest({ coordinators, agents, network, trace }: Grid): void {
  const rankOf = ({ name, cluster }: SimulatedCoordinator): number => cluster?.nodes.find(({ id }) => id === name)?.reach?.rank ?? Infinity;
  const { name } = [...coordinators.values()].reduce((a, b) => (rankOf(b) < rankOf(a) ? b : a));
  trace.note(`no agent can send to ${name}`);
  // By id, because an agent that has not started yet has no process.
  for (const { id } of agents) network.block(id, name);
}

/** The serving coordinators. They must own all partitions, and nothing may change for a while. */
async function steadilyServing({ host, coordinators, database }: Grid, violations: Violations): Promise<SimulatedCoordinator[]> {
  const all = [...coordinators.values()];
  const state = (): string => JSON.stringify(all.map(({ cluster }) => [cluster?.standby === null, [...(cluster?.owned ?? [])]]));
  const before = state();
  for (let passed = 0; passed < STEADY_MS; passed += 500) {
    await host.advance(500);
    if (state() !== before) violations.add('the serving side or its partitions keep changing');
  }
  const serving = all.filter(({ cluster }) => cluster?.standby === null);
  const owned = serving.reduce((sum, { cluster }) => sum + (cluster?.owned.size ?? 0), 0);
  if (owned !== database.tables.epochs.size) violations.add(`the serving side owns ${owned} of ${database.tables.epochs.size} partitions`);
  return serving;
}
