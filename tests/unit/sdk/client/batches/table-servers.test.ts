import { expect, it } from 'vitest';

import { fakeGrid, said } from '#tests/support/fake-batch-grid.ts';

const FILES = { 't.csv': 'text\nx\ny\nz\n' };

/** The servers answer the requests in this order, each with its name. A batch ends on the server of its last request. A is a after a restart. */
function gridOf(servers: string) {
  const grid = Object.assign(fakeGrid(), { isIdentified: false });
  const current = (): string => servers[grid.sent.length - 1].toLowerCase();
  grid.reply = () => {
    const local = servers[grid.sent.length - 1];
    grid.server.signs = { model_server: { device: current(), origin: current(), local, seen_at: 1, stopped_at: 0 } };
    return said(current());
  };
  const { batch } = grid.api;
  grid.api.batch = async (id) => {
    const ended = await batch(id);
    return (grid.batches[Number(id)] = { server: { origin: current(), unused: 1 }, ...ended });
  };
  return grid;
}

it('repeats the rows of a server that the batch has left, on its successor', async () => {
  const grid = gridOf('aabbb');
  expect((await grid.run(FILES)).text).toBe('text,answer,error\nx,b,\ny,b,\nz,b,\n');
  expect(grid.batches.map(({ metadata }) => metadata?.['one_server'])).toEqual(['any', 'b']);
});

it('fails the remaining rows after a second change, and the next run completes the table', async () => {
  const grid = gridOf('aabbab');
  const first = await grid.run(FILES);
  expect(first.failures).toEqual([{ where: 'line 3', reason: expect.stringContaining('another server') }]);
  expect((await grid.run(FILES, { sameWeights: true }, 'csv', first.stored)).text).toBe('text,answer,error\nx,b,\ny,b,\nz,b,\n');
});

it('keeps the answers of all servers only with --all-servers', async () => {
  const grid = gridOf('aabbb');
  const { text, stored } = await grid.run(FILES, { allServers: true });
  expect([text, grid.batches[0].metadata?.['one_server']]).toEqual(['text,answer,error\nx,a,\ny,a,\nz,b,\n', undefined]);
  const later = await grid.plan(FILES, { sameWeights: true }, undefined, stored);
  await later.start();
  expect(later.counts).toEqual({ reused: 1, sent: 2 });
});

it('stores the answers of a replaced server until they are repeated, so that --all-servers needs no batch', async () => {
  const grid = gridOf('aabbab');
  const { stored } = await grid.run(FILES);
  const renamed = { 'renamed.csv': FILES['t.csv'] };
  const flags = { sameWeights: true, csv: 'renamed.csv', prompt: '{text}' };
  const later = await grid.plan(renamed, { ...flags, allServers: true }, undefined, stored);
  await later.start();
  expect(later.counts).toEqual({ reused: 3, sent: 0 });
  expect((await grid.run(renamed, flags, 'csv', stored)).text).toBe('text,answer,error\nx,b,\ny,b,\nz,b,\n');
});

it('does not return to a replaced server for rows that only it has answered', async () => {
  const grid = gridOf('aabbab');
  const { stored } = await grid.run(FILES);
  const { text } = await grid.run({ 'y.csv': 'text\ny\n' }, { sameWeights: true, csv: 'y.csv', prompt: '{text}' }, 'csv', stored);
  expect([text, grid.batches.at(-1)?.metadata?.['one_server']]).toEqual(['text,answer,error\ny,b,\n', 'b']);
});

it('leaves the answers of a replaced server to their batch if only that shows its restart', async () => {
  const sizeAfter = async (servers: string) => (await gridOf(servers).run(FILES)).stored.answers.size;
  expect([await sizeAfter('aabcc'), await sizeAfter('aAbcc')]).toEqual([3, 1]);
});

it('--mixed-weights does not add servers', async () => {
  const grid = gridOf('aaa');
  await grid.run(FILES, { mixedWeights: true });
  expect(grid.batches[0].metadata?.['one_server']).toBe('any');
});

it('loses no answer of another server while the model is offline', async () => {
  const grid = gridOf('aab');
  const first = await grid.run(FILES, { allServers: true });
  grid.server.isOffline = true;
  const { stored } = await grid.run(FILES, { sameWeights: true }, 'csv', first.stored);
  expect((await grid.run(FILES, { sameWeights: true, allServers: true }, 'csv', stored)).text).toBe(first.text);
});

it('keeps a table although another server has since answered another question', async () => {
  const grid = gridOf('aaabbb');
  const first = await grid.run(FILES);
  await grid.run(FILES, { ask: ['team=Team?'] });
  expect((await grid.run(FILES, { sameWeights: true })).text).toBe(first.text);
  expect(grid.batches).toHaveLength(2);
});
