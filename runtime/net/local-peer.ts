import { readFile } from 'node:fs/promises';
import { BlockList, isIPv4, type Socket } from 'node:net';
import { endianness } from 'node:os';

import { GridError } from '#runtime/errors.ts';

/** Loopback listeners that act with their user's key, but ask for none, accept only that user's connections. */

const SETTING = 'CORPGRID_ALLOW_UIDS';
const TABLES = ['/proc/self/net/tcp', '/proc/self/net/tcp6'];
/** The kernel may skip a row if other sockets come and go while a table is read. */
const READS = 3;

/** Resolves to the refusal of an accepted connection, or to undefined if it may be served. Never rejects. */
export type PeerCheck = (socket: Socket) => Promise<GridError | undefined>;

/** Admits this process's user and those of CORPGRID_ALLOW_UIDS. Systems other than Linux admit all. @throws GridError BAD_CONFIGURATION */
export function localPeerCheck(): PeerCheck {
  if (process.platform !== 'linux') return async () => undefined;
  const others = process.env[SETTING] ?? '';
  if (!/^(\d+(,\d+)*)?$/.test(others))
    throw new GridError('BAD_CONFIGURATION', `${others} is not a list of user ids`, { path: SETTING, fix: 'give numbers, such as 0,1001' });
  const allowed = [process.geteuid?.(), ...(others.match(/\d+/g) ?? []).map(Number)];
  return async (socket) => {
    let uid: number | undefined;
    for (let read = 0; read < READS && uid === undefined; read++) uid = await peerUid(socket);
    if (uid === undefined) return new GridError('FORBIDDEN', 'The user of this connection cannot be found in /proc/net/tcp.');
    if (allowed.includes(uid)) return undefined;
    return new GridError('FORBIDDEN', `This port belongs to another user than ${uid}.`, {
      fix: `Run the client as the port's user, who can also allow yours with ${SETTING}=${uid}.`,
    });
  };
}

/** The owner of the connection's other end. An IPv6 socket with a mapped address may be connected to an IPv4 listener. */
async function peerUid({ localAddress, localPort, remoteAddress, remotePort }: Socket): Promise<number | undefined> {
  const port = `${remotePort?.toString(16).toUpperCase()} `;
  for (const table of TABLES) {
    const rows = (await readFile(table, 'latin1').catch(() => '')).split('\n');
    for (const row of rows.filter((text) => text.includes(port))) {
      const [, local = '', remote = '', , , , , uid, , inode] = row.trim().split(/\s+/);
      // A socket that its process has closed has no inode, and may be listed as root's.
      const hasOwner = inode !== '0' || uid !== '0';
      if (hasOwner && isEndpoint(local, remoteAddress, remotePort) && isEndpoint(remote, localAddress, localPort)) return Number(uid);
    }
  }
  return undefined;
}

/** `listed` is ADDRESS:PORT in hex. The address consists of 32-bit words in the machine's byte order. */
function isEndpoint(listed: string, address: string | undefined, port: number | undefined): boolean {
  const [hex = '', listedPort = ''] = listed.split(':');
  if (address === undefined || Number.parseInt(listedPort, 16) !== port) return false;
  const bytes = Buffer.from(hex, 'hex');
  if (endianness() === 'LE') bytes.swap32();
  // A BlockList equates an IPv4 address with its mapped form.
  const known = new BlockList();
  known.addAddress(address, isIPv4(address) ? 'ipv4' : 'ipv6');
  return bytes.length === 4 ? known.check(bytes.join('.')) : known.check(bytes.toString('hex').replaceAll(/.{4}(?=.)/g, '$&:'), 'ipv6');
}
