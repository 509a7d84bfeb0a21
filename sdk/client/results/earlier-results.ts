import { lstat, rm, rmdir } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { RECORDS, type SavedFile } from '#contract/jobs/results-layout.ts';
import { Receipt } from '#contract/receipts/receipt.ts';
import { GridError } from '#runtime/errors.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { readJsonArray } from './json-array-file.ts';
import { savedShardsIn, STDOUT_NAME, stdoutNameOf } from './results-folder.ts';

const Partial = z.object({ job: z.string(), outputs: z.array(z.string().regex(STDOUT_NAME)) });

/** What an earlier download wrote into a folder. Only these files may be replaced or deleted. */
export interface EarlierResults {
  /** Relative paths of outputs. A declared output that was edited since is not among them: it is the user's now. */
  readonly files: ReadonlySet<string>;
  readonly job: string | null;
}

export function fileExistsError(folder: string, name: string): GridError {
  return new GridError('BAD_REQUEST', `${path.join(folder, name)} exists and was not written by CorpGrid`, {
    path: '--out',
    fix: 'move it away, or name another folder',
  });
}

/** @throws GridError BAD_REQUEST if a file with the name of a record is not one */
export async function readEarlierResults(folder: string): Promise<EarlierResults> {
  const stdouts = new Set<string>();
  const declared: SavedFile[] = [];
  let job: string | null = null;

  async function read(name: string, consume: (file: string) => Promise<void>): Promise<void> {
    const file = path.join(folder, name);
    const stats = await lstat(file).catch(() => null);
    if (stats === null) return;
    if (!stats.isFile()) throw fileExistsError(folder, name);
    await consume(file).catch(() => {
      throw fileExistsError(folder, name);
    });
  }

  await read(RECORDS.shards, async () => {
    for await (const shard of savedShardsIn(folder)) {
      job = shard.job;
      if (shard.stdout !== undefined) stdouts.add(shard.stdout);
      for (const file of shard.files ?? []) declared.push(file);
    }
  });
  // Released clients wrote no shards.json, so the other two records name their outputs.
  const hasShards = job !== null;
  await read(RECORDS.receipts, async (file) => {
    for await (const element of readJsonArray(file)) {
      const receipt = Receipt.parse(element);
      if (hasShards) return;
      job = receipt.manifest.job;
      stdouts.add(stdoutNameOf(receipt));
    }
  });
  await read(RECORDS.partial, async (file) => {
    for await (const element of readJsonArray(file)) {
      const partial = Partial.parse(element);
      job ??= partial.job;
      for (const name of partial.outputs) stdouts.add(name);
    }
  });

  const files = new Set<string>();
  for (const name of stdouts) if ((await lstat(path.join(folder, name)).catch(() => null))?.isFile() === true) files.add(name);
  const isFolder = realFolders(folder);
  for (const { savedAs, sha256 } of declared) {
    if (!(await isFolder(parentsOf(savedAs)))) continue;
    const found = await describeFile(path.join(folder, savedAs), savedAs).catch(() => null);
    if (found?.sha256 === sha256) files.add(savedAs);
  }
  return { files, job };
}

/** Returns a test of whether these paths, outermost first, are all folders and none is a link. */
function realFolders(folder: string): (names: readonly string[]) => Promise<boolean> {
  const known = new Set<string>();
  return async (names) => {
    for (const name of names) {
      if (!known.has(name) && (await lstat(path.join(folder, name)).catch(() => null))?.isDirectory() !== true) return false;
      known.add(name);
    }
    return true;
  };
}

/** Deletes the earlier outputs, and the folders that this leaves empty. */
export async function removeEarlierResults(folder: string, { files }: EarlierResults): Promise<void> {
  for (const name of files) await rm(path.join(folder, name), { force: true });
  const parents = new Set([...files].flatMap(parentsOf));
  for (const name of [...parents].sort((a, b) => b.length - a.length)) await rmdir(path.join(folder, name)).catch(() => {});
}
