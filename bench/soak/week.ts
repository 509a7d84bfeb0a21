import { setTimeout as sleep } from 'node:timers/promises';
import { inspect, isDeepStrictEqual } from 'node:util';

import { MIB } from '#contract/primitives.ts';
import { ownBytes } from '#runtime/os/process-memory.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { sh } from '#tests/integration/deploy/steps.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { type Benchmark, rounded } from '../benchmark.ts';
import { type Office, openOffice, TENANTS } from './week-office.ts';
import { type Compare, Team } from './week-team.ts';

/** The coordinators are upgraded on `upgradeDay`, and the agents on the next day, each while long commands run. */
const FULL = { days: 7, upgradeDay: 3 };
const QUICK = { days: 3, upgradeDay: 2 };
const VISITS = 3;
const MAX_VISIT_MS = 10_000;
const MAX_DAY_MS = 900_000;

export const soakWeek: Benchmark = {
  about: 'a compressed office week of two tenants, with an upgrade from the last release to the built package (minutes, even with --quick)',
  async run({ quick, note }) {
    const { days, upgradeDay } = quick ? QUICK : FULL;
    const figures = { days, resultsCompared: 0, resultsWrong: 0 };
    const compare: Compare = (what, found, expected) => {
      figures.resultsCompared += 1;
      if (isDeepStrictEqual(found, expected)) return;
      figures.resultsWrong += 1;
      note(`${what} differs: ${inspect({ found, expected }, { maxStringLength: 400 })}`);
    };
    await using stack = new AsyncDisposableStack();
    const office = await openOffice(stack);
    const teams = TENANTS.map((tenant) => new Team(office, tenant, compare));
    await Promise.all(teams.map((team) => team.setUp()));
    const sizes: Record<string, number>[] = [];
    for (let day = 1; day <= days; day++) {
      const overdue = sleep(MAX_DAY_MS, null, { ref: false }).then(() => Promise.reject(new Error(`day ${day} did not end`)));
      await Promise.race([runDay(office, teams, day, upgradeDay), overdue]);
      sizes.push(await measureMiB(office));
      note(`day ${day}, in MiB: ${JSON.stringify(sizes.at(-1))}`);
    }
    for (const team of teams) await team.checkUsage();
    for (const by of ['tenant', 'key', 'device'] as const) {
      const { rows, total } = await office.grid.client.usageTotals({ by });
      for (const name of ['shards', 'completionTokens'] as const)
        compare(`the sum of ${name} by ${by}`, sum(rows.map((row) => row[name])), total[name]);
    }
    // The processes of the new version have then run for more than a day.
    const early = sizes.at(upgradeDay + 1) ?? {};
    const late = sizes.at(-1) ?? {};
    const growth = Object.entries(early).map(([name, mib]) => [`${name} late/early`, rounded((late[name] ?? NaN) / mib)] as const);
    const targets = { resultsWrong: { atMost: 0 }, ...Object.fromEntries(growth.map(([name]) => [name, { atMost: 1.1 }])) };
    return { figures, ratios: Object.fromEntries(growth), targets, absent: {} };
  },
};

const sum = (values: readonly number[]): number => values.reduce((all, value) => all + value, 0);

async function runDay(office: Office, teams: readonly Team[], day: number, upgradeDay: number): Promise<void> {
  const { client } = office.grid;
  const jobs = await Promise.all(teams.map(async (team) => ({ team, id: await team.submitLongCommands(day) })));
  for (const { id } of jobs) await waitUntil('the long commands run', async () => (await client.job(id)).state !== 'queued');
  if (day === upgradeDay) {
    await Promise.all([office.upgradeCoordinators(), ...teams.map((team) => team.callEntities())]);
    await office.startAutoscaler();
    // The other tenant keeps its old clients.
    await teams[0]?.installClients(office.programs.new);
  }
  if (day === upgradeDay + 1) await office.upgradeAgents();
  await Promise.all([
    ...office.desks.map((desk, index) => comeAndGo(desk, seededRandom(10 * day + index))),
    ...jobs.flatMap(({ team, id }) => [team.collectLongCommands(id, day), team.map(day), team.callEntities(), team.chat()]),
  ]);
  await Promise.all(teams.flatMap((team) => [team.runNightly(day), ...(day >= upgradeDay ? [team.useSparePool()] : [])]));
  const hasRetired = async (): Promise<boolean> => (await client.devices()).length === office.agents.size;
  await waitUntil('the temporary devices have retired', hasRetired, 120_000, 500);
}

async function comeAndGo(desk: Office['desks'][number], random: () => number): Promise<void> {
  for (let visit = 0; visit < VISITS; visit++) {
    for (const is of ['present', 'away'] as const) {
      await desk.user(is);
      await sleep(MAX_VISIT_MS * (0.3 + 0.7 * random()));
    }
  }
}

async function measureMiB(office: Office): Promise<Record<string, number>> {
  // Files may disappear while they are counted.
  const onDisk = async (...folders: string[]): Promise<number> =>
    Number.parseInt(await sh(`du -scB1 ${folders.join(' ')} | tail -1`, office.grid.folder), 10);
  const rows = await office.query<{ size: number }>('select pg_database_size(current_database())::float8 as size');
  const bytes = {
    'coordinators’ memory': sum(office.coordinators().map(({ pid }) => ownBytes(pid))),
    'agents’ memory': sum(Array.from(office.agents.values(), ({ pid }) => ownBytes(pid))),
    'objects and database': (await onDisk('data')) + sum(rows.map(({ size }) => size)),
    'agents’ disks': await onDisk(...office.agents.keys(), 'spare'),
  };
  return Object.fromEntries(Object.entries(bytes).map(([name, value]) => [name, rounded(value / MIB)]));
}
