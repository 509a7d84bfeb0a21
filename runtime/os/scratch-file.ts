import { randomUUID } from 'node:crypto';
import { type FileHandle, open, rm } from 'node:fs/promises';
import path from 'node:path';

/** Opens a new file on the disk of `folder`. It has no name, so a killed process does not leave it behind. */
export async function openScratchFile(folder: string): Promise<FileHandle> {
  const name = path.join(folder, `.corpgrid-${randomUUID()}`);
  const file = await open(name, 'wx+', 0o600);
  await rm(name);
  return file;
}
