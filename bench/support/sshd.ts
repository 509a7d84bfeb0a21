import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';
import { startDaemon } from '#tests/support/daemon.ts';

/** Starts the tool `sshd` on loopback, with a new key in `folder`. With `ssh -F clientConfig`, every host name leads to it. */
export async function startSshd(folder: string): Promise<AsyncDisposable & { readonly clientConfig: string }> {
  const key = path.join(folder, 'ssh-key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
  if (process.getuid?.() === 0) mkdirSync('/run/sshd', { recursive: true });
  const port = await choosePort(realHost(), null);
  const clientConfig = path.join(folder, 'ssh-config');
  const known = `UserKnownHostsFile ${path.join(folder, 'known-hosts')}\nStrictHostKeyChecking accept-new`;
  writeFileSync(clientConfig, `HostName 127.0.0.1\nPort ${port}\nIdentityFile ${key}\nIdentitiesOnly yes\nBatchMode yes\n${known}\n`);
  const settings = [
    `ListenAddress=127.0.0.1:${port}`,
    `AuthorizedKeysFile=${key}.pub`,
    'AuthenticationMethods=publickey',
    'StrictModes=no',
    'PidFile=none',
    // The user's start-up files would slow down each command.
    `SetEnv=HOME=${folder}`,
  ];
  const program = process.env['CORPGRID_SSHD'] ?? '/usr/sbin/sshd';
  const daemon = await startDaemon([program, '-D', '-f', '/dev/null', '-h', key, ...settings.flatMap((setting) => ['-o', setting])], port);
  return { clientConfig, [Symbol.asyncDispose]: () => daemon.end() };
}
