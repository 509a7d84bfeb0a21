import { z } from 'zod';

import { EARLIER_FOLDER, KEPT_RECORD, RECORDS } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { Sha256 } from '#contract/primitives.ts';
import { Receipt } from '#contract/receipts/receipt.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { existsSync, lstatSync, path } from '#runtime/files/file-platform.ts';

import { readJsonArray } from './json-array-file.ts';
import { receiptsIn, SavedPath, SavedShard, STDOUT_NAME, stdoutNameOf } from './results-folder.ts';

/** What the downloads into a folder have written, according to its records. Browser-safe. */

const Partial = z.object({ job: z.string(), outputs: z.array(z.string().regex(STDOUT_NAME)) });
const KeptFile = z.object({ savedAs: SavedPath, sha256: Sha256.nullable() });
const KeptElement = KeptFile.extend({ job: z.string(), session: z.boolean().optional() });

const RecordedShard = SavedShard.extend({
  /** Files that no receipt covers at their place, such as those that were moved aside. */
  kept: z.array(KeptFile).optional(),
  /** The places that no longer have what was written for this shard. */
  gone: z.array(SavedPath).optional(),
  /** The download has brought the job's receipts. */
  isSealed: z.boolean().optional(),
  /** The modification time that the download gave its files, in ms. */
  savedAt: z.number().optional(),
});
export type RecordedShard = z.infer<typeof RecordedShard>;

export interface FolderHistory {
  /** Oldest first. */
  readonly earlier: readonly RecordedShard[];
  readonly latest: readonly RecordedShard[];
}

/** A path that a download wrote. A file has `sha256`, which is null where a client up to data format 2 recorded none. */
export interface Written {
  readonly savedAs: string;
  readonly sha256?: string | null;
  readonly size?: number;
  /** Of a link. */
  readonly target?: string;
}

/** The paths that were written for a shard, and that no later download has replaced. */
export function writtenFor(shard: RecordedShard): Written[] {
  const { stdout, output, attachment, files = [], failedFiles = [], links = [], folders = [], kept = [] } = shard;
  const printed = attachment?.kind === 'stdout' ? attachment : output;
  const stdouts = stdout === undefined ? [] : [{ savedAs: stdout, sha256: printed?.sha256 ?? null }];
  const gone = new Set(shard.gone);
  return [...stdouts, ...files, ...failedFiles, ...links, ...folders, ...kept].filter(({ savedAs }) => !gone.has(savedAs));
}

export const EARLIER_SHARDS = `${EARLIER_FOLDER}/${RECORDS.shards}`;
/** Replaced files, named after their hashes. A receipt signs a shard's files together, so it needs them to prove the others. */
export const REPLACED_FILES = `${EARLIER_FOLDER}/replaced`;

export function earlierReceiptsOf(job: string): string {
  return `${EARLIER_FOLDER}/${encodeURIComponent(job)}.receipts.json`;
}

export function fileExistsError(folder: string, name: string, job: string): GridError {
  return new GridError('BAD_REQUEST', `${path.join(folder, name)} exists and was not written by CorpGrid`, {
    fix: `move it away, or name another folder: corpgrid results ${shortId(job)} --wait --out DIR`,
  });
}

/** @throws GridError BAD_REQUEST if a file has the name of a record, such as shards.json, but CorpGrid did not write it */
export async function historyOf(folder: string, job = 'JOB'): Promise<FolderHistory> {
  const statsOf = (name: string) => ifPossible(() => lstatSync(path.join(folder, name)));
  async function read<T>(name: string, parse: (element: unknown) => T, limit = Infinity): Promise<T[]> {
    const elements: T[] = [];
    if (statsOf(name) === undefined) return elements;
    try {
      if (statsOf(name)?.isFile() !== true) throw new TypeError('a record must be a regular file');
      for await (const element of readJsonArray(path.join(folder, name))) if (elements.push(parse(element)) >= limit) break;
      return elements;
    } catch {
      throw fileExistsError(folder, name, job);
    }
  }

  for (const name of [EARLIER_FOLDER, REPLACED_FILES]) if (statsOf(name)?.isDirectory() === false) throw fileExistsError(folder, name, job);
  const kept = await read(KEPT_RECORD, (element): RecordedShard => {
    const { job, session, ...file } = KeptElement.parse(element);
    return { job, session, shard: 0, kept: [file] };
  });
  const earlier = await read(EARLIER_SHARDS, (element) => RecordedShard.parse(element));
  const download = { isSealed: existsSync(receiptsIn(folder)), savedAt: statsOf(RECORDS.shards)?.mtimeMs };
  const shards = await read(RECORDS.shards, (element) => ({ ...SavedShard.parse(element), ...download }));
  // Clients of data format 1 wrote no shards.json, so the other two records name their outputs.
  const sealed = await read(
    RECORDS.receipts,
    (element): RecordedShard => {
      const receipt = Receipt.parse(element);
      const { shard, output } = receipt.leaf;
      return { job: receipt.manifest.job, shard, output, stdout: stdoutNameOf(receipt), ...download };
    },
    shards.length > 0 ? 1 : Infinity,
  );
  const stopped = await read(RECORDS.partial, (element): RecordedShard => {
    const { job, outputs } = Partial.parse(element);
    return { job, shard: 0, kept: outputs.map((savedAs) => ({ savedAs, sha256: null })) };
  });
  return { earlier: [...kept, ...earlier], latest: shards.length > 0 ? shards : [...sealed, ...stopped] };
}
