import { describe, expect, it } from 'vitest';

import { GridError } from '#runtime/errors.ts';
import type { Batch } from '#sdk/client/api/models.ts';
import { fakeGrid, promptOf, said } from '#tests/support/fake-batch-grid.ts';

/** Tables on a model whose weights the grid cannot identify. */

const FILES = { 't.csv': 'text\nx\ny\n' };
const SAME = { sameWeights: true };
const AGAIN = { askAgain: true };
const tableOf = (x: string, y = x): string => `text,answer,error\nx,${x},\ny,${y},\n`;
const unidentifiedGrid = () =>
  Object.assign(
    fakeGrid(() => said('old')),
    { isIdentified: false },
  );
const busy = (): object => ({ error: { message: 'busy' } });

describe.each(['stored answers', 'the grid’s batches', 'both'])('after a finished run, with %s', (source) => {
  async function afterRun() {
    const grid = unidentifiedGrid();
    const first = await grid.run(FILES);
    expect(grid.user.questions).toEqual([]);
    if (source === 'stored answers') grid.files.fill('');
    grid.reply = () => said('new');
    const stored = source === 'the grid’s batches' ? undefined : first.stored;
    const sameWeights = async (kept = stored): Promise<string> => (await grid.run(FILES, SAME, 'csv', kept)).text;
    return { grid, stored, sameWeights };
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
  ])('asks once, and follows the reply %s, also in later runs', async (keeps, answer) => {
    const { grid, stored, sameWeights } = await afterRun();
    grid.user.keeps = keeps;
    const { text } = await grid.run({ 't.csv': 'text\nx\ny\nz\n' }, {}, 'csv', stored);
    expect(text).toBe(`${tableOf(answer)}z,new,\n`);
    expect(await sameWeights()).toBe(tableOf(answer));
    expect(grid.user.questions).toEqual([expect.stringMatching(/: 2 answers$/)]);
    expect(grid.batches).toHaveLength(2);
  });

  it('gives the table while no machine offers the model, and says what other rows need', async () => {
    const { grid, stored, sameWeights } = await afterRun();
    grid.server.isOffline = true;
    if (source === 'stored answers') grid.batches.length = 0;
    const files = grid.files.length;
    expect(await sameWeights()).toBe(tableOf('old'));
    const offline = 'No machine offers the model m now, and the table needs';
    const { failures, text } = await grid.run({ 't.csv': 'text\nx\nz\n' }, SAME, 'csv', stored);
    expect([failures, text]).toEqual([[{ where: 'line 3', reason: 'no machine offers the model now' }], expect.stringContaining('x,old')]);
    await expect(grid.run({ 't.csv': 'text\nz\n' }, {}, 'csv', stored)).rejects.toThrow(`${offline} 1 answer`);
    await expect(grid.run(FILES, AGAIN, 'csv', stored)).rejects.toThrow(`${offline} 2 answers`);
    await expect(grid.run(FILES, { model: 'other' }, 'csv', stored)).rejects.toThrow('does not exist');
    expect(grid.files).toHaveLength(files);
  });

  it('does not ask about other rows', async () => {
    const { grid, stored } = await afterRun();
    expect((await grid.run({ 't.csv': 'text\nz\n' }, {}, 'csv', stored)).failures).toEqual([]);
  });

  it('--ask-again discards no answer of other rows or questions', async () => {
    const { grid, sameWeights } = await afterRun();
    await grid.run({ 't.csv': 'text\nz\n' }, AGAIN);
    await grid.run(FILES, { ...AGAIN, ask: ['team=Which team?'] });
    await grid.run(FILES, { ...AGAIN, limit: 1 });
    expect(await sameWeights()).toBe(tableOf('new', 'old'));
    expect(grid.batches).toHaveLength(4);
  });

  it.each([
    ['has failed', busy],
    ['was cut', () => said('half', 'length')],
  ])('brings back no old answer of a row that %s when it was asked again', async (_what, reply) => {
    const { grid, stored, sameWeights } = await afterRun();
    grid.reply = reply;
    const again = await grid.run(FILES, AGAIN, 'csv', stored);
    expect((await grid.run(FILES, SAME, 'csv', stored)).failures).toHaveLength(2);
    grid.reply = () => said('new');
    expect(await sameWeights(again.stored)).toBe(tableOf('new'));
  });

  it.each([
    ['has lost its output', (batch: Batch) => ({ ...batch, output_file_id: 'deleted' })],
    ['has lost its input', (batch: Batch) => ({ ...batch, status: 'in_progress', input_file_id: 'deleted', output_file_id: null })],
    ['has failed', (batch: Batch) => ({ ...batch, status: 'failed', output_file_id: null })],
  ])('brings back no discarded answer if the batch of --ask-again %s', async (_what, change) => {
    const { grid, sameWeights } = await afterRun();
    await grid.run(FILES, AGAIN);
    grid.batches[1] = change(grid.batches[1]);
    const { batch } = grid.api;
    grid.api.batch = async (id) => (id === '1' ? grid.batches[1] : batch(id));
    expect(await sameWeights()).toBe(tableOf('new'));
  });

  it.each([{ csv: './t.csv' }, { model: 'alias' }])('brings back no answer that was discarded under the name %j', async (name) => {
    const { grid, sameWeights } = await afterRun();
    await grid.run(FILES, { ...AGAIN, csv: './t.csv', ...name });
    expect(await sameWeights()).toBe(tableOf('new'));
  });

  it('joins a running batch of --ask-again', async () => {
    const { grid, sameWeights } = await afterRun();
    await (await grid.plan(FILES, AGAIN)).start();
    expect(await sameWeights()).toBe(tableOf('new'));
    expect(grid.batches).toHaveLength(2);
  });

  it.each(['cancelled', 'cancelling'] as const)('brings back no discarded answer if that batch is %s', async (status) => {
    const { grid, sameWeights } = await afterRun();
    grid.reply = busy;
    await grid.run(FILES, AGAIN);
    grid.batches[1] = { ...grid.batches[1], status };
    const { batch } = grid.api;
    grid.api.batch = async (id) => (id === '1' ? { ...grid.batches[1], status: 'cancelled' } : batch(id));
    grid.reply = () => said('new');
    expect(await sameWeights()).toBe(tableOf('new'));
  });

  it('brings back no answer that a colleague has discarded for another destination', async () => {
    const { grid, sameWeights } = await afterRun();
    await grid.run(FILES, { ...AGAIN, limit: 1 });
    grid.api.batches = async () => ({ data: grid.batches.filter(({ id }) => id !== '1').toReversed() });
    expect(await sameWeights()).toBe(tableOf('new', 'old'));
  });

  it('keeps the old answers if the lost batch had another prompt', async () => {
    const { grid, sameWeights } = await afterRun();
    await grid.run(FILES, { ...AGAIN, prompt: 'Translate {text}' });
    grid.batches[1] = { ...grid.batches[1], output_file_id: 'deleted' };
    expect(await sameWeights()).toBe(tableOf('old'));
  });

  it('a trial on the first row does not protect the old answers of the others', async () => {
    const { grid, stored, sameWeights } = await afterRun();
    await grid.run(FILES, AGAIN);
    const trial = await grid.plan(FILES, { ...SAME, limit: 1 }, undefined, stored);
    await trial.start();
    await trial.finish();
    expect(await sameWeights(trial.storedWithOthers)).toBe(tableOf('new'));
  });
});

it('prefers stored answers to older batches, also if the input had another name', async () => {
  const grid = unidentifiedGrid();
  await grid.run(FILES);
  grid.reply = () => said('new');
  const { stored } = await grid.run(FILES, { ...AGAIN, csv: './t.csv' });
  expect((await grid.run(FILES, SAME, 'csv', stored)).text).toBe(tableOf('new'));
});

it('keeps the answers of --ask-again when the grid no longer lists their batch', async () => {
  const grid = unidentifiedGrid();
  const { stored } = await grid.run(FILES, AGAIN);
  grid.batches.length = 0;
  expect((await grid.run(FILES, SAME, 'csv', stored)).text).toBe(tableOf('old'));
  expect(grid.batches).toEqual([]);
});

it('a trial with other weights brings back no answer that it has discarded', async () => {
  const grid = changingGrid({ model_weights: 'one' }, { model_weights: 'two' });
  const { stored } = await grid.run(FILES, { limit: 1 });
  const trial = await grid.plan(FILES, { ...AGAIN, limit: 1 }, undefined, stored);
  await trial.start();
  await trial.finish();
  grid.batches.length = 0;
  expect((await grid.run(FILES, SAME, 'csv', trial.storedWithOthers)).text).toBe(tableOf('new'));
});

it('asks before it joins a running batch', async () => {
  const grid = unidentifiedGrid();
  await (await grid.plan(FILES, {})).start();
  await expect(grid.run(FILES)).rejects.toThrow('an earlier run');
  expect((await grid.run(FILES, SAME)).text).toBe(tableOf('old'));
  expect(grid.batches).toHaveLength(1);
});

it('takes no superseded answer from a batch that it joins', async () => {
  const grid = unidentifiedGrid();
  await (await grid.plan(FILES, {})).start();
  grid.reply = busy;
  await grid.run(FILES, { ...AGAIN, limit: 1 });
  grid.sent.length = 0;
  grid.reply = () => said(grid.sent.length > 2 ? 'new' : 'old');
  expect((await grid.run(FILES, SAME)).text).toBe(tableOf('new', 'old'));
  expect(grid.sent.map(promptOf)).toEqual(['x', 'y', 'x']);
});

it('continues with --same-weights, and without the discarded answers, if the rows could not be sent again', async () => {
  const grid = unidentifiedGrid();
  const { stored } = await grid.run(FILES);
  const { addFile } = grid.api;
  grid.api.addFile = () => Promise.reject(new GridError('CONFLICT', 'the store is full'));
  const unsent = await grid.plan(FILES, AGAIN);
  await expect(unsent.start()).rejects.toThrow('full');
  expect(unsent.optionToContinue).toBe('--same-weights');
  grid.api.addFile = addFile;
  grid.reply = () => said('new');
  expect((await grid.run(FILES, SAME, 'csv', stored)).text).toBe(tableOf('new'));
});

it('refuses both options together', async () => {
  await expect(unidentifiedGrid().run(FILES, { ...SAME, ...AGAIN })).rejects.toThrow('discards the answers');
});

describe('answers that were asked again stay the newest', () => {
  async function askedAgain(flags = {}) {
    const grid = unidentifiedGrid();
    const { stored: old } = await grid.run(FILES);
    grid.reply = () => said('new');
    return { grid, old, ...(await grid.run(FILES, { ...AGAIN, ...flags }, 'csv', old)) };
  }

  it('for a colleague who cannot list that batch', async () => {
    const { grid, stored } = await askedAgain();
    grid.api.batches = async () => ({ data: grid.batches.slice(0, 1) });
    expect((await grid.run(FILES, SAME, 'csv', stored)).text).toBe(tableOf('new'));
  });

  it('under another name of the input', async () => {
    const { grid, old } = await askedAgain({ csv: './t.csv' });
    expect((await grid.run(FILES, SAME, 'csv', old)).text).toBe(tableOf('new'));
  });

  it('if they cannot be downloaded now', async () => {
    const { grid, old } = await askedAgain();
    grid.api.openFile = () => Promise.reject(new GridError('UNREACHABLE', 'the grid does not answer'));
    await expect(grid.run(FILES, SAME, 'csv', old)).rejects.toThrow('does not answer');
  });
});

it.each([
  [['one', 'two'], 1],
  [[undefined, 'two'], 0],
])('a run during which the server reports the weights %j has %d failed rows', async (reported, failed) => {
  const grid = unidentifiedGrid();
  grid.reply = (body) => {
    grid.server.signs = { model_weights: reported[promptOf(body) === 'x' ? 0 : 1] };
    return said('text');
  };
  const run = await grid.plan(FILES, {});
  await run.start();
  await run.finish();
  expect([run.failures().length, run.optionToContinue]).toEqual([failed, '--same-weights']);
});

/** Its server answers `x` with "old" and the first signs, and from then on with "new" and the second. */
function changingGrid(before: object, after: object) {
  const grid = unidentifiedGrid();
  grid.reply = () => {
    grid.server.signs = grid.sent.length === 1 ? before : after;
    return said(grid.sent.length === 1 ? 'old' : 'new');
  };
  return grid;
}

describe('a table does not mix the answers of two listed digests', () => {
  const replaced = () => changingGrid({ model_weights: 'one' }, { model_weights: 'two' });

  it('during a run, and the next run sends only the older rows', async () => {
    const grid = replaced();
    const { stored, failures } = await grid.run(FILES, SAME);
    expect(failures).toMatchObject([{ where: 'line 2', reason: expect.stringContaining('changed during the run') }]);
    expect((await grid.run(FILES, SAME, 'csv', stored)).text).toBe(tableOf('new'));
    expect(grid.sent.map(promptOf)).toEqual(['x', 'y', 'x']);
  });

  it('but asks again if the server lists another one now', async () => {
    const grid = replaced();
    const { stored } = await grid.run({ 't.csv': 'text\nx\n' });
    grid.server.listed = 'two';
    expect((await grid.run({ 't.csv': 'text\nx\n' }, SAME, 'csv', stored)).text).toContain('x,new');
  });

  it('and brings back no discarded answer when the server returns to its weights', async () => {
    const grid = replaced();
    const one = { 't.csv': 'text\nx\n' };
    const { stored } = await grid.run(one);
    await grid.run(one, AGAIN);
    grid.server.listed = 'one';
    expect([(await grid.run(one, SAME, 'csv', stored)).text, grid.sent.length]).toEqual([expect.not.stringContaining('x,old'), 3]);
  });

  it('in a batch that has ended without a client', async () => {
    const grid = replaced();
    await (await grid.plan(FILES, {})).start();
    await grid.api.batch('0');
    expect((await grid.run(FILES, SAME)).text).toBe(tableOf('new'));
  });

  it('between stored answers and new rows, also after a trial', async () => {
    const grid = replaced();
    const { stored } = await grid.run(FILES, { limit: 1 });
    grid.files.fill('');
    const trial = await grid.plan({ 't.csv': 'text\ny\nx\n' }, { ...SAME, limit: 1 }, undefined, stored);
    await trial.start();
    await trial.finish();
    expect((await grid.run(FILES, SAME, 'csv', trial.storedWithOthers)).text).toBe(tableOf('new'));
    grid.files.fill('');
    expect((await grid.run(FILES, SAME, 'csv', stored)).failures).toMatchObject([{ where: 'line 2' }]);
  });

  it('but ignores them if the grid provides the weights', async () => {
    expect((await Object.assign(replaced(), { isIdentified: true }).run(FILES)).failures).toEqual([]);
  });
});

describe('a server that restarts during a run', () => {
  const instance = (local: string, device = 'a', more = {}) => ({ model_server: { device, local, ...more, seen_at: 1, stopped_at: 0 } });
  const seen = (at: number, stopped: number) => ({ model_server: { device: 'a', local: '', seen_at: at, stopped_at: stopped } });

  it('is reported also for a batch that has ended without a client', async () => {
    const grid = changingGrid(seen(10, 0), seen(30, 20));
    await (await grid.plan(FILES, {})).start();
    await grid.api.batch('0');
    await expect(grid.run(FILES, SAME)).rejects.toThrow('may have other weights');
  });

  it('is not confused with an agent that has restarted, and forgotten an earlier stop', async () => {
    expect((await changingGrid(seen(10, 5), seen(30, 0)).run(FILES)).failures).toEqual([]);
  });

  it('gives no table if nobody can be asked, and loses no answer', async () => {
    const grid = changingGrid(instance('0'), instance('1'));
    await expect(grid.run(FILES)).rejects.toThrow('may have other weights');
    expect((await grid.run(FILES, { mixedWeights: true })).text).toBe(tableOf('old', 'new'));
    expect(grid.batches).toHaveLength(1);
  });

  it.each([
    [true, 'old'],
    [false, 'new'],
  ])('asks once, and follows the reply %s', async (keeps, first) => {
    const grid = changingGrid(instance('0'), instance('1'));
    grid.user.keeps = keeps;
    expect((await grid.run(FILES)).text).toBe(tableOf(first, 'new'));
    expect(grid.user.questions).toHaveLength(1);
  });

  it('is not confused with a second machine', async () => {
    expect((await changingGrid(instance('0'), instance('1', 'b')).run(FILES)).failures).toEqual([]);
  });

  it.each(['file', 'model', 'fingerprint'])('is no different from two machines that disagree about the %s', async (field) => {
    const [one, two] = [instance('', 'a', { [field]: 'one' }), instance('', 'b', { [field]: 'two' })];
    const grid = changingGrid(one, two);
    await expect(grid.run(FILES)).rejects.toThrow(
      new RegExp(`gpu-b has the \\w*${field} "two", and gpu-a has the \\w*${field} "one".*stop one`),
    );
    expect((await grid.run(FILES, { mixedWeights: true })).text).toBe(tableOf('old', 'new'));
    for (const equal of [instance('', 'b'), instance('', 'b', { [field]: 'one' })])
      expect((await changingGrid(one, equal).run(FILES)).failures).toEqual([]);
  });

  it('is not hidden by an earlier change of the listed weights', async () => {
    const grid = unidentifiedGrid();
    grid.reply = () => {
      grid.server.signs = { model_weights: grid.sent.length === 1 ? 'one' : 'two', ...instance(String(grid.sent.length)) };
      return said('text');
    };
    await expect(grid.run({ 't.csv': 'text\nx\ny\nz\n' })).rejects.toThrow('may have other weights');
  });

  it('is reported between an ended and a running batch of one run', async () => {
    const grid = changingGrid(instance('0'), instance('1'));
    await grid.run(FILES, { limit: 1 });
    await (await grid.plan(FILES, SAME)).start();
    grid.batches[1] = { ...grid.batches[1], metadata: grid.batches[0].metadata };
    await expect(grid.run(FILES, SAME)).rejects.toThrow('may have other weights');
  });
});

describe.each(['stored answers', 'the grid’s batches'])('a server that changes between two runs, with %s', (place) => {
  const signs = (more: object) => ({ model_server: { device: 'a', local: '', seen_at: 1, stopped_at: 0, ...more } });
  async function afterFirstRow(before: object, after: object) {
    const grid = changingGrid(signs(before), signs(after));
    const first = await grid.run({ 't.csv': 'text\nx\n' });
    if (place === 'stored answers') grid.files.fill('');
    return { grid, stored: place === 'stored answers' ? first.stored : undefined };
  }

  it.each([
    [{ source: '1' }, { source: '2' }, 'gpu-a has loaded other files'],
    [{ contents: '1' }, { contents: '2', device: 'b' }, 'servers on gpu-a and gpu-b differ in the contents'],
    [{ template: '1' }, { template: '2' }, 'gpu-a has changed its chat template'],
    [{ prompt: '1' }, { prompt: '2', device: 'b' }, 'differ in the chat template or its variables'],
    [{ sampling: '' }, { sampling: 'typical_p=0.5', device: 'b' }, 'gpu-b has the default sampling "typical_p=0.5"'],
    [{ kind: 'ollama' }, { kind: 'other', device: 'b' }, 'gpu-a has the kind of server "ollama"'],
    [{ model: '1' }, { model: '2' }, 'gpu-a has changed its model'],
    [{ fingerprint: '1' }, { fingerprint: '2' }, 'its system_fingerprint; this does not happen within each run'],
    [{ file: '1' }, { file: '2', device: 'b' }, 'gpu-a has the file "1", and gpu-b has the file "2"'],
  ])('from %j to %j gives no mixed table with --same-weights', async (before, after, cause) => {
    const { grid, stored } = await afterFirstRow(before, after);
    await expect(grid.run(FILES, SAME, 'csv', stored)).rejects.toThrow(cause);
    await expect(grid.run(FILES, SAME, 'csv', stored)).rejects.toThrow('may have other weights');
    const mixed = await grid.plan(FILES, { mixedWeights: true }, undefined, stored);
    await mixed.start();
    expect([mixed.counts.reused, mixed.optionToContinue]).toEqual([2, '--mixed-weights']);
    const again = await grid.run(FILES, AGAIN, 'csv', stored);
    expect((await grid.run(FILES, SAME, 'csv', again.stored)).text).toBe(tableOf('new'));
  });

  it.each([{ local: 'another build', seen_at: 3, stopped_at: 2 }, { source: undefined }, { device: 'b', source: '2', contents: '1' }])(
    'only by %j keeps its answers',
    async (change) => {
      const { grid, stored } = await afterFirstRow({ source: '1', contents: '1' }, { source: '1', ...change });
      expect((await grid.run(FILES, SAME, 'csv', stored)).text).toBe(tableOf('old', 'new'));
    },
  );

  it('casts no doubt once the rows of its earlier files have left the table', async () => {
    const { grid, stored: first } = await afterFirstRow({ source: '1' }, { source: '2' });
    const { stored } = await grid.run(FILES, { mixedWeights: true }, 'csv', first);
    expect((await grid.run({ 't.csv': 'text\ny\nz\n' }, SAME, 'csv', stored)).failures).toEqual([]);
  });

  it('is not hidden by a run on the first rows', async () => {
    const { grid, stored } = await afterFirstRow({ source: '1' }, { source: '2' });
    const limited = await grid.plan({ 't.csv': 'text\ny\nx\n' }, { ...SAME, limit: 1 }, undefined, stored);
    await limited.start();
    await limited.finish();
    await expect(grid.run(FILES, SAME, 'csv', limited.storedWithOthers)).rejects.toThrow('other files');
  });
});

describe('a discarded answer does not return', () => {
  it.each([{}, { limit: 2 }])('from the batch of a colleague, after a failure with %j', async (flags) => {
    const grid = unidentifiedGrid();
    const { stored: old } = await grid.run(FILES);
    grid.reply = (body) => (promptOf(body) === 'x' ? said('new') : busy());
    const again = await grid.plan(FILES, { ...AGAIN, ...flags }, undefined, old);
    await again.start();
    await again.finish();
    grid.api.batches = async () => ({ data: grid.batches.filter(({ id }) => id !== '1').toReversed() });
    const { stored, failures } = await grid.run(FILES, SAME, 'csv', 'limit' in flags ? again.storedWithOthers : again.stored);
    expect(failures).toMatchObject([{ reason: 'busy' }]);
    grid.reply = () => said('new');
    expect((await grid.run(FILES, SAME, 'csv', stored)).text).toBe(tableOf('new'));
  });

  it('from the batch of a colleague, after a run without its row', async () => {
    const grid = unidentifiedGrid();
    const { stored: old } = await grid.run(FILES);
    grid.reply = () => said('new');
    const again = await grid.run(FILES, AGAIN, 'csv', old);
    const { stored } = await grid.run({ 't.csv': 'text\nx\n' }, SAME, 'csv', again.stored);
    grid.api.batches = async () => ({ data: grid.batches.slice(0, 1) });
    expect((await grid.run(FILES, SAME, 'csv', stored)).text).toBe(tableOf('new'));
  });

  it.each(['{{text}}', '{{ Text }}'])('if the prompt was spelled %s, and the new answers are deleted', async (prompt) => {
    const grid = unidentifiedGrid();
    await grid.run(FILES);
    grid.reply = () => said('new');
    await grid.run(FILES, { ...AGAIN, prompt });
    grid.batches[1] = { ...grid.batches[1], output_file_id: 'deleted' };
    expect((await grid.run(FILES, SAME)).text).toBe(tableOf('new'));
  });
});

it('asking the first row again keeps the answers of a batch that has asked all rows again', async () => {
  const grid = unidentifiedGrid();
  const all = await grid.plan(FILES, AGAIN);
  await all.start();
  const first = await grid.plan(FILES, { ...AGAIN, limit: 1 }, undefined, all.storedWithOthers);
  await first.start();
  await first.finish();
  expect((await grid.run(FILES, SAME, 'csv', first.storedWithOthers)).failures).toEqual([]);
  expect(grid.batches).toHaveLength(2);
});

it('a lost batch about one column discards no answer about another', async () => {
  const grid = unidentifiedGrid();
  const files = { 't.csv': 'Title,Body\nx,y\n' };
  await grid.run(files, { prompt: '{Title}' });
  await grid.run(files, { ...AGAIN, prompt: '{Body}' });
  grid.batches[1] = { ...grid.batches[1], output_file_id: 'deleted' };
  await grid.run(files, { ...SAME, prompt: '{Title}' });
  expect(grid.batches).toHaveLength(2);
});
