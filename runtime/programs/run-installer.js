// Plain JavaScript for Node 20: it is needed before anything is installed.
import { spawnSync } from 'node:child_process';

/** run-installer.d.ts documents it. */
export function run(command, args, options = {}) {
  const { status, error, stdout, stderr } = spawnSync(command, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'], ...options });
  if (status === 0) return stdout;
  throw new Error(
    error?.message ??
      (`${stdout}\n${stderr}`.trim().split('\n').slice(-5).join('\n') ||
        `${command} ${args[0]} has failed without a message; check the network and its certificates`),
  );
}
