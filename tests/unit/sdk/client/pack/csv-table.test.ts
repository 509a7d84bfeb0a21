import { describe, expect, it } from 'vitest';

import { shardCommandOf } from '#contract/jobs/shard-command.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { buildModule } from '#tests/support/module-builder.ts';
import { folderWith, packIn, refusalOf, rowsOf, tableOf } from '#tests/support/packed-jobs.ts';

async function pack(csv: string | Uint8Array, words = ['{rate}', '{mode}']): Promise<PackedJob> {
  return packIn(await folderWith({ 'a.csv': csv }), { run: ['echo', ...words], workdir: false, shards: { csv: 'a.csv' } });
}

async function valuesOf(job: PackedJob): Promise<string[][]> {
  return [tableOf(job).columns, ...(await rowsOf(job)).map(({ values = [] }) => values)];
}

const CLEAN = [
  ['rate', 'mode'],
  ['0.10', 'fast'],
  ['007', 'slow'],
];

describe.each([
  ['that the job names', ['{rate}', '{mode}']],
  ['that the job reads from variables', []],
])('CSV columns %s', (_title, words) => {
  it.each<[string, string | Uint8Array]>([
    ['commas', 'rate,mode\n0.10,fast\n007,slow\n'],
    ['semicolons and CRLF', 'rate;mode\r\n0.10;fast\r\n007;slow'],
    ['tabs in UTF-16', Buffer.from('\ufeffrate\tmode\r\n0.10\tfast\r\n007\tslow\r\n', 'utf16le')],
    ['bars and CR', 'rate|mode\r0.10|fast\r007|slow\r'],
    ['a sep line', '\ufeffsep=:\nrate:mode\n0.10:fast\n007:slow\n'],
    ['quotes everywhere', '"rate";"mode"\n"0.10";"fast"\n"007";"slow"\n'],
    ['a title', 'The 5" runs\nrate,mode\n0.10,fast\n007,slow\n'],
    ['a padded title and an empty row', 'Runs, March;\n;\nrate;mode\n0.10;fast\n007;slow\n'],
    ['empty rows', '\n\nrate,mode\n\n0.10,fast\n,\n  \n007,slow\n,\n\n'],
    ['empty columns at the end', 'rate,mode,,\n0.10,fast,,\n007,slow\n'],
    ['spaces after the commas', 'rate, mode\n0.10, "fast"\n007,  slow\n'],
  ])('are read from a file with %s', async (_name, csv) => {
    expect(await valuesOf(await pack(csv, words))).toEqual(CLEAN);
  });

  it('keep quotes that nobody has escaped', async () => {
    const job = await pack('rate\tmode\n5" disk\t"Hi" he said\n1\t"""a"" b"\n', words);
    expect(await rowsOf(job)).toMatchObject([{ values: ['5" disk', '"Hi" he said'] }, { values: ['1', '"a" b'] }]);
  });

  it('keep decimal commas, quoted line breaks and spaces', async () => {
    const job = await pack('rate;mode\r\n0,1;"a;\r\n""b"""\r\n2,5; c \r\n', words);
    expect(await rowsOf(job)).toMatchObject([
      { values: ['0,1', 'a;\n"b"'], line: 2 },
      { values: ['2,5', ' c '], line: 4 },
    ]);
  });
});

describe('a CSV file', () => {
  it('fills placeholders whatever the letter case of its header, also for a module', async () => {
    const folder = await folderWith({ 'a.csv': 'RATE,Learning Mode\n3.10,fast\n', 'a.wasm': buildModule() });
    const job = await packIn(folder, { module: 'a.wasm', args: ['{rate}', '{learning mode}'], shards: { csv: 'a.csv' } });
    const [row = null] = await rowsOf(job);
    expect([shardCommandOf(job.spec, 0, row).argv, job.warnings]).toEqual([['3.10', 'fast'], []]);
  });

  it('keeps an index without a name', async () => {
    const job = await pack(',rate,mode\nid7,1,a\n');
    expect([await valuesOf(job), job.warnings]).toEqual([
      [
        ['column 1', 'rate', 'mode'],
        ['id7', '1', 'a'],
      ],
      [],
    ]);
  });

  it('keeps a column without a name whose first value comes late', async () => {
    const job = await pack(`,rate,mode\n${',1,a\n'.repeat(100_000)}late,1,a\n`, []);
    const values = await valuesOf(job);
    expect([values[0], values[1], values.at(-1), job.warnings]).toEqual([
      ['column 1', 'rate', 'mode'],
      ['', '1', 'a'],
      ['late', '1', 'a'],
      [],
    ]);
  });

  it('keeps an empty column, and one whose usual name is taken', async () => {
    expect(await valuesOf(await pack(',,column 2,rate\n,x,y,1\n', ['{rate}']))).toEqual([
      ['column 1', 'column 2_', 'column 2', 'rate'],
      ['', 'x', 'y', '1'],
    ]);
  });

  it('with one column keeps the delimiters in its values', async () => {
    expect(await valuesOf(await pack('name\nDoe, Jo\nRoe, Al\n', ['{name}']))).toEqual([['name'], ['Doe, Jo'], ['Roe, Al']]);
  });

  it('may have a title that is the name of a column', async () => {
    expect(await valuesOf(await pack('Rate\nrate,mode\n0.10,fast\n007,slow\n', ['{rate}']))).toEqual(CLEAN);
  });

  it('loses no rows above a value that equals an unknown placeholder', async () => {
    const job = await pack('action,file\ncopy,a\nprint,b\nmove,c\n', ['awk', '{print}']);
    expect([tableOf(job).columns, tableOf(job).count]).toEqual([['action', 'file'], 3]);
  });

  it('loses no rows of a single column above such a value', async () => {
    expect(tableOf(await pack('action\ncopy\nprint\nmove\n', ['awk', '{print}'])).count).toBe(3);
  });

  it('is parsed across chunks', async () => {
    const rows = Array.from({ length: 3000 }, (_, n) => [`${n}`, `line\n${'é'.repeat(n % 60)}`]);
    const job = await pack(`rate,mode\n${rows.map(([rate, mode]) => `${rate},"${mode}"\n`).join('')}`);
    expect((await valuesOf(job)).slice(1)).toEqual(rows);
    expect((await rowsOf(job)).at(-1)?.line).toBe(6000);
  });

  it('warns of a skipped title', async () => {
    const { warnings } = await pack('Exported,today\n\nrate,mode\n1,a\n');
    expect(warnings).toContain('the header of a.csv is in line 3; the text above it was skipped as a title');
  });

  it('gives a column named shard its variable, and refuses the ambiguous placeholder', async () => {
    const job = await pack('rate,mode,shard\n1,a,x\n');
    const [row = null] = await rowsOf(job);
    expect(shardCommandOf(job.spec, 0, row).env).toMatchObject({ CORPGRID_SHARD: '0', CORPGRID_PARAM_SHARD: 'x' });
    expect(job.warnings).toEqual([]);
    await expect(pack('rate,shard\n1,x\n', ['{shard}'])).rejects.toThrow('has a column "shard", but {shard} is built in');
  });

  it.each([
    ['a.csv is empty', '\n \n'],
    ['a.csv has a header in line 1, but no rows', 'rate,mode\n'],
    ['line 1 of a.csv has two columns named "rate"', 'rate,mode,rate\n1,2,3\n'],
    ['line 1 of a.csv has only numbers, so it is not a header', '1,2\n3,4\n'],
    ['line 4 of a.csv has 3 fields, but the header in line 1 has 2', 'rate,mode\n1,"a\nb"\n2,c,d\n'],
    ['line 2 of a.csv has 3 fields, but the header in line 1 has 2', 'rate,mode\n0,1,a\n0,2,b\n'],
    ['line 3 of a.csv has 1 field, but the header in line 1 has 2', 'rate,mode\n1,a\nTotal\n'],
    ['line 3 of a.csv repeats the header', 'rate,mode\n1,a\nrate,mode\n2,b\n'],
    ['line 3 of a.csv repeats the header', ',rate,mode\n0,1,a\n,rate,mode\n0,2,b\n'],
    ['line 3 of a.csv has a quote that is never closed', 'rate,mode\n1,a\n2,"b\n3,c\n'],
    ['line 2 of a.csv has a stray or unclosed quote', 'rate,mode\n1,"a\n2,"b"\n'],
    ['line 3 of a.csv has a stray or unclosed quote', 'rate,mode\n1,a\n2, "b"\n'],
    ['line 2 of a.csv has a stray or unclosed quote', 'rate\tmode\n1\t"Good" she said\n2\t"cut\n3\tc\n4\t5"\n'],
    ['line 3 of a.csv has a stray or unclosed quote', 'rate\tmode\n1\ta\n2\t"cut\n3\tc\n4\t5"\n'],
    ['line 2 of a.csv has a value longer than 100 KiB', `rate,mode\n1,${'x'.repeat(102_401)}\n`],
    ['line 2 of a.csv is longer than 256 KiB', `rate,mode\n1,${'x'.repeat(300_000)}\n`],
  ])('is refused with: %s', async (message, csv) => {
    expect(await refusalOf(pack(csv))).toMatchObject({ code: 'BAD_SPEC', path: 'shards.csv', message });
  });
});
