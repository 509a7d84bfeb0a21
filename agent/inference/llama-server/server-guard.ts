import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';

const PROGRAM = fileURLToPath(new URL('./server-guard.main.ts', import.meta.url));

/**
 * Kills a server when this process ends for any reason, and on Linux watches its memory.
 *
 * @param maxBytes the server's memory limit
 * @param outgrown called repeatedly while the server exceeds the limit; it should kill the server
 */
export function guardServer(server: ChildProcess, maxBytes: number, outgrown: (usedBytes: number) => void): void {
  if (server.pid === undefined) return;
  const guard = fork(PROGRAM, [String(server.pid), String(maxBytes)], {
    env: {},
    execArgv: [],
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    // A separate process group, so that Ctrl-C reaches only the agent.
    detached: process.platform !== 'win32',
  });
  // The guard could not be started. Without it, the server would have no memory limit and could outlive the agent.
  guard.on('error', () => server.kill('SIGKILL'));
  guard.on('message', (usedBytes: number) => outgrown(usedBytes));
  server.once('exit', () => {
    guard.removeAllListeners('message');
    guard.kill('SIGKILL');
  });
}
