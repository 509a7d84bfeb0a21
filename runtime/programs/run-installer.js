// Plain JavaScript for Node 20: it is needed before anything is installed.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';

/** run-installer.d.ts documents it. */
export function run(command, args, options = {}) {
  const { status, signal, error, stdout, stderr } = spawnSync(command, args, {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
    ...options,
  });
  if (status === 0) return stdout;
  if (error?.code === 'ENOENT' && !existsSync(command)) throw new Error(`${command} was not found`);
  // npm and micromamba print several lines of advice after the cause.
  const output = `${stdout}\n${stderr}`.trim().split('\n').slice(-12).join('\n');
  throw new Error(error?.message ?? (output || `${command} ${args[0]} ended with ${signal ?? `code ${status}`} and no message`));
}
