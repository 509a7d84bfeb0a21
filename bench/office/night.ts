import { sleepingOffice } from '#tests/support/sleeping-office.ts';

import { HOUR } from './presence.ts';
import { isPresent, type Run } from './scenario.ts';

const MINUTE_MS = 60_000;
const SLEEP_AFTER_MINUTES = 15;
/** For a job at 22:00, the night lasts from 19:00 to 07:00. */
const NIGHT = { before: 3 * HOUR, after: 9 * HOUR };
export const NIGHT_HOURS = (NIGHT.before + NIGHT.after) / HOUR;

/** One night with the real heartbeats and polls. The first desk never sleeps, and sends the wake packets. */
export async function night(
  { desks, shards, minutes, from }: Run,
  maySleep: boolean,
): Promise<{ jobMinutes: number; hoursAsleep: number }> {
  const office = await sleepingOffice(from);
  office.startWaker();
  const start = from - (maySleep ? NIGHT.before : 1);
  const seats = [];
  for (const desk of desks) seats.push({ desk, machine: await office.addMachine(), activeAt: start });
  let job = '';
  let minutesAsleep = 0;
  for (let minute = start; minute < from + NIGHT.after; minute++) {
    for (const [n, seat] of seats.entries()) {
      const { machine } = seat;
      const present = isPresent(seat.desk, minute);
      if (present) machine.wake();
      if (machine.isAsleep) minutesAsleep += 1;
      else machine.senses({ owner: present ? 'present' : 'away' });
      if (present || machine.isAsleep || machine.agent.programs.some(({ state }) => state === 'running')) seat.activeAt = minute + 1;
      if (maySleep && n > 0 && minute - seat.activeAt >= SLEEP_AFTER_MINUTES) machine.sleep();
    }
    if (minute === from) job = await office.submit(shards, minutes * MINUTE_MS);
    await office.pass(MINUTE_MS);
    if (!maySleep && (await office.store.findJob(job))?.state === 'done') break;
  }
  const row = await office.store.findJob(job);
  if (row?.state !== 'done') throw new Error('a job did not finish during the night');
  return { jobMinutes: ((row.finishedAt ?? 0) - row.submittedAt) / MINUTE_MS, hoursAsleep: minutesAsleep / HOUR };
}
