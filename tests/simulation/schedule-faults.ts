import { expect } from 'vitest';

import { createSubmissionService } from '#actors/job/submission-service.ts';
import { saveSchedule } from '#gateway/rest/save-schedule.ts';
import { schedulesActor } from '#actors/schedule/schedules.actor.ts';
import type { Services } from '#actors/services.ts';
import { NewSchedule } from '#contract/schedules/schedules.ts';
import { pause } from '#runtime/actor/pause.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { jobId } from '#tests/contract/store-scene.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { ConnectionLost } from '#tests/support/memory-store/transaction.ts';
import { takePartitions, withCluster } from '#tests/support/take-partitions.ts';
import { testVault } from '#tests/support/test-vault.ts';
import { virtualProcess } from '#tests/support/virtual-process.ts';

/**
 * Three coordinators, each reduced to its actor of schedules and the submission of jobs, share a database. They are killed or
 * frozen between any two statements, also between a commit and its reply. The jobs are created, but no device runs them.
 */

const HALF_HOUR = 1_800_000;
const DAY = 86_400_000;
/** Lord Howe Island changes its clocks by half an hour. */
const ZONES = ['Europe/Berlin', 'America/New_York', 'Australia/Lord_Howe'];
const CRONS: Readonly<Record<string, (clock: Date) => boolean>> = {
  '0,30 2 * * *': (clock) => clock.getUTCHours() === 2,
  '30 1 * * *': (clock) => clock.getUTCHours() === 1 && clock.getUTCMinutes() === 30,
  '0 * * * SUN': (clock) => clock.getUTCDay() === 0 && clock.getUTCMinutes() === 0,
};

/** The due times of each expression, found without a parser by reading the zone's clock every half hour. */
function dueTimes(timeZone: string, from: number, to: number): [cron: string, at: number][] {
  const format = new Intl.DateTimeFormat('sv-SE', { timeZone, dateStyle: 'short', timeStyle: 'short' });
  const read = (at: number): number => Date.parse(`${format.format(at).replace(' ', 'T')}Z`);
  const due: [string, number][] = [];
  for (let at = from + HALF_HOUR, highest = read(from); at <= to; at += HALF_HOUR) {
    const reading = read(at);
    for (const [cron, matches] of Object.entries(CRONS)) {
      if (matches(new Date(reading)) && (reading > highest || cron.startsWith('0 * '))) due.push([cron, at]);
      for (let late = 0; highest + HALF_HOUR + late < reading; late += HALF_HOUR)
        if (matches(new Date(highest + HALF_HOUR + late))) due.push([cron, at + late]);
    }
    highest = Math.max(highest, reading);
  }
  return due;
}

/** Expects that each due run starts once. Returns how often the rarest kind of fault occurred. */
export async function runSchedules(days: number, firstDay?: string): Promise<number> {
  const host = virtualHost(67, { isolated: true });
  if (firstDay !== undefined) await host.advance(Date.parse(firstDay) - host.clock.wall());
  const database = createMemoryDatabase();
  const { store, cluster } = withCluster(database.connect());
  const [log, start] = [logRecord(), host.clock.wall()];
  const shared = { objects: memoryObjects(), secrets: testVault(store), epochs: await takePartitions(cluster, 'all') };
  const faults = { kills: 0, freezes: 0, lostReplies: 0, crashes: 0 };
  let isCalm = false;

  function boot(name: string): void {
    const process = virtualProcess(host, name);
    process.skewWall(Math.floor(host.random() * 4_000) - 2_000);
    const connection = database.connect((moment, { method }) => {
      if (method === 'listSchedules') return process.state === 'running' ? undefined : process.running();
      const draw = isCalm ? 1 : host.random();
      if (draw < 0.002) {
        faults.kills += 1;
        process.kill();
        connection.close();
        host.scheduler.after(host.random() ** 4 * DAY, () => boot(name));
      } else if (draw < 0.003) {
        faults.freezes += 1;
        process.freeze();
        host.scheduler.after(host.random() * 4 * HALF_HOUR, () => process.thaw());
      } else if (draw < 0.006 && moment === 'answer') {
        faults.lostReplies += 1;
        throw new ConnectionLost();
      }
      return pause(process.host, host.random() * 20);
    });
    const services = { ...shared, store: connection.store } as unknown as Services;
    const { submit } = createSubmissionService(services, { created() {} } as never, process.host.clock);
    const jobs = { submit, control: () => Promise.reject(new Error('no job is cancelled')) };
    const args = { store: connection.store, jobs, log, isServing: () => true, pollMs: HALF_HOUR };
    const system = createSystem({ name, host: process.host, onCrash: () => void (faults.crashes += 1) });
    system.spawn({ id: 'schedules', actor: schedulesActor, restart: 'permanent', args });
  }

  const by = { keyId: 'ann', tenant: 'acme', name: 'ann', role: 'submitter' } as const;
  await store.createApiKey({ ...by, id: by.keyId, createdAt: start, revokedAt: null }, 'hash');
  const timings = ZONES.flatMap((timeZone) => Object.keys(CRONS).map((cron) => ({ cron, timeZone })));
  for (const [n, timing] of timings.entries()) {
    const jobs = [{}, { needs: [jobId(0)] }].map((more, step) => {
      const spec = { version: 1, name: `${timing.timeZone} ${timing.cron} ${step}`, run: 'true', shards: { count: 1 }, ...more };
      return { id: jobId(step), spec };
    });
    const order = NewSchedule.parse({ ...timing, missed: 'all', overlap: 'allow', jobs });
    await saveSchedule({ ...shared, store } as unknown as Services, { ...order, id: jobId(n), tenant: 'acme', name: `s${n}` }, by, start);
  }
  for (const name of ['a', 'b', 'c']) boot(name);
  await host.advance(days * DAY);
  isCalm = true;
  // It ends at a time between two polls.
  await host.advance(2 * DAY + HALF_HOUR / 2);

  const rows = Array.from(database.tables.jobs.values(), ({ row }) => row);
  const started = rows.map(({ spec }) => `${spec.name} ${spec.schedule?.dueAt}`);
  const expected = ZONES.flatMap((zone) =>
    dueTimes(zone, start, host.clock.wall()).flatMap(([cron, at]) => [0, 1].map((step) => `${zone} ${cron} ${step} ${at}`)),
  );
  expect(started.toSorted()).toEqual([...new Set(expected)].toSorted());
  expect(rows.filter(({ spec, submittedAt }) => submittedAt < (spec.schedule?.dueAt ?? 0) - 4_000)).toEqual([]);
  for (const { spec } of rows)
    for (const need of spec.needs ?? []) expect(database.tables.jobs.get(need)?.row.spec.schedule).toEqual(spec.schedule);
  expect(faults.crashes).toBe(0);
  return Math.min(faults.kills, faults.freezes, faults.lostReplies);
}
