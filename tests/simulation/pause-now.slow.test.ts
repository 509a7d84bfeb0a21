import { expect, it } from 'vitest';

import { officeGrid, type OfficeGrid } from '#tests/support/office-grid.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

const asked = async <T>(office: OfficeGrid, reply: Promise<T>): Promise<T> => (await Promise.all([reply, office.pass(1_000)]))[0];

it('keeps the shards of a paused job for more than a week, lends their slots, and resumes them without a copy', async () => {
  const office = await officeGrid(1, 12 * HOUR);
  await office.add({ isServer: true });
  await office.add({ isServer: true });
  const job = await office.submit(2, 2 * HOUR);
  await office.pass(HOUR);
  await asked(office, office.jobService.control(job, 'pause', null));
  const { suspension } = await asked(office, office.jobService.suspend(job, null));
  expect(suspension).toEqual({ suspended: 2, continuing: 0, text: '2 shards are suspended' });
  expect(await office.finish(await office.submit(1, MINUTE), MINUTE)).toBeLessThan(2 * MINUTE);
  await office.pass(170 * HOUR);
  await asked(office, office.jobService.control(job, 'resume', null));
  await office.finish(job, HOUR);
  expect(await office.store.attemptsOf(job, null)).toMatchObject([{ state: 'voted' }, { state: 'voted' }]);
});

it('says that a shard made room, and copies it to an idle machine once it has waited as long as it had run', async () => {
  const office = await officeGrid(1, 10_000);
  await office.add({ isServer: true });
  const job = await office.submit(1, 2 * HOUR);
  await office.pass(6 * MINUTE);
  await office.submit(1, 2 * HOUR, { priority: 10 });
  await office.pass(2 * MINUTE);
  const text = '1 shard is suspended to make room for other work';
  expect(await asked(office, office.jobService.summary(job, null))).toMatchObject({ waiting: { reason: 'slots', text } });
  expect((await asked(office, office.jobService.why(job, 0, null))).text).toContain(text);
  const idle = await office.add({ isServer: true });
  await office.pass(2 * MINUTE);
  expect(idle.programs).toEqual([]);
  await office.pass(6 * MINUTE);
  expect(idle.programs).toMatchObject([{ command: { job } }]);
});
