import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, cpSync, existsSync, globSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { text } from 'node:stream/consumers';

import { beforeEach, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { writeTree } from '#tests/support/environments.ts';
import { pidOf } from '#tests/support/process-list.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** `npm run test:full` in a repository that has this one's sources, and a few tests that note their starts. */

const SOURCES = ['actors', 'agent', 'bin', 'contract', 'runtime', 'scripts', 'sdk', 'store', 'package.json', '.gitignore'];
const SUPPORT = ['tests/support', 'tests/durations.json'];
const CONFIG = `export default { test: { setupFiles: ['tests/support/cpu-time.ts'], fileParallelism: false, testTimeout: 0, sequence: { sequencer:
  class { shard(files) { return files; } sort(files) { return files.sort((a, b) => a.moduleId.localeCompare(b.moduleId)); } } } } };`;

let folder: string;
let commit: string;
const at = (name: string): string => path.join(folder, name);
const git = (...args: string[]): string =>
  execFileSync('git', ['-c', 'user.name=Test', '-c', 'user.email=test@example.com', ...args], { cwd: at('clone'), encoding: 'utf8' });
const starts = (): string[] => (existsSync(at('starts')) ? readFileSync(at('starts'), 'utf8').trim().split('\n') : []);

function commitTests(bodies: Record<string, string>): void {
  const file = ([name, body]: [string, string]) => [
    `tests/sample/${name}.test.ts`,
    `import fs from 'node:fs'; import { expect, it } from 'vitest';
    const starts = ${JSON.stringify(at('starts'))}, hold = ${JSON.stringify(at('hold'))};
    fs.appendFileSync(starts, '${name}\\n');
    const isFirstTry = fs.readFileSync(starts, 'utf8').split('${name}').length === 2;
    it('works', async () => { ${body} });`,
  ];
  writeTree(at('clone'), Object.fromEntries(Object.entries(bodies).map(file)));
  git('add', '.');
  git('commit', '--quiet', '--message=Tests');
  commit = git('rev-parse', 'HEAD').slice(0, 9);
}

function start(...args: string[]) {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(TEST_|VITEST|CORPGRID_REQUIRE)/.test(name)));
  const child = spawn(process.execPath, ['scripts/test.ts', '--full', ...args], { cwd: at('clone'), env, detached: true });
  const ended = Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')]);
  return { pid: pidOf(child), ended: ended.then(([stdout, stderr, [code]]) => ({ code, output: stderr + stdout })) };
}

const HOLD = 'await expect.poll(() => fs.existsSync(hold), { timeout: 600_000 }).toBe(false);';

beforeEach(async () => {
  folder = await temporaryFolder('runs');
  const filter = (file: string): boolean => path.basename(file) !== 'node_modules';
  for (const name of [...SOURCES, ...SUPPORT]) cpSync(path.join(ROOT, name), at(`clone/${name}`), { recursive: true, filter });
  mkdirSync(at('clone/.programs'));
  // Every checkout below the folder finds these packages, and this launcher does not install any.
  symlinkSync(path.join(ROOT, 'node_modules'), at('node_modules'));
  symlinkSync(path.join(ROOT, 'node_modules'), at('clone/node_modules'));
  writeFileSync(at('clone/bin/launcher/with-node.js'), 'await import(`../../${process.argv.splice(2, 1)}`);');
  writeFileSync(at('clone/vitest.config.ts'), CONFIG);
  git('init', '--quiet');
  git('add', '--force', 'node_modules');
});

it('names the commit and the outcome of each file, and tries a failed file again with the same seed', async () => {
  commitTests({
    broken: "fs.appendFileSync(hold, process.env.TEST_SEED + ' '); expect(1).toBe(2);",
    flaky: 'expect(isFirstTry).toBe(false);',
    good: '',
    leaking: "void Promise.reject(new Error('left behind')); await new Promise(setImmediate);",
  });
  const { code, output } = await start('tests/sample').ended;
  const [seed, again] = readFileSync(at('hold'), 'utf8').split(' ');
  expect(output).toContain(`Test files of commit ${commit}, with TEST_SEED=${seed}:
  passed: 1
  passed only on a second try: 1
    tests/sample/flaky.test.ts
  failed: 2
    tests/sample/broken.test.ts
    tests/sample/leaking.test.ts
  did not run: 0\n`);
  expect([code, again, output.split('\n').at(-2)]).toEqual([1, seed, '3 passed, 2 failed']);
  const [stored = ''] = globSync(at(`clone/.test-runs/${commit}/*.jsonl`));
  const good =
    readFileSync(stored, 'utf8')
      .split('\n')
      .find((line) => line.includes('good')) ?? '';
  expect(JSON.parse(good)).toMatchObject({ passed: 1, failed: 0, seconds: expect.any(Number), cpuSeconds: expect.any(Number) });
});

it.each(['SIGINT', 'SIGKILL'] as const)('continues after %s with the files that have no result, also after another run', async (signal) => {
  commitTests({ first: '', second: HOLD, third: '' });
  writeFileSync(at('hold'), '');
  const run = start('tests/sample');
  await waitUntil('the second file runs', () => starts().includes('second'));
  process.kill(-run.pid, signal);
  const interrupted = await run.ended;
  expect(interrupted.code).not.toBe(0);
  expect(interrupted.output.includes('  failed: 0\n  did not run: 2\n')).toBe(signal === 'SIGINT');
  rmSync(at('hold'));
  appendFileSync(globSync(at(`clone/.test-runs/${commit}/*.jsonl`))[0], '\n{"file":"tests/sample/sec');

  await start('tests/sample/third').ended;
  const { code, output } = await start('--resume').ended;
  expect([code, starts()], output).toEqual([0, ['first', 'second', 'third', 'second', 'third']]);
  expect(output).toContain('  passed: 3\n  passed only on a second try: 0\n');
});

it('keeps a failure of a file that is then interrupted', async () => {
  commitTests({ first: `expect(isFirstTry).toBe(false); }); it('waits', async () => { ${HOLD}` });
  writeFileSync(at('hold'), '');
  const run = start('tests/sample');
  const isStored = (file: string): boolean => readFileSync(file, 'utf8').includes('"failed":1');
  await waitUntil('the failure is stored', () => globSync(at('clone/.test-runs/*/*.jsonl')).some(isStored));
  process.kill(run.pid, 'SIGTERM');
  expect((await run.ended).output).toContain('expected true to be false');
  rmSync(at('hold'));
  expect((await start('--resume').ended).code).toBe(1);
});

it('ends the processes that an interrupted file leaves', async () => {
  const server = "(await import('node:child_process')).spawn('sleep', ['600'], { detached: true, stdio: 'ignore' })";
  commitTests({ first: `fs.writeFileSync(hold, String(${server}.pid)); fs.appendFileSync(starts, 'server'); ${HOLD}` });
  const run = start('tests/sample');
  await waitUntil('the server runs', () => starts().includes('server'));
  process.kill(run.pid, 'SIGTERM');
  expect((await run.ended).code).toBe(1);
  await waitUntil('the server has ended', () => !existsSync(`/proc/${readFileSync(at('hold'), 'utf8')}/cwd`));
});

it('does not count the results of edited sources for the commit', async () => {
  commitTests({ first: "if (isFirstTry) fs.writeFileSync('edit', '');", second: '' });
  expect((await start('tests/sample').ended).output).toContain('The sources changed during the run, so 2 results are not of this commit');
  expect(await start('--resume').ended).toEqual({
    code: 2,
    output: expect.stringContaining(`No run is stored for commit ${commit} with uncommitted`),
  });
  rmSync(at('clone/edit'));
  const { output } = await start('--resume').ended;
  expect([starts().length, output.includes('  passed: 2\n'), output.includes('changed')]).toEqual([4, true, false]);
});

it('gives a failed file no second try after an edit', async () => {
  commitTests({ first: 'expect(isFirstTry).toBe(false);', second: "fs.writeFileSync('edit', '');" });
  expect([(await start('tests/sample').ended).code, starts()]).toEqual([1, ['first', 'second']]);
});

it.each([
  ['an edit is undone', { first: "fs.writeFileSync('package.json', fs.readFileSync('package.json'));" }, []],
  [
    'a second try skips the failed test',
    {
      first: 'if (isFirstTry) throw 1; await import("vitest").then(({ TestRunner }) => TestRunner.getCurrentTest().context.skip());',
      second: '',
    },
    [],
  ],
  ['a later file adds a file', { first: '', second: "fs.writeFileSync('edit', '');" }, []],
  [
    'a second try skips the tests of a failed hook',
    {
      first: "}); (await import('vitest')).beforeAll(() => expect(isFirstTry).toBe(false)); it.runIf(isFirstTry)('more', () => {",
      second: '',
    },
    [],
  ],
  ['--bail cancels a file', { first: 'expect(isFirstTry).toBe(false);', second: 'expect(1).toBe(2);' }, ['--bail', '1']],
])('fails if %s', async (_, tests, args) => {
  commitTests(tests);
  const { code, output } = await start('tests/sample', ...args).ended;
  expect([code, output]).toEqual([1, expect.stringMatching(/ passed, [1-9] failed/)]);
});

it('cleans the checkout of a commit, and does not resume a run that goes on', async () => {
  commitTests({ first: `fs.writeFileSync('left', ''); ${HOLD}` });
  writeFileSync(at('hold'), '');
  const run = start('--commit', 'HEAD', at('clone/tests/sample'));
  await waitUntil('the file runs', () => existsSync(at(`clone/.test-runs/${commit}/checkout/left`)));
  expect(await start('--commit', 'HEAD', '--resume').ended).toEqual({ code: 2, output: expect.stringContaining('is still running') });
  rmSync(at('hold'));
  expect((await run.ended).code).toBe(0);
});

it('succeeds if the changes since a branch call for no group, also in a separate checkout', async () => {
  commitTests({ first: '' });
  git('branch', 'base');
  const nothing = { code: 0, output: expect.stringContaining('The changes call for no group.\n0 passed, 0 failed\n') };
  for (const more of [[], ['--commit', 'HEAD']]) expect(await start('--changed-since', 'base', ...more).ended).toEqual(nothing);
});

it('tests a fixed commit in a checkout of its own, while the clone changes', async () => {
  commitTests({ first: HOLD, second: '' });
  const tested = commit;
  writeFileSync(at('hold'), '');
  const run = start('--commit', 'HEAD', 'tests/sample');
  await waitUntil('the first file runs', () => starts().includes('first'));
  commitTests({ second: 'expect(1).toBe(2);' });
  rmSync(at('hold'));
  const passed = { code: 0, output: expect.stringMatching(`commit ${tested}, .*\n  passed: 2\n`) };
  expect(await run.ended).toEqual(passed);
  expect(await start('--commit', tested, '--resume').ended).toEqual(passed);
  expect(starts()).toEqual(['first', 'second']);
});
