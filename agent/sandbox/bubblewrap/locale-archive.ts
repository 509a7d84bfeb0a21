import { execFile } from 'node:child_process';
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { chmod, copyFile, mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { MIB } from '#contract/primitives.ts';
import { LOCALES } from '#runtime/os/locale-files.ts';

import { mirror } from './system-view.ts';

/**
 * Distributions keep the sandbox's locale, C.UTF-8, outside glibc's archive of locales. Nearly every program then starts with 28 calls of
 * `open` instead of one, and each waits for the supervisor. So a sandbox gets a copy of the archive to which that locale was added.
 */

const ARCHIVE = 'locale-archive';
const OWN_LOCALE = 'C.utf8';
/** With more locales, the copy and the mounts would delay the start of a sandbox. */
const MAX_ARCHIVE_BYTES = 8 * MIB;
const MAX_FOLDERS = 8;

let cached: { readonly stamp: string; readonly bytes: Buffer } | undefined;

/**
 * Writes the archive below `folder`, and returns the arguments with which bubblewrap mounts it. They are empty if the machine has too many
 * locales, or no `localedef`.
 */
export async function localeMounts(folder: string, locales = LOCALES): Promise<string[]> {
  try {
    if (realpathSync(locales) !== locales) return [];
    const others = readdirSync(locales).filter((name) => name !== ARCHIVE);
    const original = statSync(path.join(locales, ARCHIVE), { throwIfNoEntry: false });
    if (others.length > MAX_FOLDERS || (original?.size ?? 0) > MAX_ARCHIVE_BYTES) return [];
    const stamp = [locales, original?.ctimeMs, statSync(path.join(locales, OWN_LOCALE)).ctimeMs].join();
    const copy = path.join(folder, LOCALES, ARCHIVE);
    await mkdir(path.dirname(copy), { recursive: true });
    if (cached?.stamp === stamp) await writeFile(copy, cached.bytes);
    else {
      if (original !== undefined) await copyFile(path.join(locales, ARCHIVE), copy);
      const args = ['--quiet', '--prefix', folder, '--add-to-archive', path.join(locales, OWN_LOCALE)];
      await promisify(execFile)('/usr/bin/localedef', args, { env: {}, timeout: 10_000 });
      cached = { stamp, bytes: await readFile(copy) };
    }
    await chmod(copy, 0o644);
    const kept = others.flatMap((name) => mirror(path.join(locales, name)));
    return ['--tmpfs', locales, ...kept, '--ro-bind', copy, path.join(locales, ARCHIVE), '--remount-ro', locales];
  } catch {
    return [];
  }
}
