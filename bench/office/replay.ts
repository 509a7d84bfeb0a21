import { officeGrid, type OfficeGrid } from '#tests/support/office-grid.ts';

import { HOUR } from './presence.ts';
import { type Desk, ENDLESS_MINUTES, isPresent, type Run } from './scenario.ts';

const MINUTE_MS = 60_000;
/** Heartbeats and polls are stretched to this many minutes. Agents still report a change of presence at once. */
export const PERIOD_MINUTES = 60;
/** The endless queue consists of jobs with this many shards for each desk. */
const SHARDS_PER_DESK = 20;

type Agent = Awaited<ReturnType<OfficeGrid['add']>>;

/** The `Scheduler` that is CorpGrid. */
export async function replay({ desks, shards, minutes, from }: Run): Promise<number> {
  const office = await officeGrid(from, PERIOD_MINUTES * MINUTE_MS);
  const agents = new Map<Desk, Agent>();
  for (const desk of desks) agents.set(desk, await office.add({ slowness: desk.slowness }));
  for (const [desk, agent] of agents) sense(agent, desk, from);
  await office.pass(1_000);

  async function passHour(start: number): Promise<void> {
    for (const [desk, agent] of agents) {
      for (let minute = start; minute < start + HOUR; minute++) {
        const changes = isPresent(desk, minute) !== isPresent(desk, minute - 1) || desk.losses?.has(minute) === true;
        if (changes) office.host.scheduler.after((minute - start) * MINUTE_MS, () => sense(agent, desk, minute));
      }
    }
    await office.pass(HOUR * MINUTE_MS);
  }

  if (shards < Infinity) {
    const job = await office.submit(shards, minutes * MINUTE_MS);
    for (let minute = from; minute < from + 10 * ENDLESS_MINUTES; minute += HOUR) {
      await passHour(minute);
      const row = await office.store.findJob(job);
      if (row?.state === 'done') return ((row.finishedAt ?? 0) - row.submittedAt) / MINUTE_MS;
    }
    throw new Error('a job did not finish');
  }

  const jobs: string[] = [];
  for (let minute = from; minute < from + ENDLESS_MINUTES; minute += HOUR) {
    const last = jobs.at(-1);
    const isStarted = [...agents.values()].some(({ programs }) => programs.at(-1)?.command.job === last);
    if (isStarted) jobs.push(await office.submit(SHARDS_PER_DESK * desks.length, minutes * MINUTE_MS));
    await passHour(minute);
  }
  const useful = new Map<string, number>();
  for (const { command, ranMs, isLive } of [...agents.values()].flatMap(({ programs }) => programs)) {
    const shard = `${command.job} ${command.shard}`;
    if (isLive) useful.set(shard, Math.max(useful.get(shard) ?? 0, ranMs / MINUTE_MS));
  }
  for (const job of jobs)
    for (const { index, output } of await office.store.shardsOf(job, null)) if (output !== null) useful.set(`${job} ${index}`, minutes);
  return [...useful.values()].reduce((sum, done) => sum + done, 0);
}

function sense(agent: Agent, desk: Desk, minute: number): void {
  const loss = desk.losses?.get(minute);
  if (loss === 'reboot') agent.crash(false);
  agent.memoryFreeBytes = loss === 'memory' ? 2 ** 26 : undefined;
  agent.senses({ owner: isPresent(desk, minute) ? 'present' : 'away' });
  agent.start();
}
