import { lstat } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { KEPT_RECORD, RECORDS } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { Sha256 } from '#contract/primitives.ts';
import { Receipt } from '#contract/receipts/receipt.ts';
import { GridError } from '#runtime/errors.ts';

import { readJsonArray } from './json-array-file.ts';
import { SavedPath, savedShardsIn, STDOUT_NAME, stdoutNameOf } from './results-folder.ts';

const Partial = z.object({ job: z.string(), outputs: z.array(z.string().regex(STDOUT_NAME)) });

/** An element of the record of kept files. */
const KeptFile = z.object({ job: z.string(), savedAs: SavedPath, sha256: Sha256.nullable(), session: z.literal(true).optional() });
export type KeptFile = z.infer<typeof KeptFile>;

/** What one download wrote into a folder. */
export interface Download {
  readonly job: string;
  /** A person has made the files. Version 0.3.0 recorded only that someone had entered the job. */
  readonly isSession: boolean;
  /** `run --local` has made the files. */
  readonly isLocal: boolean;
  /** The SHA-256 of each output by its relative path. It is null where a client up to data format 2 recorded none. */
  readonly files: ReadonlyMap<string, string | null>;
}

export function fileExistsError(folder: string, name: string, why = 'exists and was not written by CorpGrid', job = 'JOB'): GridError {
  return new GridError('BAD_REQUEST', `${path.join(folder, name)} ${why}`, {
    path: '--out',
    fix: `move it away, or name another folder: corpgrid results ${shortId(job)} --wait --out DIR`,
  });
}

/** The outputs of earlier jobs that the latest download left in place. @throws if the record is damaged */
export async function* keptFilesIn(folder: string): AsyncGenerator<KeptFile> {
  const file = path.join(folder, KEPT_RECORD);
  if ((await lstat(file).catch(() => null)) !== null) for await (const element of readJsonArray(file)) yield KeptFile.parse(element);
}

/**
 * The downloads whose outputs a folder has according to its records, oldest first.
 *
 * @throws GridError BAD_REQUEST if a file has the name of a record, such as shards.json, but CorpGrid did not write it
 */
export async function downloadsIn(folder: string): Promise<Download[]> {
  const jobs = new Map<string, Map<string, string | null>>();
  const sessions = new Set<string>();
  const onGrid = new Set<string>();
  const filesOf = (job: string): Map<string, string | null> => jobs.get(job) ?? jobs.set(job, new Map()).get(job) ?? new Map();

  async function read(name: string, consume: (file: string) => Promise<void>): Promise<void> {
    const file = path.join(folder, name);
    const stats = await lstat(file).catch(() => null);
    if (stats === null) return;
    if (!stats.isFile()) throw fileExistsError(folder, name);
    await consume(file).catch(() => {
      throw fileExistsError(folder, name);
    });
  }

  await read(KEPT_RECORD, async () => {
    for await (const { job, savedAs, sha256, session } of keptFilesIn(folder)) {
      filesOf(job).set(savedAs, sha256);
      if (session) sessions.add(job);
    }
  });
  let hasShards = false;
  let latest: string | undefined;
  await read(RECORDS.shards, async () => {
    for await (const { job, shard, stdout, output, files = [], failedFiles = [], session, entered, device } of savedShardsIn(folder)) {
      hasShards = true;
      if (device !== null) onGrid.add(job);
      latest = job;
      // A session has one shard.
      if ((session ?? entered) === true && shard === 0 && stdout === undefined) sessions.add(job);
      else sessions.delete(job);
      if (stdout !== undefined) filesOf(job).set(stdout, output?.sha256 ?? null);
      for (const { savedAs, sha256 } of [...files, ...failedFiles]) filesOf(job).set(savedAs, sha256);
    }
  });
  // Clients of data format 1 wrote no shards.json, so the other two records name their outputs.
  await read(RECORDS.receipts, async (file) => {
    for await (const element of readJsonArray(file)) {
      const receipt = Receipt.parse(element);
      if (hasShards) return;
      filesOf(receipt.manifest.job).set(stdoutNameOf(receipt), receipt.leaf.output.sha256);
    }
  });
  await read(RECORDS.partial, async (file) => {
    for await (const element of readJsonArray(file)) {
      const { job, outputs } = Partial.parse(element);
      if (!hasShards) for (const name of outputs) filesOf(job).set(name, null);
    }
  });
  return Array.from(jobs, ([job, files]) => ({ job, files, isSession: sessions.has(job), isLocal: job === latest && !onGrid.has(job) }));
}
