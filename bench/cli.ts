import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';

import { startGrid } from '#tests/support/grid.ts';
import { LAUNCHER } from '#tests/support/run-corpgrid.ts';

import { type Benchmark, median, rounded } from './benchmark.ts';

const PROGRAMS = { emptyNode: ['--eval', '0'], jobs: [LAUNCHER, 'jobs'], run: [LAUNCHER, 'run', '--', 'true'] };
const TARGETS = { jobs: 2.5, run: 5 };
/** These build the bundle, fill the compile cache and warm the grid. */
const UNCOUNTED_ROUNDS = 2;

const execute = promisify(execFile);

/** The median milliseconds of each program. They take turns, so that other load affects all alike. */
async function measure(node: string, rounds: number, options: { cwd: string; env: NodeJS.ProcessEnv }): Promise<(name: string) => number> {
  const times: { name: string; ms: number }[] = [];
  for (let round = -UNCOUNTED_ROUNDS; round < rounds; round++) {
    for (const [name, args] of Object.entries(PROGRAMS)) {
      const started = performance.now();
      await execute(node, args, options);
      if (round >= 0) times.push({ name, ms: performance.now() - started });
    }
  }
  return (name) => median(times.filter((time) => time.name === name).map(({ ms }) => ms));
}

export const cli: Benchmark = {
  about: '`bin/corpgrid jobs` and a job of one trivial command, over an empty Node program, which loads no file and sends no request',
  async run({ quick }) {
    const grid = await startGrid();
    const cwd = mkdtempSync(path.join(tmpdir(), 'corpgrid-cli-'));
    // As from a shell: under npm the CLI takes a second process. Node may read extra authorities at its start, which would raise the baseline.
    const unset = { npm_lifecycle_script: undefined, NODE_COMPILE_CACHE: undefined, NODE_EXTRA_CA_CERTS: undefined };
    const env = { ...process.env, ...unset, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
    const figures: Record<string, number> = {};
    const ratios: Record<string, number> = {};
    const targets: Record<string, { atMost: number }> = {};
    try {
      await grid.startAgent('desk', { slots: 2 });
      const msOf = await measure(process.execPath, quick ? 11 : 41, { cwd, env });
      for (const name of Object.keys(PROGRAMS)) figures[`${name}Ms`] = rounded(msOf(name));
      for (const [name, atMost] of Object.entries(TARGETS)) {
        ratios[`${name}ToEmptyNode`] = rounded(msOf(name) / msOf('emptyNode'));
        targets[`${name}ToEmptyNode`] = { atMost };
      }
    } finally {
      await grid.end();
      rmSync(cwd, { recursive: true });
    }
    return { figures, ratios, targets, absent: {} };
  },
};
