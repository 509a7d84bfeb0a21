import { execFile } from 'node:child_process';
import { availableParallelism } from 'node:os';
import path from 'node:path';

import { PYTHON_CLIENT, pythonWith } from './python.ts';

/** `npm run check`: the static checks, one per core at a time. Only the first run needs the network. It exits with 1 if a check fails. */

const ROOT = path.dirname(import.meta.dirname);
const BIN = path.join(ROOT, 'node_modules', '.bin');
/** TypeScript 7 checks several times as fast. Other tools still need the API of TypeScript 6. */
const TSC = path.join(ROOT, 'node_modules', 'typescript-native', 'bin', 'tsc');
const MODULES = 'runtime contract store actors gateway coordinator agent sdk bin ui/src scripts tests bench';
/** Each thread of the Go type checkers resolves the shared types again, while the other checks need the cores too. */
const CHECKERS = String(Math.min(Math.ceil(availableParallelism() / 2), 4));
/** Half as many garbage collections save time, and cost half as much memory again. */
const ENVIRONMENT = { GOMAXPROCS: CHECKERS, GOGC: '200', ...process.env };

interface Check {
  readonly name: string;
  /** Resolves to the problem, or to null. */
  readonly run: () => Promise<string | null>;
}

/** @param proof what the output must contain: some tools exit with 0 when they have found no files */
function execute(program: string, args: readonly string[], proof?: RegExp, cwd = ROOT): Promise<string | null> {
  return new Promise((resolve) => {
    execFile(program, args, { cwd, env: ENVIRONMENT, maxBuffer: 64 * 1024 * 1024 }, (error, stdout, stderr) => {
      const output = stdout + stderr;
      if (error !== null) resolve(output || error.message);
      else resolve(proof?.test(output) === false ? `${path.basename(program)} did not report any checked files:\n${output}` : null);
    });
  });
}

function tool(command: string, args: readonly string[], proof?: RegExp): Promise<string | null> {
  return execute(path.join(BIN, command), args, proof);
}

function script(file: string, ...args: string[]): Promise<string | null> {
  return execute(process.execPath, [path.join(ROOT, 'scripts', file), ...args]);
}

async function python(args: string, proof: RegExp): Promise<string | null> {
  try {
    return await execute(pythonWith('dev'), ['-m', ...args.split(' ')], proof, PYTHON_CLIENT);
  } catch (error) {
    return String(error);
  }
}

const PYTHON_FOLDERS = '--config pyproject.toml . ../../bench/functions ../../examples/parameter-search ../../examples/embeddings';

const CHECKS: readonly Check[] = [
  { name: 'format', run: () => tool('oxfmt', ['--check', '.']) },
  { name: 'lint', run: () => tool('oxlint', ['--type-aware', '--quiet'], /on [1-9]\d* files/) },
  { name: 'types', run: () => execute(TSC, ['--noEmit', '--checkers', CHECKERS, '-p', 'tsconfig.json']) },
  {
    name: 'types of the UI',
    run: () =>
      tool('svelte-check', ['--tsconfig', './tsconfig.json', '--workspace', 'ui', '--fail-on-warnings'], /[1-9]\d* files|0 errors/i),
  },
  {
    name: 'layers',
    run: () => tool('depcruise', ['--config', '.dependency-cruiser.cjs', ...MODULES.split(' ')], /\([1-9]\d{2,} modules/),
  },
  { name: 'types of Python', run: () => python('mypy', /no issues found in [1-9]/) },
  { name: 'format of Python', run: () => python(`ruff format --check ${PYTHON_FOLDERS}`, /[1-9]\d* files already formatted/) },
  { name: 'lint of Python', run: () => python(`ruff check ${PYTHON_FOLDERS}`, /^All checks passed/) },
  { name: 'unused code', run: () => tool('knip', ['--no-progress']) },
  { name: 'examples built from their sources', run: () => script('build-examples.ts', '--check') },
  { name: 'program of an attempt built from its sources', run: () => script('build-child.ts', '--check') },
  { name: 'reference pages generated from the code', run: () => script('docs.ts', '--check') },
];

let failures = 0;
const pending = CHECKS.values();

async function work(): Promise<void> {
  for (const { name, run } of pending) {
    const started = performance.now();
    const problem = await run();
    const seconds = ((performance.now() - started) / 1000).toFixed(1);
    process.stdout.write(`${problem === null ? 'ok  ' : 'FAIL'} ${name} (${seconds} s)\n`);
    if (problem === null) continue;
    failures += 1;
    process.stdout.write(`${problem}\n`);
  }
}

await Promise.all(Array.from({ length: availableParallelism() }, work));
process.stdout.write(failures === 0 ? 'All checks passed.\n' : `${failures} of ${CHECKS.length} checks failed.\n`);
process.exitCode = failures === 0 ? 0 : 1;
