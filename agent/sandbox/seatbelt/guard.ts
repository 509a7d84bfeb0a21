import { spawn } from 'node:child_process';

/**
 * macOS cannot tie a process to its parent. A shell therefore waits for the end of a pipe, and runs the command if the agent dies.
 *
 * @param failed called if the shell cannot be started
 * @returns a function that dismisses the shell
 */
export function runAtAgentDeath(command: readonly string[], failed: () => void): () => void {
  const options = { env: {}, cwd: '/', detached: true } as const;
  const guard = spawn('/bin/sh', ['-c', 'read -r _; "$@"', 'sh', ...command], { ...options, stdio: ['pipe', 'ignore', 'ignore'] });
  guard.once('error', failed).unref();
  return () => void guard.kill('SIGKILL');
}
