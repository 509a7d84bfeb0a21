import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { text } from 'node:stream/consumers';

import { ROOT } from '#runtime/programs/locations.js';

import { type TreeFiles, writeTree } from './environments.ts';
import type { Grid } from './grid.ts';
import { temporaryFolder } from './temporary-folder.ts';

/** A shell in ~/project of a new home folder with these files. Its `corpgrid` uses this grid. */
export async function capturedHome(files: TreeFiles, grid: Grid) {
  const folder = await temporaryFolder('home');
  const HOME = `${folder}/ana`;
  writeTree(HOME, { project: null, ...files });
  const PATH = `${ROOT}/bin:${path.dirname(process.execPath)}:/usr/bin:/bin`;
  const env = { HOME, PATH, LANG: 'C.UTF-8', CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, CORPGRID_CACHE_DIR: `${folder}/cache` };
  async function shell(script: string) {
    const child = spawn('bash', ['-ec', script], { cwd: `${HOME}/project`, env, stdio: ['ignore', 'pipe', 'pipe'] });
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    const trials = stderr.match(/^trying shard/gm)?.length ?? 0;
    const warnings: string[] = stderr.match(/^ *warning: .*/gm) ?? [];
    return {
      code: child.exitCode,
      stdout,
      stderr,
      // The summary repeats, with an indent, what was printed while the job ran.
      warnings: warnings.filter((line) => !line.startsWith(' ') || !warnings.includes(line.trimStart())),
      /** Why the result is not the local one. */
      miss: stderr.match(/(?<=^error: ).*/gm)?.at(-1) ?? '',
      trials,
      hasTried: trials > 0,
      /** The submitted job, and then its repairs. */
      jobs: Array.from(stderr.matchAll(/^job ([\da-f-]{36})/gm), ([, id]) => id),
    };
  }
  return { HOME, shell };
}

export const answering = (answer: string, command: string): string =>
  `rm -f ~/../log; (until grep -qs 'Send ' ~/../log; do sleep 0.1; done; echo ${answer}) | script -qefc "${command}" ~/../log`;
