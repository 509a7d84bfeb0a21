import { execFile } from 'node:child_process';
import { chmod, mkdir, readlink } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { readFiles } from '#tests/support/file-sets.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { isOwnGrade } from '#tests/support/sandbox-grade.ts';

/** Commands that work in a local shell, as they run on a grid. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { own: isOwnGrade, slots: 2 });
});
afterAll(() => endWithoutLeak(grid));

/** Runs shell text in which `corpgrid` is the CLI. Rejects if it fails. */
function shell(cwd: string, script: string): Promise<{ stdout: string; stderr: string }> {
  const env = { ...process.env, CORPGRID_CREDENTIALS: 'none', CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const prelude = `exec </dev/null; corpgrid() { '${process.execPath}' '${CORPGRID}' "$@"; }`;
  return promisify(execFile)('sh', ['-c', `${prelude}; ${script}`], { cwd, env });
}

it('passes 50,000 arguments', async () => {
  const { folder } = await userFolder(grid);
  expect((await shell(folder, `corpgrid run -- sh -c 'echo $# $1 \${50000}' sh $(seq 50000)`)).stdout).toBe('50000 1 50000\n');
});

it('gives every shard the standard input with --stdin, and reuses no result of another input', async () => {
  const { folder } = await userFolder(grid, { 'in/a': 'a\n', 'in/b': 'b\n' });
  const sweep = "corpgrid run --stdin --cache --each 'in/*' -- grep -c -f {file}";
  expect((await shell(folder, `printf 'a\\nb\\nb\\n' | ${sweep}`)).stdout).toBe('1\n2\n');
  expect(await shell(folder, `printf 'a\\na\\nb\\n' | ${sweep}`)).toMatchObject({
    stdout: '2\n1\n',
    stderr: expect.stringContaining('the standard input changed'),
  });
  for (const where of ['', '--local'])
    expect((await shell(folder, `head -c 3000000 /dev/zero | corpgrid run ${where} --stdin -- wc -c`)).stdout).toBe('3000000\n');
});

it('leaves a pipe or a file that the command does not read for the next reader', async () => {
  const { folder } = await userFolder(grid, { list: 'x\n' });
  const left = { stdout: '0\nx\n', stderr: expect.not.stringContaining('warning') };
  expect(await shell(folder, 'cat list | { corpgrid run -- echo 0; cat; }')).toMatchObject(left);
  expect(await shell(folder, '{ corpgrid run -- echo 0; cat; } < list')).toMatchObject(left);
  const rows = await shell(folder, "printf 'n\\n7\\n' | corpgrid run --csv /dev/stdin -- echo {n}");
  expect(rows).toMatchObject({ stdout: '7\n', stderr: expect.not.stringContaining('warning') });
});

it('writes into an existing results folder, keeps links, and fails for one that leads out', async () => {
  const { folder, corpgrid } = await userFolder(grid);
  await mkdir(path.join(folder, 'results'));
  const script = 'cd results; echo w > e3; ln -s e3 last; ln -s "$PWD/e3" best';
  const { code, stderr } = await corpgrid('run', '--output', 'results/*', '--', 'sh', '-ec', script);
  expect(code, stderr).toBe(0);
  expect(await readFiles(path.join(folder, 'results/results'))).toEqual({ e3: 'w\n' });
  for (const name of ['last', 'best']) expect(await readlink(path.join(folder, 'results/results', name))).toBe('e3');
  const failed = await corpgrid('run', '--', 'ln', '-s', '/etc/passwd', 'outer');
  expect(failed).toMatchObject({ code: 1, stderr: expect.stringContaining('"outer" is a symbolic link that leads out') as string });
});

it('keeps the typed order of --grid in the table', async () => {
  const { corpgrid } = await userFolder(grid);
  const { stdout } = await corpgrid('run', '--grid', 'years=1', '--grid', 'a=2', '--grid', 'rate=3', '--table', '-', '--', 'true');
  expect(stdout).toMatch(/^shard,years,a,rate,state,.*\r\n0,1,2,3,done/);
});

it.each<[script: string, command: string[], cause: string]>([
  ['#!/bin/bash\r\necho hi\r\n', ['./job.sh'], 'it has Windows line ends'],
  ['#!/bin/bash\r\necho hi\r\n', ['sh', '-c', './job.sh'], 'Windows line ends'],
  ['#!/bin/bash\r\necho hi\r\n', ['bash', '-c', 'true; ./job.sh'], 'Windows line ends'],
  ['#!/usr/bin/env bash\r\necho hi\r\n', ['./job.sh'], 'Windows line ends'],
  ['set -e\r\necho hi\r\n', ['sh', 'job.sh'], 'Windows line ends'],
  ['if true; then\r\n  for a in b; do\r\n  :; done\r\nfi\r\n', ['bash', 'job.sh'], 'Windows line ends'],
  ['#!/home/me/venv/bin/python\n', ['./job.sh'], 'the interpreter in its first line, /home/me/venv/bin/python,'],
  ['#!/bin/sh\n', ['job.sh'], 'write ./job.sh'],
  ['#!/bin/sh\n', ['sh', '-c', './plain.sh'], 'run chmod +x'],
  ['#!/bin/bash\nmodule load gcc\n', ['./job.sh'], 'no environment modules'],
  ['', ['bash', '-c', 'echo > /dev/tcp/weights.invalid/443'], 'the job has no network'],
])('names the cause when %j fails as %j', async (script, command, cause) => {
  const { folder, corpgrid } = await userFolder(grid, { 'job.sh': script, 'plain.sh': script });
  await chmod(path.join(folder, 'job.sh'), 0o755);
  const { code, stdout } = await corpgrid('run', '--local', '--json', '--', ...command);
  expect([code, JSON.parse(stdout)]).toMatchObject([1, { reason: expect.stringContaining(cause) }]);
});
