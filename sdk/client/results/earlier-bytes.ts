import { lstat, readdir } from 'node:fs/promises';
import path from 'node:path';

import type { ShardAttachment } from '#contract/api/shard-reports.ts';
import { type ByteFile, concatFiles } from '#contract/gguf/gguf-writer.ts';
import { diskFile } from '#runtime/files/disk-file.ts';

import { historyOf, type RecordedShard } from './folder-history.ts';

/** The files on this machine that probably have chunks of a large output. The files of one output are joined in its order. */

async function joined(files: readonly string[]): Promise<ByteFile> {
  const found: ByteFile[] = [];
  for (const file of files) {
    const stats = await lstat(file).catch(() => null);
    if (stats?.isFile() === true) found.push(diskFile(file, stats.size));
  }
  return concatFiles(found);
}

const namesIn = (folder: string): Promise<string[]> => readdir(folder).catch(() => []);

/** The longest partial output of the interrupted downloads. Each has a folder in `tries`, with files numbered in their order. */
export async function interruptedIn(tries: string): Promise<ByteFile> {
  let longest = concatFiles([]);
  for (const name of await namesIn(tries)) {
    const numbers = (await namesIn(path.join(tries, name))).sort((a, b) => Number(a) - Number(b));
    const left = await joined(numbers.map((number) => path.join(tries, name, number)));
    if (left.size > longest.size) longest = left;
  }
  return longest;
}

/** Returns a function that gives the stdout or the files of a shard with this index that the last download saved in the folder. */
export function savedOutputsIn(folder: string): (shard: number, kind: ShardAttachment['kind']) => Promise<ByteFile> {
  const read = async () => new Map((await historyOf(folder)).latest.map((element) => [element.shard, element]));
  let saved: ReturnType<typeof read> | undefined;
  return async (shard, kind) => {
    const { stdout = [], files = [] } = (await (saved ??= read().catch(() => new Map<number, RecordedShard>()))).get(shard) ?? {};
    const names = kind === 'stdout' ? [stdout].flat() : files.map(({ savedAs }) => savedAs);
    return joined(names.map((name) => path.join(folder, name)));
  };
}
