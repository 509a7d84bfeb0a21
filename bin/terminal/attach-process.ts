import { spawnSync } from 'node:child_process';
import { once } from 'node:events';

import type { TerminalSize } from '#contract/exec/exec.ts';
import type { ExecSession } from '#sdk/client/open-exec.ts';

type Receive = Parameters<ExecSession['read']>[0];

/** The size of the user's terminal. Undefined if a standard stream is redirected, whose bytes a terminal would change. */
export function terminalSize(): TerminalSize | undefined {
  const { stdin, stdout, stderr } = process;
  return stdin.isTTY && stdout.isTTY && stderr.isTTY ? { columns: stdout.columns || 80, rows: stdout.rows || 24 } : undefined;
}

const toOwnStream: Receive = (stream, bytes) =>
  new Promise<void>((resolve, reject) => process[stream].write(bytes, (error) => (error ? reject(error) : resolve())));

/** Connects the standard streams of this process to the command, and returns its exit code. `hasTerminal`: it gets every key, also Ctrl-C. */
export async function attachProcess(
  command: ExecSession,
  hasTerminal: boolean,
  signal: AbortSignal,
  receive = toOwnStream,
): Promise<number> {
  const { stdin, stdout } = process;
  const resize = (): void => void command.resize({ columns: stdout.columns || 80, rows: stdout.rows || 24 }).catch(() => undefined);
  if (hasTerminal) {
    stdin.setRawMode(true);
    // Node's raw mode still adds a carriage return to each line feed, which misplaces the cursor of full-screen programs.
    spawnSync('stty', ['-opost'], { stdio: ['inherit', 'ignore', 'ignore'] });
    stdout.on('resize', resize);
  }
  async function sendInput(): Promise<void> {
    for await (const chunk of stdin) await command.write(chunk as Buffer);
    await command.write(null);
  }
  try {
    signal.throwIfAborted();
    const exited = command.read(receive);
    // A failure of the input ends the command, which would otherwise wait for the rest.
    return await Promise.race([exited, sendInput().then(() => exited), once(signal, 'abort').then(() => Promise.reject(signal.reason))]);
  } finally {
    stdout.off('resize', resize);
    if (hasTerminal) stdin.setRawMode(false);
    stdin.destroy();
    await command.close();
  }
}
