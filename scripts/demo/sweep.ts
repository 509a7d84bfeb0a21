import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { cp, readFile } from 'node:fs/promises';
import path from 'node:path';

import type { Grid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';

const EXAMPLE = path.join(import.meta.dirname, '..', '..', 'examples', 'sweep');
const PYTHON = '/usr/bin/python3';
const COMMAND = ['simulate.py', '--infection', '{infection}', '--recovery', '{recovery}', '--out', 'curves/{scenario}.csv'];

export interface SweepReport {
  readonly check: 'passed' | 'failed' | 'not run';
  readonly detail: string;
}

/** The report of a step that this machine cannot run, because it has no sandbox for commands or lacks `program`. Otherwise null. */
export async function notRunnable(grid: Grid, program: string): Promise<SweepReport | null> {
  const hasSandbox = (await grid.client.devices()).some(({ kinds }) => kinds?.includes('process') === true);
  const lacking = hasSandbox ? (existsSync(program) ? null : program) : 'a sandbox for commands (Linux with bubblewrap)';
  if (lacking === null) return null;
  return { check: process.env['CORPGRID_REQUIRE'] ? 'failed' : 'not run', detail: `not run: this machine lacks ${lacking}` };
}

/** Runs examples/sweep with `corpgrid run`, and compares each curve with that of the same script run directly. */
export async function runSweep(grid: Grid): Promise<SweepReport> {
  const skipped = await notRunnable(grid, PYTHON);
  if (skipped !== null) return skipped;

  const cwd = path.join(grid.folder, 'sweep');
  await cp(EXAMPLE, cwd, { recursive: true, filter: (source) => path.basename(source) !== 'results' });
  const corpgrid = (...args: string[]): ReturnType<typeof runCorpgrid> =>
    runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey }, cwd);
  const run = await corpgrid('run', '--csv', 'scenarios.csv', '--output', 'curves/*', '--memory', '256M', '--', PYTHON, ...COMMAND);
  if (run.code !== 0) return { check: 'failed', detail: run.stderr };
  const verified = await corpgrid('verify', 'results', '--grid-key', grid.gridKey);
  if (verified.code !== 0) return { check: 'failed', detail: verified.stdout };

  const [columns = [], ...rows] = (await readFile(path.join(cwd, 'scenarios.csv'), 'utf8'))
    .trim()
    .split('\n')
    .map((line) => line.split(','));
  for (const row of rows) {
    const args = COMMAND.map((arg) => arg.replace(/\{(\w+)\}/, (_, name: string) => row[columns.indexOf(name)] ?? ''));
    execFileSync(PYTHON, args, { cwd });
    const curve = args.at(-1) ?? '';
    const [ours, theirs] = await Promise.all([readFile(path.join(cwd, 'results', curve)), readFile(path.join(cwd, curve))]);
    if (!ours.equals(theirs)) return { check: 'failed', detail: `${curve} differs from a direct run of the script` };
  }
  return { check: 'passed', detail: `${rows.length} curves equal those of a direct run, and their receipts verify` };
}
