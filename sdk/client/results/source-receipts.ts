import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { JobSummary } from '#contract/api/live.ts';
import type { SealedSource } from '#contract/jobs/job-sources.ts';
import { importedName, SOURCE_PREFIX } from '#contract/jobs/results-layout.ts';
import { type Manifest, Receipt } from '#contract/receipts/receipt.ts';
import { type ReceiptChecks, verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { nullIfNotFound } from '#runtime/errors.ts';
import { canonicalJson } from '#runtime/identity/canonical.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { rename } from '#runtime/os/rename.ts';

import { retrying } from '../follow.ts';
import { bytesOf, type GridClient } from '../grid-client.ts';
import { readJsonArray } from './json-array-file.ts';

/**
 * The receipts of the jobs before a job with `from`. A results folder has one file for each, so that the chain can be verified offline.
 * It also has the list of the objects that each job read from buckets.
 */

const fileOf = (job: string): string => `${SOURCE_PREFIX}${job}.json`;

/** A source that was deleted has no receipts any more. */
export async function saveSourceReceipts(client: GridClient, job: JobSummary, folder: string, signal?: AbortSignal): Promise<void> {
  async function saveAs(name: string, open: () => Promise<Response>): Promise<void> {
    const file = path.join(folder, name);
    await writeFile(`${file}.part`, bytesOf(await open(), signal));
    await rename(`${file}.part`, file);
  }
  const saveImported = async ({ id, imported }: JobSummary): Promise<void> =>
    imported && saveAs(importedName(id), () => client.openImported(id));
  await retrying(() => saveImported(job), signal);
  const sources = new Set(job.from);
  for (const id of sources) {
    async function save(): Promise<void> {
      const source = await client.job(id);
      if (source.isRestricted === true) return;
      await saveAs(fileOf(id), () => client.openReceipts(id));
      await saveImported(source);
      for (const earlier of source.from ?? []) sources.add(earlier);
    }
    await retrying(save, signal).catch(nullIfNotFound);
  }
}

export interface SourceVerdict {
  readonly job: string;
  /** The number of valid receipts. */
  readonly receipts: number;
  /** `absent`: the folder has no receipts of this job, so the jobs before it are unknown too. */
  readonly state: 'valid' | 'invalid' | 'absent';
  readonly problem?: string;
}

/** Checks every shard of the sources that a verified manifest names, and of their sources in turn. Without a folder, all are absent. */
export async function verifySources(
  folder: string | null,
  sources: readonly SealedSource[],
  tools: ReceiptChecks,
): Promise<SourceVerdict[]> {
  const verdicts: SourceVerdict[] = [];
  const due = new Map(sources.map((source) => [source.manifest, source.job]));
  for (const [hash, job] of due) {
    const file = folder === null ? null : path.join(folder, fileOf(job));
    if (file === null || !existsSync(file)) {
      verdicts.push({ job, receipts: 0, state: 'absent' });
      continue;
    }
    const checked = await checkFile(file, hash, tools).catch(() => 'its receipts cannot be read');
    if (typeof checked === 'string') {
      verdicts.push({ job, receipts: 0, state: 'invalid', problem: checked });
      continue;
    }
    const isForged = (await verifyImported(folder, checked))?.state === 'invalid';
    const problem = `${importedName(job)} is not the list of the objects that it read`;
    verdicts.push({ job, receipts: checked.shards, ...(isForged ? { state: 'invalid', problem } : { state: 'valid' }) });
    for (const source of checked.sources ?? []) due.set(source.manifest, source.job);
  }
  return verdicts;
}

export interface ImportedVerdict extends Pick<SourceVerdict, 'state'> {
  readonly file: string;
}

/** Checks the list of the objects that a verified manifest's job read from buckets. Undefined if it read none. */
export async function verifyImported(folder: string | null, { job, imported }: Manifest): Promise<ImportedVerdict | undefined> {
  if (imported === undefined) return undefined;
  const file = importedName(job);
  const bytes = folder === null ? null : await readFile(path.join(folder, file)).catch(() => null);
  return { file, state: bytes === null ? 'absent' : sha256Hex(bytes) === imported.sha256 ? 'valid' : 'invalid' };
}

/** The manifest with this hash if the file proves all its shards, and otherwise the problem. */
async function checkFile(file: string, hash: string, tools: ReceiptChecks): Promise<Manifest | string> {
  const shards = new Set<number>();
  let manifest: Manifest | undefined;
  for await (const document of readJsonArray(file)) {
    const failed = verifyReceipt(document, tools).checks.find(({ ok }) => !ok);
    if (failed !== undefined) return `receipt ${shards.size}: ${failed.name}: ${failed.detail}`;
    const receipt = Receipt.parse(document);
    ({ manifest } = receipt);
    if (sha256Hex(Buffer.from(canonicalJson(manifest))) !== hash) return 'its receipts have another manifest than the later job names';
    shards.add(receipt.leaf.shard);
  }
  return manifest?.shards === shards.size ? manifest : 'some of its shards have no receipt';
}
