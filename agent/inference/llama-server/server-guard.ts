import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';

const PROGRAM = fileURLToPath(new URL('./server-guard.main.ts', import.meta.url));

/**
 * Ends a server when this process ends for any reason, and on Linux watches its memory.
 *
 * @param mostBytes of memory that it may have
 * @param outgrown hears again and again that it has more, and is to end it
 */
export function guardServer(server: ChildProcess, mostBytes: number, outgrown: (usedBytes: number) => void): void {
  if (server.pid === undefined) return;
  const guard = fork(PROGRAM, [String(server.pid), String(mostBytes)], {
    env: {},
    execArgv: [],
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    // A process group of its own: Ctrl-C is for the agent.
    detached: process.platform !== 'win32',
  });
  // It could not be started, for want of processes or files: nobody would bound the server, nor end it after us.
  guard.on('error', () => server.kill('SIGKILL'));
  guard.on('message', (usedBytes: number) => outgrown(usedBytes));
  server.once('exit', () => {
    guard.removeAllListeners('message');
    guard.kill('SIGKILL');
  });
}
