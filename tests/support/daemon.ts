import { spawn, type SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';

import { waitUntil } from './wait-until.ts';

/** A server of the system that a test runs on loopback. */
export interface Daemon {
  /** Its stdout and stderr so far. */
  output(): string;
  end(): Promise<void>;
}

/** Resolves when the program accepts connections on `port`. @throws with its output when it exits before */
export async function startDaemon([command = '', ...args]: readonly string[], port: number, options: SpawnOptions = {}): Promise<Daemon> {
  const child = spawn(command, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] });
  const exited = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => void (output += chunk.toString()));
  async function end(): Promise<void> {
    child.kill('SIGKILL');
    await exited;
  }
  const listening = waitUntil(`${command} listens`, () => child.exitCode !== null || accepts(port));
  await Promise.race([listening, exited]).catch(async (error: unknown) => {
    await end();
    throw error;
  });
  if (child.exitCode !== null) throw new Error(`${command} ended with ${child.exitCode}:\n${output}`);
  return { output: () => output, end };
}

async function accepts(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  return once(socket, 'connect')
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}
