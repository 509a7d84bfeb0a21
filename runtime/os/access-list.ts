import { chmodSync, type Stats } from 'node:fs';
import path from 'node:path';

import { loadKoffi } from './koffi.ts';
import { loadWin32, mustCall } from './windows/win32.ts';
import { WIN } from './windows/declarations.ts';

/** Reads and writes the access control lists of files. A file without a POSIX list has the three entries of its mode. */

export const TAG = { owner: 0x01, user: 0x02, ownGroup: 0x04, group: 0x08, mask: 0x10, others: 0x20 } as const;

export interface AccessEntry {
  readonly tag: number;
  /** Read is 4, write is 2 and execute is 1. */
  readonly permissions: number;
  readonly id: number;
}

const POSIX_LIST = 'system.posix_acl_access';
const NFS_LIST = 'system.nfs4_acl';
/** Linux stores a version of four bytes, and then eight bytes for each entry. */
const VERSION = Buffer.of(2, 0, 0, 0);
const ENTRY_BYTES = 8;
const COPYFILE_ACL = 1;
const buffer = Buffer.alloc(64 * 1024);

const functions = new Map<string, (...args: unknown[]) => number>();
function libc(declaration: string): (...args: unknown[]) => number {
  const bound = functions.get(declaration) ?? loadKoffi().load(null).func(declaration);
  functions.set(declaration, bound);
  return bound;
}

function attributeOf(file: string, name: string): Buffer | null {
  if (process.platform !== 'linux') return null;
  const length = libc('long getxattr(const char *, const char *, void *, size_t)')(file, name, buffer, buffer.length);
  return length < 0 ? null : buffer.subarray(0, length);
}

function setAttribute(file: string, name: string, value: Buffer): void {
  if (libc('int setxattr(const char *, const char *, const void *, size_t, int)')(file, name, value, value.length, 0) < 0)
    throw new Error(`its access control list cannot be set (error ${loadKoffi().errno()})`);
}

/** The entries of the owner and of the own group have the ids of `stats`. */
export function accessListOf(file: string, { mode, uid, gid }: Stats): AccessEntry[] {
  const list = attributeOf(file, POSIX_LIST);
  if (list === null)
    return [
      { tag: TAG.owner, permissions: (mode >> 6) & 7, id: uid },
      { tag: TAG.ownGroup, permissions: (mode >> 3) & 7, id: gid },
      { tag: TAG.others, permissions: mode & 7, id: 0 },
    ];
  return Array.from({ length: (list.length - VERSION.length) / ENTRY_BYTES }, (_, n) => {
    const at = VERSION.length + n * ENTRY_BYTES;
    const tag = list.readUInt16LE(at);
    const id = tag === TAG.owner ? uid : tag === TAG.ownGroup ? gid : list.readUInt32LE(at + 4);
    return { tag, permissions: list.readUInt16LE(at + 2), id };
  });
}

/** Also removes the entries that the file has inherited from its folder. */
export function setAccessList(file: string, entries: readonly AccessEntry[]): void {
  if (entries.some(({ tag }) => tag === TAG.mask) || attributeOf(file, POSIX_LIST) !== null) {
    const encoded = entries.map(({ tag, permissions, id }) => Buffer.from(Uint32Array.of(tag | (permissions << 16), id).buffer));
    return setAttribute(file, POSIX_LIST, Buffer.concat([VERSION, ...encoded]));
  }
  try {
    chmodSync(file, Number.parseInt(entries.map(({ permissions }) => permissions).join(''), 8));
  } catch {
    // Some file systems have no modes.
  }
}

/** Copies the list of macOS, Windows or NFS 4, which `accessListOf` does not read. */
export function copyOtherAccessList(from: string, to: string): void {
  const list = attributeOf(from, NFS_LIST);
  if (list !== null) setAttribute(to, NFS_LIST, list);
  if (process.platform === 'darwin' && libc('int copyfile(const char *, const char *, void *, uint32_t)')(from, to, null, COPYFILE_ACL) < 0)
    throw new Error(`its access control list cannot be copied (error ${loadKoffi().errno()})`);
  if (process.platform !== 'win32') return;
  const win32 = loadWin32();
  const kind = WIN.DACL_SECURITY_INFORMATION;
  // FAT has no lists.
  if (win32.call('GetFileSecurityW', path.toNamespacedPath(from), kind, buffer, buffer.length, [0]) !== 0)
    mustCall(win32, 'SetFileSecurityW', path.toNamespacedPath(to), kind, buffer);
}
