import path from 'node:path';

import { z } from 'zod';

import { RECORDS, stdoutName } from '#contract/jobs/results-layout.ts';
import { Sha256 } from '#contract/primitives.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { outputPathProblem } from '#runtime/files/relative-path.ts';

import { readJsonArray } from './json-array-file.ts';

/** Reads the results folder that contract/jobs/results-layout.ts describes. */

export function receiptsIn(folder: string): string {
  return path.join(folder, RECORDS.receipts);
}

/** The names of files that hold a standard output. */
export const STDOUT_NAME = /^(result|shard-\d{6,})$/;

export function stdoutNameOf({ leaf, manifest }: Receipt): string {
  return stdoutName(leaf.shard, manifest.mergeModule !== null && leaf.shard === manifest.shards - 1);
}

const SafePath = z.string().refine((name) => outputPathProblem(name) === null);

/** The folder of a shard does not count toward the limits of a path. */
export const SavedPath = z.string().refine((name) => outputPathProblem(name.replace(/^shard-\d{6,}(\.failed)?\//, '')) === null);

const SavedFile = z.object({
  path: SafePath,
  savedAs: SavedPath,
  size: z.number().int().nonnegative(),
  sha256: Sha256,
  executable: z.boolean(),
});

/** The fields of an element of shards.json that say what was written. */
const SavedShard = z.object({
  job: z.string(),
  session: z.boolean().optional(),
  entered: z.boolean().optional(),
  device: z.string().nullish(),
  shard: z.number().int().nonnegative(),
  output: z.object({ sha256: Sha256 }).nullish(),
  stdout: z.string().regex(STDOUT_NAME).optional(),
  files: z.array(SavedFile).optional(),
  failedFiles: z.array(SavedFile).optional(),
});
export type SavedShard = z.infer<typeof SavedShard>;

/** The elements of a folder's shards.json. @throws if it is missing or is not one that CorpGrid wrote */
export async function* savedShardsIn(folder: string): AsyncGenerator<SavedShard> {
  for await (const element of readJsonArray(path.join(folder, RECORDS.shards))) yield SavedShard.parse(element);
}
