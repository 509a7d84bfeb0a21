import { setTimeout as sleep } from 'node:timers/promises';
import { inspect, isDeepStrictEqual } from 'node:util';

import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { sh } from '#tests/integration/deploy/steps.ts';

import { setVariable, toolsNamed, works } from '../../scripts/testing/find-tools.ts';
import { type Benchmark, type Findings, missedOf, rounded } from '../benchmark.ts';
import { breakMachine, bringProgram, damageCache, fillDisks, makeRoomBesideNotebook, restoreBackup, type Week } from './week-events.ts';
import { capturedProject, editedProject, sortDocuments } from './week-files.ts';
import { Logs } from './week-logs.ts';
import { meanMemoryDuring } from './week-memory.ts';
import { applyNotebook, continueNotebook } from './week-notebook.ts';
import { type Office, openOffice, until } from './week-office.ts';
import type { Compare } from './week-person.ts';
import { registerServer, useServer } from './week-server.ts';
import { Team } from './week-team.ts';

/** The days of the events. The upgrade and the restore happen while long commands run, and the day of the restore is the last. */
const FULL = { upgrade: 3, features: 4, faults: 5, restore: 8 };
const QUICK = { upgrade: 1, features: 2, faults: 2, restore: 3 };
type Calendar = typeof FULL;
type Projects = Readonly<Record<'edited' | 'captured', (day: number) => Promise<void>>>;
const AGENTS_DISKS = 'agents’ disks';
const VISITS = 3;
const MAX_VISIT_MS = 10_000;
const MAX_DAY_MS = 900_000;

export const soakWeek: Benchmark = {
  about:
    'a compressed office week of six people, with faults, a restore and an upgrade from the last release (needs root; minutes, even with --quick)',
  async run({ quick, note }) {
    checkMachine();
    using logs = new Logs(note);
    const findings = await runWeek(quick ? QUICK : FULL, logs);
    logs.hasPassed = missedOf(findings).length === 0;
    return findings;
  },
};

function checkMachine(): void {
  if (process.getuid?.() !== 0) throw new GridError('BAD_SPEC', 'soak-week mounts file systems', { fix: 'run it as root on Linux' });
  for (const tool of toolsNamed(['garage', 'redis-server', 'everyday-programs', 'llama-server'])) {
    setVariable(tool);
    if (!works(tool)) throw new GridError('BAD_SPEC', `soak-week needs ${tool.name}`, { fix: `npm run tools -- ${tool.name}` });
  }
}

async function runWeek(calendar: Calendar, logs: Logs): Promise<Findings> {
  const figures = { days: 0, resultsCompared: 0, resultsWrong: 0 };
  const compare: Compare = (what, found, expected) => {
    figures.resultsCompared += 1;
    if (isDeepStrictEqual(found, expected)) return;
    figures.resultsWrong += 1;
    logs.note(`${what} differs: ${inspect({ found, expected }, { maxStringLength: 400 })}`);
  };
  await using stack = new AsyncDisposableStack();
  const interrupted = rejectOnSignal(stack);
  const office = await openOffice(stack, logs);
  const [design, research] = await Promise.all([Team.create(office, 'design', compare), Team.create(office, 'research', compare)]);
  const week = { office, design, research, compare };
  const projects = { edited: editedProject(design.people[0], compare), captured: capturedProject(design.people[1], compare) };
  const sizes = new Map<number, Record<string, number>>();
  while (figures.days < calendar.restore && figures.resultsWrong === 0) {
    const day = ++figures.days;
    const memory = await Promise.race([runDay(week, projects, day, calendar), overdue(`day ${day}`), interrupted]);
    if (day >= calendar.features)
      await Promise.race([useNewFeatures(week, projects, day, calendar), overdue(`the new features of day ${day}`), interrupted]);
    for (const team of [design, research]) await team.checkUsage();
    sizes.set(day, { ...memory, ...(await measureDisksMiB(office)) });
    logs.note(`day ${day}, in MiB: ${JSON.stringify(sizes.get(day))}`);
    logs.save();
  }
  // The grid sums usage separately for keys and for devices. Each day has compared the keys' sums with what people received.
  const byKey = await office.grid.client.usageTotals({ by: 'key' });
  const byDevice = await office.grid.client.usageTotals({ by: 'device' });
  for (const name of ['shards', 'completionTokens'] as const) compare(`the devices’ ${name}`, byDevice.total[name], byKey.total[name]);
  // No process restarts between these days. A quick week has no such period.
  const early = (calendar === FULL ? sizes.get(calendar.faults) : undefined) ?? {};
  // The full disk has just emptied a desktop's caches, so their size is taken from the day before.
  if (calendar === FULL) early[AGENTS_DISKS] = sizes.get(calendar.faults - 1)?.[AGENTS_DISKS] ?? NaN;
  const late = sizes.get(calendar.restore - 1) ?? {};
  const growth = Object.entries(early).map(([name, mib]) => [`${name} late/early`, rounded((late[name] ?? NaN) / mib)] as const);
  const targets = { resultsWrong: { atMost: 0 }, ...Object.fromEntries(growth.map(([name]) => [name, { atMost: 1.1 }])) };
  return { figures, ratios: Object.fromEntries(growth), targets, absent: {} };
}

async function overdue(what: string): Promise<never> {
  await sleep(MAX_DAY_MS, null, { ref: false });
  throw new Error(`${what} did not end`);
}

/** Turns SIGINT and SIGTERM into a failure, so that the week keeps its logs and unmounts its disks. */
function rejectOnSignal(stack: AsyncDisposableStack): Promise<never> {
  const { promise, reject } = Promise.withResolvers<never>();
  const interrupt = (signal: string): void => reject(new Error(`the week was interrupted by ${signal}`));
  for (const signal of ['SIGINT', 'SIGTERM']) {
    process.on(signal, interrupt);
    stack.defer(() => void process.off(signal, interrupt));
  }
  // The set-up does not wait for it.
  promise.catch(() => {});
  return promise;
}

const sum = (values: readonly number[]): number => values.reduce((all, value) => all + value, 0);

/** Returns the memory in MiB during the work that all days have in common. */
async function runDay(week: Week, projects: Projects, day: number, calendar: Calendar): Promise<Record<string, number>> {
  const { office, design, research } = week;
  const teams = [design, research];
  const jobs = await Promise.all(teams.flatMap((team) => team.submitLongCommands(day)));
  // Placement may keep a job's last shards from the slow machine.
  await until('the grid is full', async () => (await office.withFreeSlots()).every((name) => name === 'slow'));
  if (day === calendar.upgrade) {
    await Promise.all([office.upgrade(), ...teams.map((team) => team.callEntities())]);
    await Promise.all(teams.map((team) => team.installClients(office.programs.new)));
  }
  if (day === calendar.restore) await restoreBackup(week, jobs);
  const memory = await meanMemoryDuring(office, async () => {
    await Promise.all([
      ...office.desks.map((desk, index) => comeAndGo(desk, seededRandom(10 * day + index))),
      ...jobs.map((job) => job.collect()),
      ...teams.flatMap((team) => [team.map(day), team.callEntities(), team.chat()]),
    ]);
    await Promise.all([
      projects.edited(day),
      ...teams.flatMap((team) => [team.runNightly(day), team.checkVisibility(jobs)]),
      ...(day >= calendar.upgrade ? teams.map((team) => team.useSparePool()) : []),
    ]);
    await office.untilRetired();
  });
  const events = [
    ...(day === calendar.features ? [bringProgram, makeRoomBesideNotebook] : []),
    ...(day === calendar.faults ? [breakMachine, damageCache, fillDisks] : []),
  ];
  for (const event of events) {
    office.logs.note(`day ${day}: ${event.name}`);
    await event(week);
  }
  return memory;
}

/** The work that the first days' release cannot do. */
async function useNewFeatures(
  { office, design, research, compare }: Week,
  projects: Projects,
  day: number,
  calendar: Calendar,
): Promise<void> {
  const [clerk, , analyst] = design.people;
  if (day === calendar.features) await Promise.all([sortDocuments(clerk, compare), registerServer(office)]);
  await Promise.all([projects.captured(day), useServer(office, [design, research], day), continueNotebook(analyst, compare, day)]);
  if (day === calendar.restore) await applyNotebook(analyst, compare);
}

async function comeAndGo(desk: Office['desks'][number], random: () => number): Promise<void> {
  for (let visit = 0; visit < VISITS; visit++) {
    for (const is of ['present', 'away'] as const) {
      await desk.user(is);
      await sleep(MAX_VISIT_MS * (0.3 + 0.7 * random()));
    }
  }
}

async function measureDisksMiB(office: Office): Promise<Record<string, number>> {
  // Files may disappear while they are counted.
  const onDisk = async (...folders: string[]): Promise<number> =>
    Number.parseInt(await sh(`du -scB1 ${folders.map(shellWord).join(' ')} | tail -1`, office.grid.folder), 10);
  const rows = await office.query<{ size: number }>('select pg_database_size(current_database())::float8 as size');
  const bytes = {
    'objects and database': (await onDisk(office.disks.data)) + sum(rows.map(({ size }) => size)),
    [AGENTS_DISKS]: await onDisk(...Object.values(office.states), 'spare'),
  };
  return Object.fromEntries(Object.entries(bytes).map(([name, value]) => [name, rounded(value / MIB)]));
}
