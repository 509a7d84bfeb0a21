import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { endianness } from 'node:os';

/** Lists the TCP sockets of this machine with their users, on Linux and macOS. */

/** The address is its text, or its bytes in network order. */
export type Endpoint = readonly [address: string | Buffer, port: number];

export interface OwnedSocket {
  readonly local: Endpoint;
  readonly remote: Endpoint;
  /** A user id, or a SID on Windows. */
  readonly user: string;
}

const TABLES = ['/proc/self/net/tcp', '/proc/self/net/tcp6'];
const LSOF_MS = 10_000;

/** `listed` is ADDRESS:PORT in hex. The address consists of 32-bit words in the machine's byte order. */
function kernelEndpoint(listed: string): Endpoint {
  const [hex = '', port = ''] = listed.split(':');
  const bytes = Buffer.from(hex, 'hex');
  return [endianness() === 'LE' ? bytes.swap32() : bytes, Number.parseInt(port, 16)];
}

/** The sockets at this port, and perhaps others. */
export async function linuxSockets(port: number): Promise<OwnedSocket[]> {
  const tables = await Promise.all(TABLES.map((table) => readFile(table, 'latin1').catch(() => '')));
  const listed = `:${port.toString(16).toUpperCase().padStart(4, '0')} `;
  const rows = tables.flatMap((table) => table.split('\n').filter((row) => row.includes(listed)));
  return rows.flatMap((row) => {
    const [, local = '', remote = '', , , , , user = '', , inode] = row.trim().split(/\s+/);
    // A socket that its process has closed has no inode, and may be listed as root's.
    return inode === '0' && user === '0' ? [] : { local: kernelEndpoint(local), remote: kernelEndpoint(remote), user };
  });
}

/** Likewise. Only root sees the sockets of other users. */
export async function macSockets(port: number): Promise<OwnedSocket[]> {
  const options = { env: { PATH: '/usr/sbin:/usr/bin' }, timeout: LSOF_MS };
  // lsof exits with 1 if it finds nothing. Each line is a field: `u` has the user of a process, and `n` the ends of one of its sockets.
  const output = await new Promise<string>((resolve) =>
    execFile('lsof', ['-bnPw', `-iTCP:${port}`, '-Fun'], options, (_error, stdout) => resolve(stdout)),
  );
  let user = '';
  return output.split('\n').flatMap((line): OwnedSocket[] => {
    if (line.startsWith('u')) user = line.slice(1);
    const [, local, localPort, remote = '', remotePort] = /^n\[?(.+?)\]?:(\d+)->\[?(.+?)\]?:(\d+)$/.exec(line) ?? [];
    return local === undefined ? [] : [{ local: [local, Number(localPort)], remote: [remote, Number(remotePort)], user }];
  });
}
