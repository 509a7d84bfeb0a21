import { z } from 'zod';

import { RECORDS, stdoutName } from '#contract/jobs/results-layout.ts';
import { Sha256 } from '#contract/primitives.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { path } from '#runtime/files/file-platform.ts';
import { outputPathProblem } from '#runtime/files/relative-path.ts';

/** Reads the results folder that contract/jobs/results-layout.ts describes. */

export function receiptsIn(folder: string): string {
  return path.join(folder, RECORDS.receipts);
}

/** The names of files that hold a shard's output. */
export const STDOUT_NAME = /^(result|shard-\d{6,})$/;

export function stdoutNameOf({ leaf, manifest }: Receipt): string {
  return stdoutName(leaf.shard, manifest.mergeModule !== null && leaf.shard === manifest.shards - 1);
}

const SafePath = z.string().refine((name) => outputPathProblem(name) === null);

/** The folders that a download puts before a path do not count toward the limits of its length and depth. */
export const SavedPath = z.string().refine((name) => name.split('/').every((part) => outputPathProblem(part) === null));

const Place = z.object({ path: SafePath, savedAs: SavedPath });
const Mode = z.int().optional();
const SavedFile = Place.extend({
  size: z.int().nonnegative(),
  sha256: Sha256,
  executable: z.boolean(),
  mode: Mode,
  isLink: z.literal(true).optional(),
});

/** The fields of an element of shards.json that say what was written. */
export const SavedShard = z.object({
  job: z.string(),
  session: z.boolean().optional(),
  entered: z.boolean().optional(),
  device: z.string().nullish(),
  shard: z.int().nonnegative(),
  input: z.object({ file: z.string().optional() }).optional().catch(undefined),
  output: z.object({ sha256: Sha256 }).nullish(),
  attachment: z.object({ sha256: Sha256, kind: z.enum(['files', 'stdout']), agreed: z.array(z.string()).optional() }).optional(),
  stdout: z
    .string()
    .regex(/^(result|shard-\d{6,}(\.stdout)?)$/)
    .optional(),
  files: z.array(SavedFile).optional(),
  failedFiles: z.array(SavedFile).optional(),
  links: z.array(Place.extend({ target: z.string() })).optional(),
  folders: z.array(Place.extend({ mode: Mode, isLink: SavedFile.shape.isLink })).optional(),
  deleted: z.array(SafePath).optional(),
});
export type SavedShard = z.infer<typeof SavedShard>;
