import { spawn } from 'node:child_process';
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { installProgram } from '#runtime/programs/programs.js';
import { reportWait } from '#runtime/programs/report-wait.js';

import { type PytestResult, runPytest } from './python.ts';
import { recordDurations } from './testing/durations.ts';
import { filesMatching, requiredTools, setVariable, toolsFor, toolsNamed, works } from './testing/find-tools.ts';
import { prepareCommands } from './testing/prepare-commands.ts';
import { createScratch } from './testing/scratch.ts';
import { orExit, select } from './testing/selection.ts';
import type { Tool } from './testing/tool.ts';
import { BUBBLEWRAP, USER_NAMESPACES } from './tools.ts';

/**
 * `npm test`: without arguments the short tier, with `--ci` all quick files, and with `--full` the slow ones too (docs/internals/testing.md).
 * Other arguments go to Vitest. The Python client's quick tests run with `sdk/python`, and with `--ci` or `--full` alone.
 * The tests of commands always run, or fail. Tests that need another missing tool are counted as skipped, or as a failure if
 * CORPGRID_REQUIRE names the tool. The last line is `N passed, N failed`.
 * `--part K/N` runs one part of the files, and `--record` stores the durations by which they are divided.
 */

interface VitestReport {
  readonly numPassedTests: number;
  readonly numFailedTests: number;
  readonly numPendingTests: number;
  readonly testResults: readonly {
    readonly name: string;
    readonly status: string;
    readonly message: string;
    readonly startTime: number;
    readonly endTime: number;
    readonly assertionResults: readonly { readonly status: string }[];
  }[];
}

const ROOT = path.dirname(import.meta.dirname);
const SLOW = 'tests/**/*.slow.test.ts';
const SLOWEST_SHOWN = 10;
const PROGRESS_MS = 30_000;

/** A file's time is from the start of its first test to the end of its last, so it lacks imports and the outermost hooks. */
function printSlowest({ testResults }: VitestReport): void {
  if (testResults.length <= SLOWEST_SHOWN) return;
  const files = testResults.map(({ name, startTime, endTime }) => ({ name, ms: endTime - startTime })).sort((a, b) => b.ms - a.ms);
  process.stdout.write('slowest files:\n');
  for (const { name, ms } of files.slice(0, SLOWEST_SHOWN))
    process.stdout.write(`${(ms / 1000).toFixed(1).padStart(7)} s  ${path.relative(ROOT, name)}\n`);
}

function record({ testResults }: VitestReport): void {
  const whole = testResults.filter((file) => [file, ...file.assertionResults].every(({ status }) => status === 'passed'));
  recordDurations(
    Object.fromEntries(whole.map(({ name, startTime, endTime }) => [path.relative(ROOT, name), (endTime - startTime) / 1000])),
  );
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

const selection = orExit(() => select(process.argv.slice(2).filter((arg) => arg !== '--record')));
const { isFull, files: selected, onlyInCi, hasPython, vitestArgs } = selection;
const isShort = onlyInCi !== undefined;
const tools = [...new Set([...toolsFor(selected), ...orExit(() => toolsNamed(requiredTools()))])];
for (const tool of tools) setVariable(tool);
const folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-test-'));
const reportFile = path.join(folder, 'report.json');
const vitest = path.join(ROOT, 'node_modules', 'vitest', 'vitest.mjs');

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

const args = [
  vitest,
  'run',
  isShort ? '--reporter=minimal' : '--reporter=default',
  '--reporter=json',
  ...(isFull && selected.length > 1 ? ['--reporter=./scripts/testing/early-errors.ts'] : []),
  `--outputFile.json=${reportFile}`,
  ...excluded.map((pattern) => `--exclude=${pattern}`),
  ...(vitestArgs ?? []),
];
const env = { CORPGRID_FRESH_SEEDS: isFull ? '1' : '0', TEST_SCRATCH: isFull ? undefined : createScratch(), ...process.env };
const endReport = isShort ? reportWait(`running ${selected.length - leftOut.size} test files`, PROGRESS_MS) : undefined;
const exited = new Promise<number>((resolve) => {
  if (vitestArgs === null) resolve(0);
  else spawn(process.execPath, args, { cwd: ROOT, env, stdio: 'inherit' }).once('exit', (exit) => resolve(exit ?? 1));
});
const notRun = (output = ''): PytestResult => ({ passed: 0, failed: output === '' ? 0 : 1, skipped: 0, output });
// Beside Vitest, whose tests spend much of their time waiting.
const pytest = hasPython ? await runPytest().catch((error: unknown) => notRun(`${String(error)}\n`)) : notRun();
const code = await exited;
endReport?.();
if (pytest.output !== '') process.stdout.write(`pytest in sdk/python:\n${pytest.output}`);

let passed = 0;
let failed = unmet.length + obstacles.length;
let skipped = 0;
if (existsSync(reportFile)) {
  const report = JSON.parse(readFileSync(reportFile, 'utf8')) as VitestReport;
  if (!isShort) printSlowest(report);
  if (process.argv.includes('--record')) record(report);
  passed = report.numPassedTests;
  skipped = report.numPendingTests;
  // A file that failed to load has no tests to count, but is still a failure.
  failed += report.numFailedTests + report.testResults.filter((f) => f.status === 'failed' && f.assertionResults.length === 0).length;
}
rmSync(folder, { recursive: true, force: true });
if (code !== 0 && failed === 0) failed = 1;
passed += pytest.passed;
failed += pytest.failed;
skipped += pytest.skipped;
printSkipped(missing, leftOut, skipped);
if (isOwnGrade)
  process.stdout.write(
    'Commands ran in the grade "own", because this machine lacks the full sandbox. Skipped: bubblewrap’s isolation, warm sandboxes, overlays, exec, images, networks and GPUs of commands.\n',
  );
skipped += leftOut.size;
if (isShort)
  process.stdout.write(
    `${onlyInCi.length} longer test files and the Python client’s own tests did not run; \`npm test -- --ci\` adds them.\n`,
  );
if (!isFull)
  process.stdout.write(`${globSync(SLOW, { cwd: ROOT }).length} slow test files did not run; \`npm run test:full\` runs them.\n`);
for (const { name, check } of unmet)
  process.stdout.write(`FAILED: ${name} is required here (CORPGRID_REQUIRE) and not installed; this check fails: ${check}\n`);
for (const obstacle of obstacles) process.stdout.write(`FAILED: ${obstacle}\n`);
process.stdout.write(`${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}\n`);
process.exitCode = failed > 0 || passed === 0 ? 1 : 0;
