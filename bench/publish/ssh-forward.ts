import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';
import { portServers } from '#tests/support/port-servers.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startSshd } from '../support/sshd.ts';

function untilOpen(port: number): Promise<void> {
  return waitUntil(`port ${port} is open`, () => {
    const socket = connect(port, '127.0.0.1');
    return once(socket, 'connect').then(
      () => socket.destroy().destroyed,
      () => false,
    );
  });
}

/** Starts the three servers behind `ssh -L` and a jump host, all on loopback, and returns their local ports. `onEnd` gets what ends them. */
export async function forwardWithSsh(folder: string, onEnd: (end: () => void) => void): Promise<number[]> {
  function start([program = '', ...args]: readonly string[]): void {
    const child = spawn(program, args, { stdio: 'ignore' });
    onEnd(() => child.kill());
  }
  const freePort = (): Promise<number> => choosePort(realHost(), null);
  const sshd = await startSshd(folder);
  onEnd(() => void sshd[Symbol.asyncDispose]());
  const first = await freePort();
  start(portServers(first));
  await untilOpen(first + 2);
  const local = [await freePort(), await freePort(), await freePort()];
  start([
    'ssh',
    '-F',
    sshd.clientConfig,
    '-N',
    '-J',
    'jump',
    ...local.flatMap((port, n) => ['-L', `127.0.0.1:${port}:127.0.0.1:${first + n}`]),
    'target',
  ]);
  await Promise.all(local.map(untilOpen));
  return local;
}
