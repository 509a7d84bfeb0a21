import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterEach, beforeEach, expect, it } from 'vitest';

import { isAlive } from '#tests/support/process-list.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Shutdown of a grid that was started as in the README: by npm, with a local agent. */

const ROOT = path.join(import.meta.dirname, '..', '..', '..');
const CTRL_C = '\x03';
const hasTerminal = spawnSync('script', ['--version'], { stdio: 'ignore' }).status === 0;

let folder: string;
beforeEach(async () => {
  folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-ending-'));
});
afterEach(() => rm(folder, { recursive: true }));

interface Started {
  readonly child: ChildProcess;
  readonly output: () => string;
  /** Its exit code, once the last process that shares its output has exited. */
  readonly ended: Promise<number | null>;
}

async function startByNpm(through: (npm: readonly string[]) => readonly string[]): Promise<Started> {
  // The output must have no warning, and npm would warn about unknown settings in the user's npmrc.
  const npm = ['npm', '--loglevel=error', 'start'];
  const [program = '', ...args] = through([...npm, '--', '--no-ui', '--port', '0', '--log', 'info', '--data', folder]);
  const child = spawn(program, args, { cwd: ROOT, stdio: ['pipe', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => void (output += chunk.toString()));
  const ended = new Promise<number | null>((resolve) => child.once('close', resolve));
  await waitUntil('its agent has a session', () => output.includes('session opened'));
  return { child, output: () => output, ended };
}

/** A graceful shutdown releases the locked folders, and keeps the database until the end. */
function expectOrder({ output }: Started): void {
  expect(output()).toContain('stopping ...');
  expect(output()).not.toMatch(/warn|error/i);
  expect(['pg18.owner', 'pg18/postmaster.pid', 'local-agent/agent.lock'].filter((file) => existsSync(path.join(folder, file)))).toEqual([]);
}

it.skipIf(!hasTerminal)(
  `Ctrl-C in the terminal of npm start shuts the grid down gracefully${hasTerminal ? '' : ' (skipped: no script)'}`,
  async () => {
    const grid = await startByNpm((npm) => ['script', '--quiet', '--flush', '--return', '--command', npm.join(' '), '/dev/null']);
    grid.child.stdin?.write(CTRL_C);
    expect(await grid.ended).toBe(130);
    expectOrder(grid);
  },
);

it('terminating npm stops the grid, although npm signals only its shell', async () => {
  const grid = await startByNpm((npm) => npm);
  const postgres = Number(/"pid":(\d+)/.exec(grid.output())?.[1]);
  expect(isAlive(postgres)).toBe(true);
  grid.child.kill('SIGTERM');
  await grid.ended;
  expect(isAlive(postgres)).toBe(false);
  expectOrder(grid);
});

it('an interrupted demo removes its grid’s folder', async () => {
  const demo = [path.join(ROOT, 'bin/launcher/with-node.js'), 'scripts/demo/demo.ts'];
  const child = spawn(process.execPath, demo, { cwd: ROOT, stdio: ['ignore', 'pipe', 'inherit'], env: { ...process.env, TMPDIR: folder } });
  let output = '';
  child.stdout.on('data', (chunk: Buffer) => void (output += chunk.toString()));
  const ended = new Promise<number | null>((resolve) => child.once('close', resolve));
  await waitUntil('it has a grid', () => output.includes('enrol three agents'));
  expect(await readdir(folder)).toHaveLength(1);
  child.kill('SIGINT');
  expect(await ended).toBe(130);
  expect(await readdir(folder)).toEqual([]);
});
