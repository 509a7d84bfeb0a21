import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import path from 'node:path';

import { CACHE_FOLDER } from '#runtime/programs/locations.js';

export const CORPGRID = path.join(import.meta.dirname, '..', '..', 'bin', 'corpgrid.ts');

/** The command that users type. */
export const LAUNCHER = CORPGRID.replace(/\.ts$/, '');

/** The machine's own Node, which may be older than the one that the launcher has put before it on the PATH. */
export const SYSTEM_NODE =
  (process.env['PATH'] ?? '')
    .split(path.delimiter)
    .map((folder) => path.join(folder, path.basename(process.execPath)))
    .find((file) => path.dirname(file) !== path.dirname(process.execPath) && !file.startsWith(CACHE_FOLDER) && existsSync(file)) ??
  process.execPath;

export interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a command to its end, in a process of its own. */
export async function runCorpgrid(
  args: readonly string[],
  env: Record<string, string> = {},
  cwd?: string,
  program = CORPGRID,
): Promise<Ended> {
  const child = spawn(program === LAUNCHER ? SYSTEM_NODE : process.execPath, [program, ...args], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, CORPGRID_CREDENTIALS: 'none', ...(program === LAUNCHER && { npm_lifecycle_script: '' }), ...env },
    ...(cwd === undefined ? {} : { cwd }),
  });
  let stdout = '';
  let stderr = '';
  child.stdout.on('data', (chunk: Buffer) => void (stdout += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => void (stderr += chunk.toString()));
  const code = await new Promise<number | null>((resolve) => child.once('close', resolve));
  return { code, stdout, stderr };
}
