import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** Runs a system program and returns its output. Rejects if it fails, or if it times out and is killed. */
export async function run(command: string, args: readonly string[], withinMs = 10_000): Promise<string> {
  const options = { timeout: withinMs, killSignal: 'SIGKILL', windowsHide: true, maxBuffer: 2 ** 24 } as const;
  return (await promisify(execFile)(command, [...args], options)).stdout;
}

/** `run`, or a test's double of it. */
export type Ask = (program: string, args: readonly string[]) => Promise<string>;
