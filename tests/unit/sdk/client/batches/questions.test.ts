import { describe, expect, it } from 'vitest';

import { fakeGrid, promptOf } from '#tests/support/fake-batch-grid.ts';

describe('a brace in a prompt', () => {
  const LONG = 'How did you like it? '.repeat(9).trim();

  it.each([
    ['Q2: Any other comments', '{Q2: Comments}'],
    ['"Last, first"', '{Name, first}'],
    ['# of seats', '{# seats sold}'],
    ['% done', '{% complete}'],
    ['Comment', '{"Comment"}'],
    ['Comment', '{Comment'],
    ['Comment', '{Comment) and {n}'],
    ['Comment', '{Com\nment}'],
    [LONG, `{${LONG} Tell us why, please.}`],
    ['"""Best"": why"', '{"Best": reason}'],
  ])('is not sent as text beside the column %s if it is %j', async (column, written) => {
    const grid = fakeGrid();
    await expect(grid.run({ 't.csv': `n,${column}\n1,a\n` }, { prompt: `{n} ${written}` })).rejects.toThrow('is not a placeholder');
    expect(grid.files).toEqual([]);
  });

  it.each(['Q2: Comments', '# of seats', LONG])('is filled for the column %s', async (column) => {
    const grid = fakeGrid();
    await grid.run({ 't.csv': `n,${column}\n1,a\n` }, { prompt: `{n} {${column}}` });
    expect(grid.sent.map(promptOf)).toEqual(['1 a']);
  });

  it.each(['{"label": "x"}', '{\n  "a": [{ "b" : 1 }, {...}],\n  "c": { }\n}', "{'label': 'x'}", '{"a": <1 to 5>, ...}'])(
    'stays in the example %j',
    async (example) => {
      const grid = fakeGrid();
      await grid.run({ 't.csv': 'n,text\n1,a\n' }, { prompt: String.raw`{text} ${example} \{Q2: x} \{a,b\}` });
      expect(grid.sent.map(promptOf)).toEqual([`a ${example} {Q2: x} {a,b}`]);
    },
  );
});

describe.each(['embeddings', 'rerank'] as const)('--truncate with a model for %s', (kind) => {
  const files = { 't.csv': 'n,text\n1,a\n2,long\n' };
  const query = kind === 'rerank' ? 'q' : undefined;
  const answer = kind === 'rerank' ? { results: [{ relevance_score: 1 }] } : { data: [{ embedding: 'AAAAAA==' }] };
  const tooLong = { error: { code: 'context_length_exceeded', message: 'too long' } };
  const gridOf = () => fakeGrid((body) => (JSON.stringify(body).includes('long') && !('truncate' in body) ? tooLong : answer), kind);

  it.each([true, false])('sends only the failed rows, and its answers serve no other run (stored answers: %s)', async (isStored) => {
    const grid = gridOf();
    const runs = [];
    let stored;
    for (const truncate of [false, true, true, false, true]) {
      const run = await grid.run(files, { query, truncate }, 'csv', stored);
      if (isStored) ({ stored } = run);
      runs.push(`${grid.sent.splice(0).length} sent, ${run.failures.length} failed`);
    }
    expect(runs).toEqual(['2 sent, 1 failed', '1 sent, 0 failed', '0 sent, 0 failed', '1 sent, 1 failed', '0 sent, 0 failed']);
  });

  it.each([true, false])('joins no running batch that differs in this option (now: %s)', async (truncate) => {
    const grid = gridOf();
    await (await grid.plan(files, { query, truncate: !truncate })).start();
    expect((await grid.run(files, { query, truncate })).failures).toHaveLength(truncate ? 0 : 1);
  });
});

it.for([
  ['embeddings', true],
  ['chat', false],
  [undefined, false],
] as const)('a run knows whether a server that starts as %s needs another plan', async ([kind, expected]) => {
  const grid = fakeGrid(undefined, null);
  grid.server.kindAfterStart = kind;
  const run = await grid.plan({ 't.csv': 'n,text\n1,a\n' }, {});
  await run.start();
  await run.finish();
  expect(await run.hasMistakenKind()).toBe(expected);
});

it('blames the limit of tokens for an answer that hidden reasoning has used up', async () => {
  const grid = fakeGrid(() => ({ choices: [{ finish_reason: 'length', message: { content: '' } }], usage: { completion_tokens: 4 } }));
  expect((await grid.run({ 't.csv': 'n,text\n1,a\n' }, {})).failures).toMatchObject([{ code: 'cut' }]);
});
