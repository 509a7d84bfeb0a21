import { expect, it } from 'vitest';

import { fakeGrid, promptOf, said } from '#tests/support/fake-batch-grid.ts';

/** Tables on a model whose server may load other weights. */

it.for([
  ['stay', ['a', 'b'], 1],
  ['lose one', ['a'], 1],
  ['gain one', ['a', 'b', 'c'], 1],
  ['have one replaced', ['a', 'c'], 2],
  ['have all stopped', [], 2],
] as const)('reuses an answer only if its weights are still served, when the servers %s', async ([, later, sent]) => {
  const grid = fakeGrid();
  grid.served.registrations = ['a', 'b'];
  const { stored } = await grid.run({ 't.csv': 'text\nx\n' });
  grid.served.registrations = [...later];
  expect(await grid.run({ 't.csv': 'text\nx\n' }, {}, 'csv', stored)).toMatchObject({ failures: [] });
  expect(grid.sent).toHaveLength(sent);
});

it('names --same-weights when it repeats the work of a stopped server, and then keeps that work', async () => {
  const grid = fakeGrid();
  const files = { 't.csv': 'text\nx\ny\n' };
  grid.served.registrations = ['a'];
  const first = await grid.plan(files, {});
  await first.start();
  expect(first.restartNote).toBeUndefined();
  await grid.api.batch(first.batches[0].id);
  grid.served.registrations = [];
  expect((await grid.run(files, { sameWeights: true })).text).toBe('text,answer,error\nx,X,\ny,Y,\n');
  expect(grid.batches).toHaveLength(1);
  const again = await grid.plan(files, {});
  await again.start();
  expect(again.restartNote).toMatch(/2 earlier answers again.*--same-weights/);
});

it('takes with --same-weights only the latest answer of each row', async () => {
  const grid = fakeGrid(() => said('old'));
  const files = { 't.csv': 'text\nx\ny\n' };
  grid.served.registrations = ['a'];
  const { stored } = await grid.run(files);
  grid.served.registrations = ['b'];
  grid.reply = (body) => (promptOf(body) === 'x' ? said('new') : { error: { message: 'busy' } });
  await (await grid.plan(files, {})).start(stored);
  expect((await grid.run(files, { sameWeights: true }, 'csv', stored)).text).toBe('text,answer,error\nx,new,\ny,,busy\n');
  grid.served.registrations = [];
  grid.reply = () => said('later');
  expect((await grid.run(files, { sameWeights: true }, 'csv', stored)).text).toBe('text,answer,error\nx,new,\ny,later,\n');
});

it('keeps the revision of the latest run', async () => {
  const grid = fakeGrid(() => said('old'));
  const files = { 't.csv': 'text\nx\n' };
  await grid.run(files);
  grid.reply = () => said('new');
  await grid.run(files, { revision: '2' });
  expect([(await grid.run(files)).text, grid.sent.length]).toEqual(['text,answer,error\nx,new,\n', 2]);
});
