import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { pythonWith } from '../../scripts/python.ts';

export interface Venv {
  readonly python: string;
  /** Runs its Python in `folder`, and rejects unless that exits with 0. */
  run(args: readonly string[], env?: Readonly<Record<string, string>>): Promise<{ stdout: string; stderr: string }>;
  install(...args: string[]): Promise<unknown>;
}

/** A new virtual environment in FOLDER/.venv, which has only pip. */
export async function createVenv(folder: string, base = pythonWith('dev')): Promise<Venv> {
  const python = path.join(folder, '.venv', 'bin', 'python');
  await promisify(execFile)(base, ['-m', 'venv', path.join(folder, '.venv')]);
  const run: Venv['run'] = (args, env) =>
    promisify(execFile)(python, args, { cwd: folder, env: { ...process.env, PYTHONPATH: '', ...env } });
  return { python, run, install: (...args) => run(['-m', 'pip', 'install', '--quiet', ...args]) };
}
