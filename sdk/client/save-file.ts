import { randomUUID } from 'node:crypto';
import type { Stats } from 'node:fs';
import { chmod, chown, mkdir, realpath, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { Refusal } from '#runtime/actor/errors.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';

import type { Readers } from './readers.ts';

/**
 * Writes a file atomically, and creates its folder. A file keeps its permissions and group, and a symbolic link is followed.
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
    const { mode, uid, gid } = found ?? (await statsOfNew(part));
    await writeFile(part, content, { mode: 0o600 });
    const group = found === null && typeof readers === 'number' ? readers : gid;
    // Only a member can set the group, and only root the owner. Some file systems have neither, nor a mode.
    await chown(part, -1, group).catch(() => undefined);
    const hasGroup = (await stat(part)).gid === group && (readers === 'everyone' || readers === group);
    const others = readers === 'everyone' ? mode & 0o007 : 0;
    await chmod(part, (mode & 0o700) | (mode & (hasGroup ? 0o070 : others << 3)) | others).catch(() => undefined);
    await chown(part, uid, -1).catch(() => undefined);
    await rename(part, file);
  } catch (error) {
    await rm(part, { force: true }).catch(() => undefined);
    throw error;
  }
}

/** What the umask and the folder give a new file. */
async function statsOfNew(file: string): Promise<Stats> {
  await writeFile(file, '');
  return stat(file).finally(() => rm(file));
}
