import { spawn } from 'node:child_process';
import { chmodSync, globSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { findBundle, SERVER_COMMANDS } from '#bin/launcher/run-bundle.js';
import { ROOT } from '#runtime/programs/locations.js';
import { installProgram } from '#runtime/programs/programs.js';
import { reportWait } from '#runtime/programs/report-wait.js';

import { runPytest } from './python.ts';
import { checkOut, commitOf, nameOfSources, RUNS_FOLDER, watchSources } from './testing/checkouts.ts';
import { isSlow, recordDurations } from './testing/durations.ts';
import { filesMatching, requiredTools, setVariable, toolsFor, toolsNamed, works } from './testing/find-tools.ts';
import { findsRareFaults } from './testing/groups.ts';
import { endLeftovers } from './testing/leftovers.ts';
import { prepareCommands } from './testing/prepare-commands.ts';
import { createScratch } from './testing/scratch.ts';
import { argumentsFor, orExit, select, takeOption, testFiles } from './testing/selection.ts';
import { claimRun, createRun, findRun, markEnd, store, triesOf, UNHANDLED } from './testing/stored-run.ts';
import { lastResults, slowestFiles, summaryOf, total } from './testing/summary.ts';
import type { Tool } from './testing/tool.ts';
import { BUBBLEWRAP, USER_NAMESPACES } from './tools.ts';

/**
 * `npm test`: without arguments the short tier, with `--ci` all quick files, and with `--full` the slow ones too. docs/internals/testing.md
 * describes the options; other arguments go to Vitest. The tests of commands always run, or fail. Tests that need another missing tool are
 * counted as skipped, or as a failure if CORPGRID_REQUIRE names the tool. The last line is `N passed, N failed`.
 */

const SLOW = 'tests/**/*.slow.test.ts';
const PYTHON_TESTS = 'sdk/python';
const PROGRESS_MS = 30_000;
/** For tests/support/run-seed.ts and timers.ts. */
const NIGHTLY = { TEST_FAULT_SECONDS: '120', TEST_SHORT_TIMERS: '1' };

let isInterrupted = false;

/** Runs Node, and passes a signal on to it instead of exiting, so that the summary is still printed. */
async function runNode(args: readonly string[], cwd: string, env: NodeJS.ProcessEnv): Promise<number> {
  const child = spawn(process.execPath, args, { cwd, env, stdio: 'inherit' });
  function interrupt(): void {
    isInterrupted = true;
    child.kill('SIGINT');
  }
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  for (const signal of signals) process.on(signal, interrupt);
  const code = await new Promise<number | null>((resolve) => child.once('exit', resolve));
  for (const signal of signals) process.off(signal, interrupt);
  return code ?? 1;
}

/** `files`: the selected files that are left out. `tests`: the tests of other files that skipped themselves. */
function printSkipped(missing: readonly Tool[], files: ReadonlySet<string>, tests: number): void {
  const withFiles = missing.flatMap(({ name, files: own }) => (filesMatching(own, [...files]).length > 0 ? [name] : []));
  const others = missing.flatMap(({ name, usedBy }) => (usedBy === undefined ? [] : [name]));
  const lines = [
    files.size === 0 ? [] : `  test files: ${files.size}, for lack of ${[...new Set(withFiles)].join(', ')}`,
    tests === 0
      ? []
      : `  tests of other files: ${tests}, for another system or user${others.length === 0 ? '' : `, or for lack of ${others.join(', ')}`}`,
  ].flat();
  if (lines.length > 0) process.stdout.write(`Skipped (\`npm run tools -- NAME\` installs a tool):\n${lines.join('\n')}\n`);
}

const given = process.argv.slice(2);
// A branch may move before the run is resumed, and a separate checkout does not have it.
for (const base of takeOption(given, '--changed-since')) given.push(`--changed-since=${orExit(() => commitOf(base))}`);
const revision = takeOption(given, '--commit').at(-1);
if (revision !== undefined) {
  orExit(() => {
    if (given.includes('--record')) throw new Error('--record would change the separate checkout of --commit. Leave one of the two out.');
  });
  const checkout = orExit(() => checkOut(revision));
  process.stdout.write(`Testing the checkout ${checkout}\n`);
  const variables = { ...process.env, TEST_RUNS: RUNS_FOLDER, NODE_COMPILE_CACHE: undefined };
  process.exit(
    await runNode(
      ['bin/launcher/with-node.js', 'scripts/test.ts', '--full', ...given.map((arg) => arg.replace(ROOT + path.sep, ''))],
      checkout,
      variables,
    ),
  );
}
const asked = given.filter((arg) => !['--record', '--resume', '--full'].includes(arg));
const resumed = given.includes('--resume') ? orExit(() => findRun(asked)) : undefined;
const settings = resumed?.args ?? asked;
const selection = orExit(() => select([...(resumed !== undefined || given.includes('--full') ? ['--full'] : []), ...settings]));
const { isFull, files: selected, onlyInCi, hasPython, vitestArgs } = selection;
if (selection.isNothingDue) {
  process.stdout.write('The changes call for no group.\n0 passed, 0 failed\n');
  process.exit(0);
}
const isShort = onlyInCi !== undefined;
const tools = [...new Set([...toolsFor(selected), ...orExit(() => toolsNamed(requiredTools()))])];
for (const tool of tools) setVariable(tool);
const folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-test-'));
process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
// Under root, the PostgreSQL of a fixture may run as another user.
chmodSync(folder, 0o711);
const run = orExit(() => claimRun(resumed ?? createRun(settings, isFull ? undefined : folder)));

const obstacles = await prepareCommands(selected);
for (const obstacle of obstacles) process.stdout.write(`${obstacle}\n`);
// Otherwise the first tests would install it, and wait for each other.
if (isShort) installProgram('postgresql');
const isOwnGrade = process.env['TEST_SANDBOX_GRADE'] === 'own';
const missing = tools
  .filter((tool) => (!isOwnGrade || tool !== BUBBLEWRAP) && !works(tool))
  .concat(isOwnGrade ? [USER_NAMESPACES] : obstacles.length > 0 ? [BUBBLEWRAP] : []);
const unmet = missing.filter(({ name }) => requiredTools().has(name));
const leftOut = new Set(missing.flatMap(({ files }) => filesMatching(files, selected)));
const excluded = [...leftOut, ...(onlyInCi ?? []), ...(isFull ? [] : [SLOW])];
// Otherwise the first grids would all build them at once.
if (isShort || selected.some(isSlow)) for (const server of SERVER_COMMANDS) findBundle(server, true);

const env = {
  CORPGRID_FRESH_SEEDS: isFull ? '1' : '0',
  ...(settings.includes('--nightly') && NIGHTLY),
  TEST_SCRATCH: isFull ? undefined : createScratch(),
  ...process.env,
  TEST_SEED: String(run.seed),
  TEST_FIXTURES: folder,
  TEST_RUN_FILE: run.file,
};

async function runVitest(args: readonly string[] | null): Promise<number> {
  if (args === null || isInterrupted) return 0;
  const reporters = [`--reporter=${isShort ? 'minimal' : 'default'}`, '--reporter=./scripts/testing/result-reporter.ts'];
  return runNode(
    ['node_modules/vitest/vitest.mjs', 'run', ...reporters, ...excluded.map((each) => `--exclude=${each}`), ...args],
    ROOT,
    env,
  );
}

async function testPython(): Promise<string> {
  const began = performance.now();
  const isEdited = isFull ? watchSources(run.sources) : undefined;
  const { output, ...counts } = await runPytest().catch((error: unknown) => ({
    passed: 0,
    failed: 1,
    skipped: 0,
    output: `${String(error)}\n`,
  }));
  const seconds = Math.round(performance.now() - began) / 1000;
  if (!isInterrupted) store(run.file, { file: PYTHON_TESTS, ...counts, seconds, isEdited: isEdited?.() || undefined });
  return output;
}

const earlier = triesOf(run);
const isDue = (file: string): boolean => !leftOut.has(file) && (earlier.get(file)?.at(-1)?.isEdited ?? !earlier.has(file));
// Such an error has usually ended a file without a result, which now runs again.
if (earlier.has(UNHANDLED) && selected.some(isDue)) store(run.file, { file: UNHANDLED, passed: 1, failed: 0, skipped: 0, seconds: 0 });
const endReport = isShort ? reportWait(`running ${selected.length - leftOut.size} test files`, PROGRESS_MS) : undefined;
const exited = runVitest(resumed === undefined ? vitestArgs : argumentsFor(selected.filter(isDue), vitestArgs ?? []));
// Beside Vitest, whose tests spend much of their time waiting.
const pytestOutput = hasPython && isDue(PYTHON_TESTS) ? await testPython() : '';
const code = await exited;
endReport?.();
const firstTries = triesOf(run);
// Failed files explain an exit code of Vitest, unless it has also left files without a result.
const isExplained = total(lastResults(firstTries), 'failed') > 0 && selected.every((file) => firstTries.has(file) || leftOut.has(file));
const hasVitestFailed = code !== 0 && !isExplained;
for (const [file, [first, second]] of isFull && selected.length > 1 ? firstTries : []) {
  if (first?.failed === 0 || second !== undefined || !selected.includes(file) || isInterrupted) continue;
  if (findsRareFaults(file) || nameOfSources() !== run.sources) continue;
  process.stdout.write(`Trying ${file} a second time, alone and with the same seed\n`);
  await runVitest(argumentsFor([file], vitestArgs ?? []));
}
if (isInterrupted) endLeftovers('TEST_FIXTURES', folder);
else markEnd(run);

const tries = triesOf(run);
const results = lastResults(tries);
if (pytestOutput !== '') process.stdout.write(`pytest in sdk/python:\n${pytestOutput}`);
if (!isShort) process.stdout.write(slowestFiles(results));
if (given.includes('--record')) {
  const whole = results.filter(({ file, failed, skipped }) => failed + skipped === 0 && selected.includes(file));
  recordDurations(Object.fromEntries(whole.map(({ file, seconds }) => [file, seconds])));
}
const passed = total(
  results.filter(({ file }) => file !== UNHANDLED),
  'passed',
);
/** The files of a full run that have no result for its sources. */
const unproven =
  isFull && !isInterrupted
    ? [...selected, ...(hasPython ? [PYTHON_TESTS] : [])].filter(
        (file) => !leftOut.has(file) && (tries.get(file)?.at(-1)?.isEdited ?? !tries.has(file)),
      )
    : [];
const failed = total(results, 'failed') + unmet.length + obstacles.length + Number(hasVitestFailed || isInterrupted || unproven.length > 0);
const skipped = total(results, 'skipped') + leftOut.size;
printSkipped(missing, leftOut, total(results, 'skipped'));
if (isOwnGrade)
  process.stdout.write(
    'Commands ran in the grade "own", because this machine lacks the full sandbox. Skipped: bubblewrap’s isolation, warm sandboxes, overlays, exec, images, networks and GPUs of commands.\n',
  );
if (isShort)
  process.stdout.write(
    `${onlyInCi.length} longer test files and the Python client’s own tests did not run; \`npm test -- --ci\` adds them.\n`,
  );
if (isFull) {
  process.stdout.write(summaryOf(run, hasPython ? [...selected, PYTHON_TESTS] : selected, tries));
  const others = testFiles().length - selected.length;
  if (others > 0) process.stdout.write(`${others} other test files were not selected.\n`);
} else process.stdout.write(`${globSync(SLOW, { cwd: ROOT }).length} slow test files did not run; \`npm run test:full\` runs them.\n`);
if (isInterrupted)
  process.stdout.write(`FAILED: the run was interrupted.${isFull ? ' The same command with --resume continues it.' : ''}\n`);
if (unproven.length > 0) process.stdout.write(`FAILED: ${unproven.length} of the selected files have no result for these sources.\n`);
for (const { name, check } of unmet)
  process.stdout.write(`FAILED: ${name} is required here (CORPGRID_REQUIRE) and not installed; this check fails: ${check}\n`);
for (const obstacle of obstacles) process.stdout.write(`FAILED: ${obstacle}\n`);
process.stdout.write(`${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}\n`);
process.exitCode = failed > 0 || passed === 0 ? 1 : 0;
