import { randomUUID } from 'node:crypto';
import type { Stats } from 'node:fs';
import { mkdir, open, realpath, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';

import { Refusal } from '#runtime/actor/errors.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { type AccessEntry, accessListOf, copyOtherAccessList, setAccessList, TAG } from '#runtime/os/access-list.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';

import { limitedTo, type Readers } from './readers.ts';

/**
 * Writes a file atomically, and creates its folder. A file keeps its permissions, access control list and group, and a symbolic link is followed.
 * A pipe, terminal or other device is written directly.
 *
 * @param option the option that named the file, for the error message
 * @param readers the file loses the permissions of all others
 * @throws GridError BAD_REQUEST if the file cannot be written; a `Refusal` from `content` is passed on
 */
export async function saveFile(
  file: string,
  content: string | AsyncIterable<Uint8Array>,
  option: string,
  readers: Readers = 'everyone',
): Promise<void> {
  try {
    await mkdir(path.dirname(file), { recursive: true });
    const found = await stat(file).catch(nullIfMissing);
    if (found?.isFile() === false) await writeFile(file, content);
    else await replace(found === null ? file : await realpath(file), content, found, readers);
  } catch (cause) {
    if (Refusal.is(cause)) throw cause;
    throw new GridError('BAD_REQUEST', `cannot write ${file}: ${messageOf(cause)}`, {
      path: option,
      fix: 'choose a writable path with enough free space',
      cause,
    });
  }
}

async function replace(file: string, content: string | AsyncIterable<Uint8Array>, found: Stats | null, readers: Readers): Promise<void> {
  const part = `${file}.${randomUUID().slice(0, 8)}.part`;
  try {
    const { uid, gid, list } =
      found === null ? await accessOfNew(part, readers) : { uid: found.uid, gid: found.gid, list: accessListOf(file, found) };
    await using handle = await open(part, 'wx', 0o600);
    // Only a member can set the group, and only root the owner. Some file systems have neither.
    await handle.chown(-1, gid).catch(() => undefined);
    const group = (await handle.stat()).gid;
    const others = list.find(({ tag }) => tag === TAG.others)?.permissions ?? 0;
    const own = list.map((entry) => {
      if (entry.tag !== TAG.ownGroup) return entry;
      return { ...entry, id: group, permissions: group === gid ? entry.permissions : entry.permissions & others };
    });
    const limited = limitedTo(own, readers);
    setAccessList(part, limited);
    // A list of NFS 4 would restore the mode.
    if (found !== null && (process.platform !== 'linux' || isDeepStrictEqual(limited, list))) copyOtherAccessList(file, part);
    await handle.chown(uid, -1).catch(() => undefined);
    await writeFile(handle, content);
    await handle.close();
    await rename(part, file);
  } catch (error) {
    await rm(part, { force: true }).catch(() => undefined);
    throw error;
  }
}

/** What the umask and the folder give a new file. It gets a group of the `readers`, if its own is none of them. */
async function accessOfNew(file: string, readers: Readers): Promise<{ uid: number; gid: number; list: AccessEntry[] }> {
  await writeFile(file, '');
  try {
    const stats = await stat(file);
    const groups = readers === 'everyone' ? [] : [...readers].flatMap((name) => /^group:(\d+)$/.exec(name)?.[1] ?? []).map(Number);
    return { uid: stats.uid, gid: groups.includes(stats.gid) ? stats.gid : (groups[0] ?? stats.gid), list: accessListOf(file, stats) };
  } finally {
    await rm(file);
  }
}
