import { linkSync } from 'node:fs';
import { copyFile, rm, stat } from 'node:fs/promises';
import path from 'node:path';

import { shareEventLoop } from '#runtime/files/small-files.ts';

export async function linkOrCopy(from: string, to: string): Promise<void> {
  await shareEventLoop();
  try {
    linkSync(from, to);
  } catch {
    await copyFile(from, to);
  }
}

/**
 * Returns a function that makes `folder` hold exactly the given files, by name. A file that it already holds from the same source stays.
 *
 * @param place creates a file from its source
 */
export function fileProvider(folder: string, place = linkOrCopy): (files: ReadonlyMap<string, string>) => Promise<void> {
  const held = new Map<string, string>();
  return async (files) => {
    for (const name of held.keys()) {
      if (files.has(name)) continue;
      await rm(path.join(folder, name), { force: true });
      held.delete(name);
    }
    for (const [name, source] of files) {
      // A source that was damaged has been fetched again.
      const { ino, mtimeMs } = await stat(source);
      const version = `${ino} ${mtimeMs}`;
      if (held.get(name) === version) continue;
      if (held.delete(name)) await rm(path.join(folder, name), { force: true });
      await place(source, path.join(folder, name));
      held.set(name, version);
    }
  };
}
