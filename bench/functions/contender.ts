import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import path from 'node:path';
import { createInterface } from 'node:readline';

import type { Grid } from '#tests/support/grid.ts';

import { PYTHON_CLIENT, pythonWith } from '../../scripts/python.ts';

export const CORES = availableParallelism();

/** A process that runs steps, such as those of workloads.py, on request. */
export interface Contender extends AsyncDisposable {
  step<T = number>(name: string, size: number): Promise<T>;
}

export function startContender([command = '', ...args]: readonly string[], env: Readonly<Record<string, string>> = {}): Contender {
  const child = spawn(command, args, { cwd: import.meta.dirname, env: { ...process.env, ...env } });
  const closed = once(child, 'close');
  let errors = '';
  child.stderr.on('data', (chunk: Buffer) => void (errors = `${errors}${chunk.toString()}`.slice(-4000)));
  // `step` reports a process that has ended.
  child.stdin.on('error', () => undefined);
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    async step<T>(name: string, size: number) {
      child.stdin.write(`${name} ${size}\n`);
      const line = await lines.next();
      if (line.done !== true) return JSON.parse(line.value) as T;
      await closed;
      throw new Error(`the step ${name} failed: ${errors.trim()}`);
    },
    async [Symbol.asyncDispose]() {
      child.stdin.end();
      await closed;
    },
  };
}

/** The variables with which a Python program finds the client and the grid. */
export function loginTo({ url, adminKey }: Grid): Record<string, string> {
  return { CORPGRID_URL: url, CORPGRID_KEY: adminKey, CORPGRID_PIN: 'none', PYTHONPATH: path.join(PYTHON_CLIENT, 'src') };
}

export function startOnGrid(grid: Grid, mode: 'durable' | 'leased' = 'durable'): Contender {
  return startContender([pythonWith('bench'), 'on_grid.py', mode], loginTo(grid));
}

export function startPeer(name: 'pool' | 'dask' | 'ray' | 'joblib'): Contender {
  return startIsolated([pythonWith('bench'), 'peers.py', name, String(CORES)]);
}

/** Peers open ports, so they get only loopback. Their processes and files end with them. */
export function startIsolated(command: readonly string[], env: Readonly<Record<string, string>> = {}): Contender {
  const network = ['--unshare-net', '--unshare-uts', '--hostname', 'localhost'];
  const isolated = ['bwrap', '--dev-bind', '/', '/', '--proc', '/proc', ...network, '--unshare-pid', '--die-with-parent'];
  const home = mkdtempSync(path.join(tmpdir(), 'peer-'));
  const peer = startContender([...isolated, ...command], { ...env, HOME: home, TMPDIR: home, RAY_TMPDIR: home });
  return {
    ...peer,
    async [Symbol.asyncDispose]() {
      await peer[Symbol.asyncDispose]();
      rmSync(home, { recursive: true });
    },
  };
}
