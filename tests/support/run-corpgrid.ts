import { spawn } from 'node:child_process';
import path from 'node:path';

export const CORPGRID = path.join(import.meta.dirname, '..', '..', 'bin', 'corpgrid.ts');

/** The command that users type. */
export const LAUNCHER = CORPGRID.replace(/\.ts$/, '');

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
  const child = spawn(process.execPath, [program, ...args], {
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
