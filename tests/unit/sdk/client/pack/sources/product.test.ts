import { describe, expect, it } from 'vitest';

import { inputLabel } from '#contract/api/shard-reports.ts';
import { shardCommandOf, shardInputOf } from '#contract/jobs/shard-command.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { type Files, folderWith, packIn, refusalOf, rowsOf, tableOf } from '#tests/support/packed-jobs.ts';

const LONG = JSON.stringify('x'.repeat(5000));
const FILES = { 'a.txt': 'A', 'in/b.txt': 'BB', 'rows.csv': 'city,name\nOslo,o\nRome,r\n', 'rows.jsonl': `1\n${LONG}\n`, ids: 'x\ny\n' };

async function pack(run: string[], shards: object, files: Files = {}): Promise<PackedJob> {
  return packIn(await folderWith({ ...FILES, ...files }), { run, shards });
}

async function commandsOf(job: PackedJob): Promise<string[]> {
  return (await rowsOf(job)).map((row, n) => shardCommandOf(job.spec, n, row).argv.slice(1).join(' '));
}

describe('a product of sources', () => {
  it('has the order of nested loops, and each file once', async () => {
    const job = await pack(['echo', '{dir}', '{name}', '{rate}', '{index}'], { array: '08-09', grid: { rate: [1, 2] }, each: '**/*.txt' });
    const inner = ['1 08', '1 09', '2 08', '2 09'];
    expect(await commandsOf(job)).toEqual(['. a.txt', 'in b.txt'].flatMap((file) => inner.map((values) => `${file} ${values}`)));
    const rows = await rowsOf(job);
    expect(rows.map(({ input }) => input).join(' ')).toBe('A A A A BB BB BB BB');
    expect(tableOf(job).packs.reduce((sum, { size }) => sum + size, 0)).toBe(3);
    expect(job.origin?.shardFiles).toEqual(rows.map(({ path }) => path));
    expect(shardCommandOf(job.spec, 5, rows[5] ?? null).env).toMatchObject({ CORPGRID_INDEX: '09', CORPGRID_PARAM_RATE: '1' });
    expect(inputLabel(shardInputOf(job.spec, 5, rows[5] ?? null))).toBe('in/b.txt: rate=1 index=09');
  });

  it('combines files of rows', async () => {
    const job = await pack(['echo', '{city}', '{line}'], { lines: 'ids', csv: 'rows.csv' });
    expect(await commandsOf(job)).toEqual(['Oslo x', 'Oslo y', 'Rome x', 'Rome y']);
  });

  it.each([{ each: '**/*.txt' }, { csv: 'rows.csv' }])('gives each shard its JSONL line beside %j', async (outer) => {
    const job = await pack(['cat'], { ...outer, jsonl: 'rows.jsonl' });
    const rows = await rowsOf(job);
    expect(rows.map(({ input }) => input)).toEqual(['1\n', `${LONG}\n`, '1\n', `${LONG}\n`]);
    expect(shardInputOf(job.spec, 3, rows[3] ?? null).values).toMatchObject({ line: '2' });
  });

  it.each<[object, string]>([
    [{ each: '*.txt', csv: 'rows.csv' }, '{name} is defined by two sources: each and csv'],
    [{ grid: { Index: [1] }, array: '1-2' }, '{index} is defined by two sources: grid and array'],
    [{ each: '**/*.txt', csv: 'missing.csv', array: '1-600000' }, 'the sources make 2 (each) × 600000 (array) shards'],
    [{ lines: 'ids', array: '1-600000' }, 'the sources make 2 (lines) × 600000 (array) shards'],
    [{ count: 2, array: '1-2' }, 'expected any of'],
  ])('is refused for %j', async (shards, message) => {
    expect((await refusalOf(pack(['true'], shards))).message).toContain(message);
  });
});

describe('a list of lines', () => {
  const TEXT = 'Zürich\r\n\r\n  \r\n$(id) "a", b \r\n007';

  it.each([Buffer.from(TEXT), Buffer.from(`\ufeff${TEXT}\r\n`), Buffer.from(`\ufeff${TEXT}`, 'utf16le')])(
    'has a shard for each line that is not blank, as it was typed (%#)',
    async (ids) => {
      const job = await pack(['echo', '{line}'], { lines: 'ids' }, { ids });
      expect([await commandsOf(job), job.warnings]).toEqual([['Zürich', '$(id) "a", b ', '007'], []]);
    },
  );

  it('stays text in a shell', async () => {
    const job = await pack(['sh', '-c', 'echo {line}'], { lines: 'ids' }, { ids: '$(id)' });
    const { argv, env } = shardCommandOf(job.spec, 0, (await rowsOf(job))[0] ?? null);
    expect([argv[2], env['CORPGRID_LINE']]).toEqual([expect.stringContaining('CORPGRID_LINE'), '$(id)']);
  });

  it('must not be empty', async () => {
    expect(await refusalOf(pack(['true'], { lines: 'ids' }, { ids: '\n' }))).toMatchObject({
      path: 'shards.lines',
      message: 'ids is empty',
    });
  });
});
