import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { freePort } from '#agent/inference/llama-server/free-port.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { Wine } from '#tests/support/platforms/wine.ts';
import { type Ended, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** The CLI and cmd.exe under Wine, with a Linux agent and a Windows agent. */

const SPECIAL = ['a b', '50%', '%OS%', '!OS!', 'a^b', 'a&echo injected', '(a|b)>c', 'Zoë 张', ''];
const ARGUMENTS = 'console.log(JSON.stringify(process.argv.slice(2)))';

let grid: Grid;
let wine: Wine;
let projects = 0;

beforeAll(async () => {
  [grid, wine] = [await startGrid(), new Wine()];
  await Promise.all([grid.startAgent('linux'), wine.startAgent(grid, 'windows')]);
}, 300_000);

afterAll(async () => {
  wine.end();
  await grid.end();
});

const login = (): Record<string, string> => ({ CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey });

/** Runs the CLI of Linux in a new folder with these files. */
function fromLinux(files: Record<string, string>, ...args: string[]): Promise<Ended> {
  const folder = path.join(grid.folder, `project-${projects++}`);
  writeTree(folder, { 'arguments.js': ARGUMENTS, ...files });
  return runCorpgrid(args, login(), folder);
}

/** Runs a command on Windows once for each value of {x}. */
function withValues(values: readonly string[], command: readonly string[], files: Record<string, string> = {}): Promise<Ended> {
  const rows = values.map((x) => `${JSON.stringify({ x })}\n`).join('');
  const options = ['--os', 'windows', '--jsonl', 'rows.jsonl', '--env', `NODE=${wine.node}`];
  return fromLinux({ 'rows.jsonl': rows, ...files }, 'run', ...options, '--', ...command);
}

function linesOf({ code, stdout, stderr }: Ended): string[] {
  expect(code, stderr).toBe(0);
  return stdout.trimEnd().split(/\r?\n/);
}

it('the Windows CLI submits, follows, downloads and verifies a job whose outputs have names that Windows cannot store', async () => {
  const cwd = `${wine.home}\\names`;
  const script = 'mkdir out; for name in ok.log run-12:30.log A.log a.log aux.log end.; do echo "$name" > "out/$name"; done; echo made >&2';
  wine.write(cwd, [['tools/make.sh', script]]);
  const run = await wine.corpgrid(grid, ['run', '--output', 'out\\*', '--', 'sh', 'tools/make.sh'], { cwd });
  expect(run, run.stderr).toMatchObject({ code: 0, stderr: expect.stringMatching(/made[^]*renamed 4 files/) });
  const read = (name: string): string => readFileSync(wine.pathOf(`${cwd}\\results\\out\\${name}`), 'utf8').trim();
  const stored = ['ok.log', 'run-12_30.log', 'A.log', 'a (2).log', '_aux.log', 'end_'];
  expect(stored.map(read)).toEqual(['ok.log', 'run-12:30.log', 'A.log', 'a.log', 'aux.log', 'end.']);

  const id = /job ([\da-f-]{36})/.exec(run.stderr)?.[1] ?? '';
  for (const args of [
    ['results', id, '--out', 'results'],
    ['verify', 'results', '--grid-key', grid.gridKey],
  ]) {
    const ended = await wine.corpgrid(grid, args, { cwd });
    expect(ended.code, ended.stdout + ended.stderr).toBe(0);
  }
  const folder = wine.pathOf(`${cwd}\\results`);
  expect((await runCorpgrid(['verify', folder, '--grid-key', grid.gridKey], login())).code).toBe(0);

  // shards.json is not signed, so it cannot vouch for two files that were exchanged.
  const list = path.join(folder, 'shards.json');
  const other = (name: string): string => (name === 'A.log' ? 'a (2).log' : 'A.log');
  writeFileSync(list, readFileSync(list, 'utf8').replaceAll(/(?<="savedAs": ?"out\/)(A|a \(2\))\.log/g, other));
  wine.write(`${cwd}\\results\\out`, Object.entries({ 'A.log': 'a.log\n', 'a (2).log': 'A.log\n' }));
  const exchanged = await runCorpgrid(['verify', folder, '--grid-key', grid.gridKey], login());
  expect([exchanged.code, exchanged.stdout + exchanged.stderr]).toEqual([1, expect.stringContaining('is not the expected path')]);
});

it('the Windows CLI warns of a backslash in a command for Linux', async () => {
  const cwd = `${wine.home}\\slashes`;
  wine.write(cwd, [['data/one.txt', 'one']]);
  const { code, stderr } = await wine.corpgrid(grid, ['run', '--', 'wc', '-c', 'data\\one.txt'], { cwd });
  expect([code, stderr]).toEqual([1, expect.stringContaining('only Windows takes a backslash')]);
});

it('corpgrid.cmd keeps the exit code, is on the PATH until it is removed, and is repaired after an update', async () => {
  const folder = path.win32.resolve(wine.release, '..', '..');
  const [command, apps] = [`${folder}\\bin\\corpgrid.cmd`, `${wine.home}\\AppData\\Local\\Microsoft\\WindowsApps`];
  async function call(name: string): Promise<void> {
    const script = `import('./bin/machine/launchers.js').then((all) => all.${name}(process.argv[1], process.execPath))`;
    expect(await wine.run([wine.node, '-e', script, folder], { cwd: wine.release })).toMatchObject({ code: 0, stderr: '' });
  }
  const typed = (line: string): Promise<Ended> => wine.run(['cmd', '/c', `"path ${apps}&& ${line}"`], { windowsVerbatimArguments: true });
  await call('writeCommand');
  expect(await typed('corpgrid nosuchcommand')).toMatchObject({ code: 2, stderr: expect.not.stringContaining('corpgrid.cmd') });
  expect(await typed('corpgrid --version')).toMatchObject({ code: 0 });

  writeFileSync(wine.pathOf(command), '@"%~dp0..\\node\\node.exe" "%~dp0..\\start.mjs" %* & exit /b\r\n');
  await call('repairCommand');
  expect(await typed('corpgrid nosuchcommand')).toMatchObject({ code: 2 });
  await call('removeLink');
  expect(existsSync(wine.pathOf(`${apps}\\corpgrid.cmd`))).toBe(false);
});

it('values with %, !, ^ and & reach a program through cmd.exe as they are', async () => {
  const ended = await withValues(SPECIAL, ['cmd', '/c', '"%NODE%" arguments.js {x} "in {x}" out\\{x}.txt']);
  expect(linesOf(ended)).toEqual(SPECIAL.map((x) => JSON.stringify([x, `in ${x}`, `out\\${x}.txt`])));
});

it('echo prints a value as it is, also a digit before >', async () => {
  const values = ['2', 'part 2', '%OS% !OS! ^ & (a|b)'];
  expect(linesOf(await withValues(values, ['cmd', '/c', 'echo {x}>f& type f']))).toEqual(values);
});

it('cmd.exe gets the quotes of a command, and {file} with backslashes', async () => {
  const files = { 'a b.txt': 'shared ', 'in/R&D 1.txt': 'own' };
  const ended = await fromLinux(files, 'run', '--os', 'windows', '--each', 'in/*', '--', 'cmd', '/c', 'type "a b.txt" && type {file}');
  expect(linesOf(ended)).toEqual(['shared own']);
});

it('a batch file runs with its arguments and its exit code', async () => {
  const files = { 'my tools/go.bat': '@"%NODE%" arguments.js %1 "%~2"\r\n', 'fail.cmd': '@exit /b 7\r\n' };
  const values = ['a b', 'a=b,(c)'];
  const ended = await withValues(values, ['./my tools/go.bat', '{x}', 'c d'], files);
  expect(linesOf(ended)).toEqual(values.map((x) => JSON.stringify([x, 'c d'])));
  expect(await withValues(['a'], ['.\\fail.cmd'], files)).toMatchObject({ code: 1, stderr: expect.stringContaining('exit code 7') });
  const refused = await withValues(['a&b'], ['cmd', '/c', 'fail {x}'], files);
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('the batch file fail.cmd could run a value') });
});

it.each([
  ['a"&echo injected', ['cmd', '/c', 'echo {x}']],
  ['a\necho injected', ['cmd', '/c', 'echo', '{x}']],
  ['a&echo injected', ['go.bat', '{x}']],
])('the value %j is refused at the submission of %j', async (value, command) => {
  expect(await withValues(['a', value], command)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('cannot pass through cmd.exe'),
  });
});

it('a name from an earlier job that cannot pass fails the job', async () => {
  const jobs = {
    make: { run: ['touch', 'a&b.txt'], outputs: '*.txt' },
    use: { from: 'make', shards: { each: '*.txt' }, run: ['go.bat', '{file}'], constraints: { os: 'windows' } },
  };
  const { code, stdout, stderr } = await fromLinux({ 'job.json': JSON.stringify({ version: 1, jobs }) }, 'submit', 'job.json');
  expect([code, stdout + stderr]).toEqual([1, expect.stringContaining('cannot pass through cmd.exe')]);
});

it('a name that would leave the working directory on Windows is sent to no agent', async () => {
  const { code, stderr } = await fromLinux({ 'in/a\\..\\b': '' }, 'run', '--os', 'windows', '--each', 'in/*', '--', 'cmd', '/c', 'dir');
  expect([code, stderr]).toEqual([1, expect.stringContaining('would leave the working directory')]);
});

it('shell text for Windows alone is refused', async () => {
  const job = 'version: 1\nname: text\nrun: echo hello\nconstraints: { os: [win32] }\n';
  expect(await fromLinux({ 'job.yaml': job }, 'submit', 'job.yaml')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('as a list'),
  });
});

it('the log of cmd.exe arrives as UTF-8', async () => {
  const { code, stderr } = await fromLinux({}, 'run', '--os', 'windows', '--', 'cmd', '/c', 'echo Zoë 1>&2');
  expect([code, stderr]).toEqual([0, expect.stringContaining('Zoë')]);
});

it.each([
  [{ 'aux.c': '' }, []],
  [{ 'in/a:b': '' }, ['--each', 'in/*']],
  [{ README: '', readme: '' }, ['--input', 'readme']],
])('the inputs %j are named at the submission, and fail on Windows', async (files, flags) => {
  const { code, stderr } = await fromLinux(files, 'run', '--os', 'windows', ...flags, '--', 'cmd', '/c', 'dir');
  expect([code, stderr]).toEqual([1, expect.stringMatching(/warning: Windows cannot store[^]*Windows cannot store/)]);
});

it('the Windows proxy serves its own user, and refuses a connection that it cannot attribute', async () => {
  const [program, port] = [`${wine.release}\\bin\\machine.js`, await freePort()];
  const proxy = wine.start([wine.node, program, 'proxy', '--port', String(port)], { env: login() });
  onTestFinished(() => proxy.stop());
  const url = `http://127.0.0.1:${port}/v1/models`;
  const fromLinux = async () => (await fetch(url).catch(() => undefined))?.status;
  await waitUntil('the proxy listens', async () => (await fromLinux()) !== undefined);
  expect(await fromLinux()).toBe(403);
  expect(linesOf(await wine.run([wine.node, '-e', `fetch('${url}').then(({ status }) => console.log(String(status)))`]))).toEqual(['200']);
});
