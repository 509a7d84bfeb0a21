import { describe, expect, it } from 'vitest';

import { fakeGrid, promptOf, said } from '#tests/support/fake-batch-grid.ts';

/** Tables on a model whose weights the grid cannot identify. */

const FILES = { 't.csv': 'text\nx\ny\n' };
const tableOf = (x: string, y = x): string => `text,answer,error\nx,${x},\ny,${y},\n`;

function unidentifiedGrid() {
  const grid = fakeGrid(() => said('old'));
  grid.served.registrations = ['a'];
  return grid;
}

describe.each(['stored answers', 'the grid’s batches'])('after a finished run, with %s', (source) => {
  async function afterRun() {
    const grid = unidentifiedGrid();
    const first = await grid.run(FILES);
    expect(grid.user.questions).toEqual([]);
    grid.reply = () => said('new');
    return { grid, stored: source === 'stored answers' ? first.stored : undefined };
  }

  it('uploads nothing if nobody can be asked', async () => {
    const { grid, stored } = await afterRun();
    const files = grid.files.length;
    await expect(grid.run({ 't.csv': 'text\nx\nz\n' }, {}, 'csv', stored)).rejects.toThrow('cannot tell whether m still has the weights');
    expect(grid.files).toHaveLength(files);
  });

  it.each([
    [true, 'old'],
    [false, 'new'],
  ])('asks once, and follows the reply %s', async (keeps, answer) => {
    const { grid, stored } = await afterRun();
    grid.user.keeps = keeps;
    grid.served.registrations = ['b'];
    const { text } = await grid.run({ 't.csv': 'text\nx\ny\nz\n' }, {}, 'csv', stored);
    expect(text).toBe(`${tableOf(answer)}z,new,\n`);
    expect(grid.user.questions).toEqual([expect.stringMatching(/: 2 answers$/)]);
  });

  it('does not ask about other rows', async () => {
    const { grid, stored } = await afterRun();
    expect((await grid.run({ 't.csv': 'text\nz\n' }, {}, 'csv', stored)).failures).toEqual([]);
  });

  it('computes nothing again with --same-weights, also after an idle stop', async () => {
    const { grid, stored } = await afterRun();
    grid.served.registrations = [];
    expect((await grid.run(FILES, { sameWeights: true }, 'csv', stored)).text).toBe(tableOf('old'));
    expect(grid.batches).toHaveLength(1);
  });

  it('brings back no answer from before --ask-again, also for a row that has failed or was beyond the limit', async () => {
    const { grid, stored } = await afterRun();
    grid.reply = () => ({ error: { message: 'busy' } });
    expect((await grid.run(FILES, { askAgain: true, limit: 1 }, 'csv', stored)).failures).toHaveLength(1);
    grid.reply = () => said('new');
    expect((await grid.run(FILES, { sameWeights: true }, 'csv', stored)).text).toBe(tableOf('new'));
  });
});

it('keeps the answers of --ask-again when the grid no longer lists their batch', async () => {
  const grid = unidentifiedGrid();
  const { stored } = await grid.run(FILES, { askAgain: true });
  grid.batches.length = 0;
  expect((await grid.run(FILES, { sameWeights: true }, 'csv', stored)).text).toBe(tableOf('old'));
  expect(grid.batches).toEqual([]);
});

it('refuses both options together', async () => {
  await expect(unidentifiedGrid().run(FILES, { sameWeights: true, askAgain: true })).rejects.toThrow('discards the answers');
});

describe('a run whose client has left', () => {
  async function leftRun(hasEnded: boolean) {
    const grid = unidentifiedGrid();
    await (await grid.plan(FILES, {})).start();
    if (hasEnded) await grid.api.batch('0');
    return grid;
  }

  it.each([
    ['still runs', false, ['a']],
    ['has ended', true, ['a']],
    ['has ended, and its server has stopped', true, []],
  ])('continues once without a question if its batch %s', async (_what, hasEnded, registrations) => {
    const grid = await leftRun(hasEnded);
    grid.served.registrations = registrations;
    expect((await grid.run(FILES)).text).toBe(tableOf('old'));
    expect(grid.batches).toHaveLength(1);
    await expect(grid.run(FILES)).rejects.toThrow('an earlier run');
  });

  it('asks if its server was replaced since', async () => {
    const grid = await leftRun(true);
    grid.served.registrations = ['b'];
    await expect(grid.run(FILES)).rejects.toThrow('was restarted');
  });

  it('asks if its batch was cancelled', async () => {
    const grid = await leftRun(true);
    grid.batches[0] = { ...grid.batches[0], status: 'cancelled' };
    await expect(grid.run(FILES)).rejects.toThrow('an earlier run');
  });

  it('is not ended by a run with another question', async () => {
    const grid = await leftRun(true);
    await grid.run(FILES, { ask: ['team=Which team?'] });
    expect((await grid.run(FILES)).text).toBe(tableOf('old'));
  });
});

describe('during a run', () => {
  function changingGrid(later: string[]) {
    const grid = unidentifiedGrid();
    grid.served.registrations = ['a', 'b'];
    let weights = 'old';
    grid.reply = (body) => {
      if (promptOf(body) === 'y') {
        grid.served.registrations = later;
        weights = 'new';
      }
      return said(weights);
    };
    return grid;
  }

  it.for([['a'], ['a', 'b', 'c'], []])('servers may leave or join: %j', async (later) => {
    expect((await changingGrid(later).run(FILES)).failures).toEqual([]);
  });

  it.for([['c'], ['a', 'c']])('a replaced server gives no mixed table, and costs no answer: %j', async (later) => {
    const grid = changingGrid(later);
    for (const _ of [1, 2]) await expect(grid.run(FILES)).rejects.toThrow('was restarted');
    expect((await grid.run(FILES, { sameWeights: true })).text).toBe(tableOf('old', 'new'));
    expect(grid.sent).toHaveLength(2);
  });

  it('the user may have all rows asked again', async () => {
    const grid = changingGrid(['c']);
    grid.user.keeps = false;
    expect((await grid.run(FILES)).text).toBe(tableOf('new'));
    expect(grid.user.questions).toHaveLength(1);
  });
});
