import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import path from 'node:path';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';
import { portServers } from '#tests/support/port-servers.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

export const SSHD = '/usr/sbin/sshd';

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
  const key = path.join(folder, 'ssh-key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
  if (process.getuid?.() === 0) mkdirSync('/run/sshd', { recursive: true });
  const sshPort = await freePort();
  const settings = [
    `ListenAddress=127.0.0.1:${sshPort}`,
    `AuthorizedKeysFile=${key}.pub`,
    'AuthenticationMethods=publickey',
    'StrictModes=no',
    'PidFile=none',
  ];
  start([SSHD, '-D', '-f', '/dev/null', '-h', key, ...settings.flatMap((setting) => ['-o', setting])]);
  const first = await freePort();
  start(portServers(first));
  await Promise.all([untilOpen(sshPort), untilOpen(first + 2)]);
  const config = path.join(folder, 'ssh-config');
  const known = `UserKnownHostsFile ${path.join(folder, 'known-hosts')}\nStrictHostKeyChecking accept-new`;
  writeFileSync(config, `HostName 127.0.0.1\nPort ${sshPort}\nIdentityFile ${key}\nIdentitiesOnly yes\nBatchMode yes\n${known}\n`);
  const local = [await freePort(), await freePort(), await freePort()];
  start([
    'ssh',
    '-F',
    config,
    '-N',
    '-J',
    'jump',
    ...local.flatMap((port, n) => ['-L', `127.0.0.1:${port}:127.0.0.1:${first + n}`]),
    'target',
  ]);
  await Promise.all(local.map(untilOpen));
  return local;
}
