import { BlockList, isIPv4, type Socket } from 'node:net';

import { GridError } from '#runtime/errors.ts';
import { windowsSockets, windowsUserOf } from '#runtime/os/windows/socket-owners.ts';

import { type Endpoint, linuxSockets, macSockets } from './socket-owners.ts';

/** Loopback listeners that act with their user's key, but ask for none, accept only that user's connections. */

const SETTING = 'CORPGRID_ALLOW_UIDS';
/** Linux may skip a row if other sockets come and go while a table is read. */
const READS = 3;

/** Resolves to the refusal of an accepted connection, or to undefined if it may be served. Never rejects. */
export type PeerCheck = (socket: Socket) => Promise<GridError | undefined>;

/** Admits this process's user and those of CORPGRID_ALLOW_UIDS. @throws GridError BAD_CONFIGURATION */
export function localPeerCheck(platform = process.platform): PeerCheck {
  const others = process.env[SETTING] ?? '';
  if (others === 'all') return async () => undefined;
  if (!/^(\d+(,\d+)*)?$/.test(others)) {
    const fix = 'give numbers, such as 0,1001, or all';
    throw new GridError('BAD_CONFIGURATION', `${others} is not a list of user ids`, { path: SETTING, fix });
  }
  const allowed = [platform === 'win32' ? windowsUserOf(process.pid) : String(process.geteuid?.()), ...others.split(',')];
  const socketsAt = platform === 'win32' ? windowsSockets : platform === 'linux' ? linuxSockets : macSockets;
  return async ({ localAddress = '', localPort = 0, remoteAddress = '', remotePort = 0 }) => {
    let user: string | undefined;
    for (let read = 0; read < READS && user === undefined; read++) {
      const sockets = await socketsAt(remotePort);
      user = sockets.find(({ local, remote }) => isAt(local, remoteAddress, remotePort) && isAt(remote, localAddress, localPort))?.user;
    }
    if (user && allowed.includes(user)) return undefined;
    const message = user ? `This port belongs to another user than ${user}.` : 'This port cannot tell that the connection is its user’s.';
    const value = user && platform !== 'win32' ? `yours with ${SETTING}=${user}` : `every user of the machine with ${SETTING}=all`;
    return new GridError('FORBIDDEN', message, { fix: `Run the client as the port's user, who can also allow ${value}.` });
  };
}

function isAt([listed, listedPort]: Endpoint, address: string, port: number): boolean {
  if (address === '' || listedPort !== port) return false;
  const text = typeof listed === 'string' ? listed : addressOf(listed);
  // An IPv6 socket with a mapped address may be connected to an IPv4 listener. A BlockList equates the two forms.
  const known = new BlockList();
  known.addAddress(address, isIPv4(address) ? 'ipv4' : 'ipv6');
  return known.check(text, isIPv4(text) ? 'ipv4' : 'ipv6');
}

function addressOf(bytes: Buffer): string {
  return bytes.length === 4 ? bytes.join('.') : bytes.toString('hex').replaceAll(/.{4}(?=.)/g, '$&:');
}
