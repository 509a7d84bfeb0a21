import type { Endpoint, OwnedSocket } from '#runtime/net/socket-owners.ts';

import { OFFSETS, WIN } from './declarations.ts';
import { loadWin32, type Pointer } from './win32.ts';

/** TOKEN_USER, and the longest SID. */
const TOKEN_USER_BYTES = 128;
/** For the connections that open between two calls. */
const SPARE_BYTES = 64 * 1024;
const COUNT_BYTES = 4;

const { MIB_TCPROW_OWNER_PID: V4, MIB_TCP6ROW_OWNER_PID: V6 } = OFFSETS;
const FAMILIES = [
  { family: WIN.AF_INET, bytes: 4, local: V4.dwLocalAddr, remote: V4.dwRemoteAddr, ...V4 },
  { family: WIN.AF_INET6, bytes: 16, local: V6.ucLocalAddr, remote: V6.ucRemoteAddr, ...V6 },
];

/** The SID of a process's user. Undefined if the process has ended, or this one may not ask. */
export function windowsUserOf(pid: number): string | undefined {
  const win32 = loadWin32();
  const handle = win32.open('OpenProcess', WIN.PROCESS_QUERY_LIMITED_INFORMATION, 0, pid);
  const token: [Pointer] = [null];
  const text: [Pointer] = [null];
  const user = Buffer.alloc(TOKEN_USER_BYTES);
  const isKnown =
    handle !== null &&
    win32.call('OpenProcessToken', handle, WIN.TOKEN_QUERY, token) !== 0 &&
    win32.call('GetTokenInformation', token[0], WIN.TokenUser, user, user.length, [0]) !== 0 &&
    win32.call('ConvertSidToStringSidW', user.readBigUInt64LE(), text) !== 0;
  const sid = isKnown ? win32.koffi.decode.string16(text[0]) : undefined;
  win32.call('LocalFree', text[0]);
  for (const each of [token[0], handle]) if (each !== null) win32.call('CloseHandle', each);
  return sid;
}

function tableOf(family: number): Buffer {
  const win32 = loadWin32();
  const size: [number] = [0];
  win32.call('GetExtendedTcpTable', null, size, 0, family, WIN.TCP_TABLE_OWNER_PID_CONNECTIONS, 0);
  const table = Buffer.alloc(size[0] + SPARE_BYTES);
  const error = win32.call('GetExtendedTcpTable', table, [table.length], 0, family, WIN.TCP_TABLE_OWNER_PID_CONNECTIONS, 0);
  return error === 0 ? table : Buffer.alloc(COUNT_BYTES);
}

/** The connected sockets at this port, with their users. */
export function windowsSockets(port: number): OwnedSocket[] {
  return FAMILIES.flatMap(({ family, bytes, local, remote, dwLocalPort, dwRemotePort, dwOwningPid }) => {
    const table = tableOf(family);
    // The process id is the last member of a row.
    const rows = Array.from({ length: table.readUInt32LE() }, (_, n) => table.subarray(COUNT_BYTES + n * (dwOwningPid + 4)));
    return rows.flatMap((row): OwnedSocket[] => {
      const endAt = (address: number, at: number): Endpoint => [row.subarray(address, address + bytes), row.readUInt16BE(at)];
      const user = row.readUInt16BE(dwLocalPort) === port ? windowsUserOf(row.readUInt32LE(dwOwningPid)) : undefined;
      return user === undefined ? [] : [{ local: endAt(local, dwLocalPort), remote: endAt(remote, dwRemotePort), user }];
    });
  });
}
