import { walkFolder } from '#agent/drivers/process/walk-folder.ts';

/** The size of the files below a folder; 0 if it does not exist. A file with several hard links counts once, and its holes do not count. */
export async function folderBytes(folder: string): Promise<number> {
  const linked = new Set<number>();
  let bytes = 0;
  await walkFolder(folder, (_path, stats) => {
    if (!stats.isFile() || linked.has(stats.ino)) return true;
    if (stats.nlink > 1) linked.add(stats.ino);
    bytes += Math.min(stats.size, stats.blocks * 512);
    return true;
  });
  return bytes;
}
