import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { text } from 'node:stream/consumers';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { takeLock } from '#runtime/programs/install-lock.js';
import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';
import { installProgram } from '#runtime/programs/programs.js';

/** The virtual environments in which the Python client is checked, tested and measured. */

export const PYTHON_CLIENT = path.join(ROOT, 'sdk', 'python');

type Group = keyof typeof PYTHONS;

// Ray and Snakemake's immutables have no build for Python 3.15, and conda-forge has no Python 3.15 for Windows.
const PYTHONS = {
  dev: ['3.15', 'python'],
  snakemake: ['3.14', 'previous-python'],
  bench: ['3.14', 'previous-python'],
  windows: ['3.14', 'previous-python'],
  oldest: ['3.10', 'oldest-python'],
} as const;

function run(command: string, ...args: string[]): void {
  // A company's proxy has a certificate that only the system's authorities vouch for.
  const { status, error, stderr } = spawnSync(command, args, { encoding: 'utf8', env: { UV_NATIVE_TLS: '1', ...process.env } });
  if (status !== 0) throw new Error(`${path.basename(command)} ${args.join(' ')} failed: ${error?.message ?? stderr}`);
}

/** The machine's Python of the version for which the group's requirements were compiled, and otherwise conda-forge's. */
export function basePython(group: Group): string {
  const [version, program] = PYTHONS[group];
  if (spawnSync(`python${version}`, ['--version']).status === 0) return `python${version}`;
  const folder = installProgram(program);
  if (folder === undefined) throw new Error(`the Python packages of "${group}" need Python ${version}, or micromamba to install it`);
  return path.join(folder, 'bin', 'python');
}

/** Installs the exact versions of sdk/python/requirements/GROUP.txt once, and returns the Python that has them. The client is not installed. */
export function pythonWith(group: Group): string {
  const requirements = path.join(PYTHON_CLIENT, 'requirements', `${group}.txt`);
  const folder = path.join(CACHE_FOLDER, `python-${group}-${sha256Hex(readFileSync(requirements)).slice(0, 8)}`);
  const python = path.join(folder, 'bin', 'python');
  const complete = path.join(folder, '.complete');
  const isInstalled = (): boolean => existsSync(complete) && existsSync(python);
  if (isInstalled()) return python;
  const base = basePython(group);
  const uvFolder = installProgram('uv');
  const release = takeLock();
  try {
    if (isInstalled()) return python;
    process.stderr.write(`Installing the Python packages of ${path.relative(ROOT, requirements)} (once) ...\n`);
    rmSync(folder, { recursive: true, force: true });
    // uv takes seconds where pip takes a minute.
    run(base, '-m', 'venv', ...(uvFolder === undefined ? [] : ['--without-pip']), folder);
    if (uvFolder === undefined) run(python, '-m', 'pip', 'install', '--no-deps', '-r', requirements);
    else run(path.join(uvFolder, 'bin', 'uv'), 'pip', 'install', '--python', python, '--no-deps', '-r', requirements);
    writeFileSync(complete, '');
    return python;
  } finally {
    release();
  }
}

export interface PytestResult {
  readonly passed: number;
  /** At least 1 if pytest failed in any way. */
  readonly failed: number;
  readonly skipped: number;
  readonly output: string;
}

/** Runs pytest in sdk/python. Without a path in `args`, it leaves out tests/slow, which need a grid. */
export async function runPytest(
  args: readonly string[] = [],
  env: Readonly<Record<string, string>> = {},
  group: Group = 'dev',
  signal?: AbortSignal,
): Promise<PytestResult> {
  const child = spawn(pythonWith(group), ['-m', 'pytest', '-q', '--color=no', ...args], {
    cwd: PYTHON_CLIENT,
    // Without stored bytecode, each worker that a test starts would compile the client, NumPy and pandas again.
    env: { ...process.env, PYTHONDONTWRITEBYTECODE: undefined, CORPGRID_CREDENTIALS: 'none', ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
    signal,
    // After SIGINT, a test still ends its subprocesses.
    killSignal: 'SIGINT',
  });
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  const summary = stdout.trimEnd().split('\n').at(-1) ?? '';
  const count = (outcome: string): number => Number(new RegExp(String.raw`(\d+) ${outcome}`).exec(summary)?.[1] ?? 0);
  const failed = Math.max(count('failed') + count('error'), child.exitCode === 0 ? 0 : 1);
  return { passed: count('passed'), failed, skipped: count('skipped'), output: stdout + stderr };
}
