import { copyFile, link, rm } from 'node:fs/promises';
import path from 'node:path';

export async function linkOrCopy(from: string, to: string): Promise<void> {
  await link(from, to).catch(() => copyFile(from, to));
}

/**
 * Returns a function that makes `folder` hold exactly the given files, by name. A file that it already holds under that name stays.
 *
 * @param place creates a file from its source
 */
export function fileProvider(folder: string, place = linkOrCopy): (files: ReadonlyMap<string, string>) => Promise<void> {
  const held = new Set<string>();
  return async (files) => {
    for (const name of held) {
      if (files.has(name)) continue;
      await rm(path.join(folder, name));
      held.delete(name);
    }
    for (const [name, source] of files) {
      if (held.has(name)) continue;
      await place(source, path.join(folder, name));
      held.add(name);
    }
  };
}
