import path from 'node:path';

import { z } from 'zod';

import { Sha256 } from '#contract/primitives.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { outputPathProblem } from '#runtime/files/relative-path.ts';

import { readJsonArray } from './json-array-file.ts';

/**
 * The folder that `results` and `run` write, and that `verify` checks.
 *
 *   shard-000123     a shard's standard output; `result` for a merge shard
 *   small/a.mp4      a declared output, at its own path, or below `shard-000123/` if that path is taken
 *   shards.json      each shard's input, outcome, usage and files
 *   receipts.json    the receipts of the shards that have a result, if the job was sealed
 *   partial.json     in place of the receipts, for a job that was stopped: which outputs are there and which are missing
 */

export const RECORDS = { shards: 'shards.json', receipts: 'receipts.json', partial: 'partial.json' } as const;

export function receiptsIn(folder: string): string {
  return path.join(folder, RECORDS.receipts);
}

/** The names of files that hold a standard output. */
export const STDOUT_NAME = /^(result|shard-\d{6,})$/;

export function shardName(shard: number): string {
  return `shard-${String(shard).padStart(6, '0')}`;
}

export function stdoutName(shard: number, isMerge: boolean): string {
  return isMerge ? 'result' : shardName(shard);
}

export function stdoutNameOf({ leaf, manifest }: Receipt): string {
  return stdoutName(leaf.shard, manifest.mergeModule !== null && leaf.shard === manifest.shards - 1);
}

const SafePath = z.string().refine((name) => outputPathProblem(name) === null);

/** A declared output: `path` is its name in the shard's working directory, and `savedAs` its place in the folder. */
const SavedFile = z.object({
  path: SafePath,
  // The folder of a shard does not count toward the limits of a path.
  savedAs: z.string().refine((name) => outputPathProblem(name.replace(/^shard-\d{6,}\//, '')) === null),
  size: z.number().int().nonnegative(),
  sha256: Sha256,
  executable: z.boolean(),
});
export type SavedFile = z.infer<typeof SavedFile>;

/** The fields of an element of shards.json that say what was written. */
const SavedShard = z.object({
  job: z.string(),
  shard: z.number().int().nonnegative(),
  stdout: z.string().regex(STDOUT_NAME).optional(),
  files: z.array(SavedFile).optional(),
});
export type SavedShard = z.infer<typeof SavedShard>;

/** The elements of a folder's shards.json. @throws if it is missing or is not one that CorpGrid wrote */
export async function* savedShardsIn(folder: string): AsyncGenerator<SavedShard> {
  for await (const element of readJsonArray(path.join(folder, RECORDS.shards))) yield SavedShard.parse(element);
}
