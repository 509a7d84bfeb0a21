import { expect, it } from 'vitest';

import { officeGrid } from '#tests/support/office-grid.ts';

const MINUTE = 60_000;

it('a shard does not keep two desks while another shard of its job has none', async () => {
  const office = await officeGrid(1, 10 * MINUTE);
  const first = await office.add();
  const second = await office.add();
  await office.submit(2, 120 * MINUTE);
  await office.pass(20 * MINUTE);
  const desks = [first, second, await office.add()];
  const runningShards = () =>
    desks.flatMap(({ programs }) => programs.flatMap((one) => (one.state === 'running' ? one.command.shard : [])));
  first.senses({ owner: 'present' });
  await office.pass(5 * MINUTE);
  first.senses({ owner: 'away' });
  await office.pass(MINUTE);
  expect(runningShards()).toHaveLength(3);

  second.senses({ owner: 'present' });
  await office.pass(5 * MINUTE);
  expect(new Set(runningShards())).toEqual(new Set([0, 1]));
});
