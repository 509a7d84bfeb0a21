import { execFile, spawn, type SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import type { Grid } from '#tests/support/grid.ts';
import { pidOf } from '#tests/support/process-list.ts';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';
import { missingLines, stepsOf } from '#tests/support/transcript.ts';

/** What the tests of `deploy/` share. */

export type Variables = Record<string, string>;
export const CLI = `'${process.execPath}' '${CORPGRID}'`;

/** Returns the script's stdout. @throws with all its output */
export function sh(script: string, cwd: string, env: Variables = {}): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile('bash', ['-ec', script], { cwd, env: { ...process.env, ...env }, maxBuffer: 1 << 26 }, (error, stdout) =>
      error ? reject(new Error(`${error.message}\n${stdout.slice(-4_000)}`)) : resolve(stdout.trim()),
    ).stdin?.end();
  });
}

export function writeScript(folder: string, name: string, text: string): void {
  writeFileSync(path.join(folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
}

export function background([program = '', ...args]: readonly string[], { env, ...options }: SpawnOptions = {}) {
  const child = spawn(program, args, { ...options, env: { ...process.env, ...env }, stdio: ['ignore', 'pipe', 'pipe'] });
  const exited = once(child, 'exit').then(() => child.exitCode);
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => void (output += chunk.toString()));
  async function stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    child.kill(signal);
    await exited;
  }
  return { pid: pidOf(child), output: () => output, exited, stop };
}
export type Background = ReturnType<typeof background>;

export const loginOf = (grid: Pick<Grid, 'url' | 'pin' | 'adminKey'>, key = grid.adminKey): Variables => ({
  CORPGRID_URL: grid.url,
  CORPGRID_KEY: key,
  CORPGRID_PIN: grid.pin ?? '',
});

/** Returns the key of the new pool's autoscaler. */
export async function createScaledPool({ client }: Pick<Grid, 'client'>, pool: string): Promise<string> {
  await client.post('/api/pools', { name: pool, tenants: ['default'] });
  return (await client.createKey({ name: pool, tenant: 'default', role: 'autoscaler', pool })).key;
}

/** Types the README's first job into a shell that has `corpgrid`, and compares the output. */
export async function expectReadmeJob(run: (script: string) => Promise<string>): Promise<void> {
  const steps = stepsOf(readFileSync(path.join(ROOT, 'README.md'), 'utf8')).flatMap((step) =>
    'command' in step && /numbers|gzip|gunzip/.test(step.command) ? step : [],
  );
  expect(steps).toHaveLength(3);
  const output = await run(['exec 2>&1; rm -rf numbers results', ...steps.map(({ command }) => command)].join('\n'));
  expect(
    missingLines(
      steps.flatMap(({ shown }) => shown),
      output,
    ),
    output,
  ).toEqual([]);
}
