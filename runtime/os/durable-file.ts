import { closeSync, fsync, openSync } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { rename } from './rename.ts';
import { syncFolder } from './sync-folder.ts';

/** The suffix of a temporary file, which a crash may leave behind. */
const UNFINISHED = '.new';

/**
 * Writes or replaces a file so that a crash leaves either the old or the new content, and the new one survives power loss. If the disk is
 * full, no new file remains.
 */
export async function writeDurably(file: string, content: string | Uint8Array): Promise<void> {
  await replaceFile(file, content);
  await syncFolder(path.dirname(file));
}

/** Like `writeDurably`, but the old content may return after a power loss until the folder is flushed. If it rejects, the old content stays. */
export async function replaceFile(file: string, content: string | Uint8Array): Promise<void> {
  const temporary = `${file}${UNFINISHED}`;
  try {
    const handle = await open(temporary, 'w', 0o600);
    try {
      await handle.writeFile(content);
      await handle.sync();
    } finally {
      await handle.close();
    }
    await rename(temporary, file);
  } catch (error) {
    // Report the original error, not that of the cleanup.
    await rm(temporary, { force: true }).catch(() => undefined);
    throw error;
  }
}

/** Flushes a file that another process wrote to disk. */
export async function syncFile(file: string): Promise<void> {
  const descriptor = openSync(file, 'r+');
  await promisify(fsync)(descriptor).finally(() => closeSync(descriptor));
}
