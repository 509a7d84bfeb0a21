import { chmodSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { leftOutLines } from '#sdk/client/pack/left-out.ts';
import { type Files, folderWith, packIn, rowsOf } from '#tests/support/packed-jobs.ts';

async function warningsOf(job: object, files: Files = {}): Promise<readonly string[]> {
  const folder = await folderWith({ 'job.sh': '#!/bin/sh\n', ...files });
  chmodSync(path.join(folder, 'job.sh'), 0o755);
  return (await packIn(folder, job)).warnings;
}

describe('a script', () => {
  it.each<[run: string | string[], text: string, warning: string]>([
    [['./job.sh'], '#!/bin/bash\r\necho\r\n', './job.sh has Windows line ends'],
    [['bash', '-e', 'job.sh'], 'echo\r\n', 'job.sh has Windows line ends'],
    [['sh', '-c', 'date && A=1 ./job.sh > log'], '#!/bin/bash\r\n', 'Windows line ends'],
    ['./job.sh', '\ufeff#!/bin/sh\n', 'byte order mark'],
    ['./plain.sh', '#!/bin/sh\n', './plain.sh is not executable'],
  ])('gets a warning for %j with %j', async (run, text, warning) => {
    expect(await warningsOf({ run }, { 'job.sh': text, 'plain.sh': text })).toEqual([expect.stringContaining(warning)]);
  });

  it.each<[object, string]>([
    [{ run: ['python3', 'job.sh'] }, '#!/usr/bin/env python3\r\nprint(1)\r\n'],
    [{ run: 'sh job.sh', limits: { memoryMiB: 100 } }, '#SBATCH --mem=100\nexport SLURM_X=1\necho $SLURM_X'],
    [{ run: 'chmod +x plain.sh; ./plain.sh' }, '#!/bin/sh\n'],
    [{ run: './job.sh', env: { SLURM_ARRAY_TASK_ID: '{shard}' } }, '#!/bin/sh\necho $SLURM_ARRAY_TASK_ID\n'],
    [{ run: './job.sh', shards: { grid: { rate: [1, 2] } } }, '#!/bin/sh\necho $CORPGRID_PARAM_RATE\n'],
  ])('gets none if it works: %j', async (job, text) => {
    expect(await warningsOf(job, { 'job.sh': text, 'plain.sh': text })).toEqual([]);
  });
});

it.each([
  ['npm run b', 'make'],
  ['sh outer.sh', 'make'],
  ['npm run a', undefined],
])('finds the program that reads times in `%s`', async (run, reader) => {
  const files = {
    'package.json': '{"scripts":{"a":"echo ${A}","b":"make -s"}}',
    'outer.sh': 'sh inner.sh',
    'inner.sh': 'make',
    'a.js': '',
  };
  expect((await packIn(await folderWith(files), { run })).timeReader).toBe(reader);
});

it('names hidden settings before the files of tools, and a file that an input replaces', async () => {
  const files = { 'p/.git/': '', 'p/.gitignore': '', 'p/.cache/': '', 'p/.spiceinit': '', 'p/a': '1', a: '2' };
  const { leftOut } = await packIn(path.join(await folderWith(files), 'p'), { run: 'true', inputs: '../a', watch: false });
  expect(leftOutLines(leftOut)).toEqual([
    'left out: .spiceinit, .cache/, .git/, .gitignore (each is hidden)',
    'left out: a is replaced by the input ../a',
  ]);
});

describe('a job for other systems', () => {
  const files = { 'data/a.txt': '', 'go.bat': '' };
  const on = (os: string): object => ({ constraints: { os } });

  it.each<[object, string]>([
    [{ run: ['python3', 'data\\a.txt'] }, 'only Windows takes a backslash'],
    [{ run: ['.\\job.sh'], ...on('any') }, 'only Windows takes a backslash'],
    [{ run: ['tool', '--to=out\\{shard}'], outputs: 'out/*' }, 'only Windows takes a backslash'],
    [{ run: ['tool'], outputs: 'out\\*.txt', ...on('windows') }, 'a backslash escapes the next character'],
    [{ run: ['go.bat'] }, 'Give --os windows'],
    [{ run: ['go.cmd'], ...on('any') }, 'If it is a batch file, give --os windows'],
    [{ run: 'echo a', ...on('any') }, 'no Windows machine gets this job'],
    [{ run: ['sh', '-c', 'true'], ...on('any') }, 'Windows has no sh'],
    [{ run: ['powershell', '-Command', 'echo {shard}'], ...on('windows') }, 'as code'],
  ])('gets a warning for %j', async (job, warning) => {
    expect(await warningsOf(job, files)).toEqual([expect.stringContaining(warning)]);
  });

  it.each([
    { run: ['printf', 'a\\n', '\\d+', '.\\.'] },
    { run: ['cmd', '/c', 'type', 'data\\a.txt', '&&', 'dir'], ...on('windows') },
    { run: ['powershell', '-File', 'a.ps1', '{shard}'], ...on('windows') },
  ])('gets none for %j', async (job) => expect(await warningsOf(job, files)).toEqual([]));
});

it.each([
  [['1-10'], 'a grid has no ranges'],
  [['1..10'], 'a grid has no ranges'],
  [['0.1 0.2'], 'Separate values with commas'],
  [['[1', '2]'], 'Leave out the brackets'],
  [['1', ' 2'], 'starts or ends with a space'],
  [['0', '1', '0', '2'], '"0" twice'],
])('the grid values %j get a warning', async (a, warning) => {
  expect(await warningsOf({ run: 'echo {a}', shards: { grid: { a } } })).toEqual([expect.stringContaining(warning)]);
});

describe('a CSV file', () => {
  const job = { run: 'echo {name} {rate}', shards: { csv: 'a.csv' } };
  const ROWS = 'a;1;x\nb;2;\nc;3;5%\n';

  it.each([
    [`${ROWS}Total;6;\n`, 'line 5 of a.csv looks like a total ("Total")'],
    [`Subtotal:;1;\n${ROWS}Grand Total;;\n`, 'line 2 of a.csv (and 1 more line) looks like a total'],
    [`${ROWS}Average;2;\n`, 'looks like a total'],
    [`;1/s;\n${ROWS}`, 'line 2 of a.csv looks like units'],
    [`${ROWS}# old runs;;\n`, 'line 5 of a.csv looks like a comment'],
    [`${ROWS}d;n/a;\n`, 'line 5 of a.csv: rate "n/a" is text in a column of numbers'],
    ['a;0,1;\nb;0,25;\n', 'line 2 of a.csv (and 1 more line): rate "0,1" has a comma'],
    ['a;1 000;\n', 'thousands separator'],
    ['a;5%;\n', 'has a unit'],
    ['a;#DIV/0!;\n', 'error of a spreadsheet'],
    ['a;1.23457E+17;\n', 'rounded'],
    ['a;\u22121;\n', 'minus sign'],
    ['a;;x\n', 'rate is empty'],
    ['a\u00a0b;1;\n', 'no-break space'],
    ['a ;1;\n', 'ends with a space'],
  ])('gets one warning for %j, and keeps every row', async (rows, warning) => {
    const packed = await packIn(await folderWith({ 'a.csv': `name;rate;note\n${rows}` }), job);
    expect(packed.warnings).toEqual([expect.stringContaining(warning)]);
    expect(await rowsOf(packed)).toHaveLength(rows.split('\n').length - 1);
  });

  it.each([ROWS, '👨\u200d🔬;1;\n', `${ROWS}d;None;\n`, 'sum;1;x\nmean;1e-7;y\n', '#ff0000;fast;\nb;2;\n'])(
    'gets none for %j',
    async (rows) => {
      expect(await warningsOf(job, { 'a.csv': `name;rate;note\n${rows}` })).toEqual([]);
    },
  );
});
