import { randomUUID } from 'node:crypto';
import { chmod, mkdir, realpath, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { Refusal } from '#runtime/actor/errors.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';

/**
 * Writes a file atomically, and creates its folder. A file keeps its permissions, and a symbolic link is followed.
 * A pipe, terminal or other device is written directly.
 *
 * @param option the option that named the file, for the error message
 * @param allowed the permissions that the file has at most
 * @throws GridError BAD_REQUEST if the file cannot be written; a `Refusal` from `content` is passed on
 */
export async function saveFile(file: string, content: string | AsyncIterable<Uint8Array>, option: string, allowed = 0o777): Promise<void> {
  try {
    await mkdir(path.dirname(file), { recursive: true });
    const found = await stat(file).catch(nullIfMissing);
    if (found === null) await replace(file, content, 0o666 & allowed, true);
    else if (found.isFile()) await replace(await realpath(file), content, found.mode & allowed, false);
    else await writeFile(file, content);
  } catch (cause) {
    if (Refusal.is(cause)) throw cause;
    throw new GridError('BAD_REQUEST', `cannot write ${file}: ${messageOf(cause)}`, {
      path: option,
      fix: 'choose a writable path with enough free space',
      cause,
    });
  }
}

async function replace(file: string, content: string | AsyncIterable<Uint8Array>, mode: number, usesUmask: boolean): Promise<void> {
  const part = `${file}.${randomUUID().slice(0, 8)}.part`;
  try {
    await writeFile(part, content, { mode });
    if (!usesUmask) await chmod(part, mode);
    await rename(part, file);
  } catch (error) {
    await rm(part, { force: true }).catch(() => undefined);
    throw error;
  }
}
