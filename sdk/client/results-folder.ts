import { readdir, readFile, rm, stat } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { Receipt, type ReceiptCheck } from '#contract/receipts/receipt.ts';
import { GridError } from '#runtime/errors.ts';

import { bytesOf, type GridClient } from './grid-client.ts';
import { saveFile } from './save-file.ts';
import { cutFile } from './upload-parts.ts';

/**
 * The folder that `results` writes and `verify` checks: outputs as `shard-000123`, the merged one as `result`, receipts as one JSON file. Of a job
 * that did not get to its end there are no receipts; what it has instead says so, and which outputs there are.
 */

export function receiptsIn(folder: string): string {
  return path.join(folder, 'receipts.json');
}

function partialIn(folder: string): string {
  return path.join(folder, 'partial.json');
}

const Partial = z.object({ outputs: z.array(z.string()) });

const OUTPUT = /^(result|shard-\d{6,})$/;

function outputName(shard: number, isMerged: boolean): string {
  return isMerged ? 'result' : `shard-${String(shard).padStart(6, '0')}`;
}

function provenName({ leaf, manifest }: Receipt): string {
  return outputName(leaf.shard, manifest.mergeModule !== null && leaf.shard === manifest.shards - 1);
}

function provenNames(documents: readonly unknown[]): Set<string> {
  return new Set(documents.flatMap((document) => Receipt.safeParse(document).data ?? []).map(provenName));
}

async function documentIn(file: string): Promise<unknown> {
  try {
    return JSON.parse(await readFile(file, 'utf8'));
  } catch {
    return null;
  }
}

/** Outputs that an earlier call wrote there, as it said. */
async function outputsBefore(folder: string): Promise<Set<string>> {
  const documents = await documentIn(receiptsIn(folder));
  const partial = Partial.safeParse(await documentIn(partialIn(folder))).data?.outputs ?? [];
  return new Set([...provenNames(Array.isArray(documents) ? documents : []), ...partial.filter((name) => OUTPUT.test(name))]);
}

export interface FetchedResults {
  readonly folder: string;
  readonly outputs: number;
  readonly receipts: number;
  /** Outputs that the job never had; left out when it was done. */
  readonly missing?: number;
}

export interface FetchOptions {
  /** Also accept a job that failed or was cancelled, and download the outputs that it has. */
  readonly partial?: boolean;
  /** Called before each download. `number` counts from 1. */
  readonly onOutput?: (number: number, total: number) => void;
}

/**
 * Takes the place of another job's results that an earlier call wrote there; whatever else is in the folder stays.
 *
 * @throws GridError CONFLICT while the job is not done, UNREACHABLE, and BAD_REQUEST when the folder cannot be written
 */
export async function fetchResults(client: GridClient, id: string, folder: string, options: FetchOptions = {}): Promise<FetchedResults> {
  const job = await client.job(id);
  const hasEnded = job.state === 'failed' || job.state === 'cancelled';
  if (job.state !== 'done' && !(options.partial === true && hasEnded)) {
    throw new GridError('CONFLICT', `job ${id} is ${job.state}: results are final once it is done`, {
      fix: hasEnded
        ? '`corpgrid retry ID` runs it again; `--partial` fetches the outputs that it had'
        : '`corpgrid jobs ID` shows how far it is',
    });
  }
  const outputs = await client.outputs(id);
  const written = new Set<string>();
  for (const { index } of outputs) {
    const name = outputName(index, job.hasMerge && index === job.shards - 1);
    options.onOutput?.(written.size + 1, outputs.length);
    await saveFile(path.join(folder, name), bytesOf(await client.output(id, index)), '--out');
    written.add(name);
  }
  const receipts = hasEnded ? null : await client.receipts(id);
  // Before what tells of them is written over.
  for (const name of await outputsBefore(folder)) if (!written.has(name)) await rm(path.join(folder, name), { force: true });
  if (receipts !== null) {
    await saveFile(receiptsIn(folder), `${JSON.stringify(receipts, null, 1)}\n`, '--out');
    await rm(partialIn(folder), { force: true });
    return { folder, outputs: outputs.length, receipts: receipts.length };
  }
  const there = new Set(outputs.map(({ index }) => index));
  const missing = Array.from({ length: job.shards }, (_, index) => index).filter((index) => !there.has(index));
  const partial = { job: id, name: job.name, state: job.state, reasons: job.reasons, outputs: [...written], missing };
  await saveFile(partialIn(folder), `${JSON.stringify(partial, null, 1)}\n`, '--out');
  await rm(receiptsIn(folder), { force: true });
  return { folder, outputs: outputs.length, receipts: 0, missing: missing.length };
}

/** Whether the file of a shard has the bytes that its receipt proves. Null: the document is no receipt of a shard. */
export async function checkOutput(folder: string, document: unknown): Promise<ReceiptCheck | null> {
  const receipt = Receipt.safeParse(document).data;
  if (receipt === undefined) return null;
  const { leaf } = receipt;
  const file = path.join(folder, provenName(receipt));
  const there = await stat(file).catch(() => null);
  if (there === null) return { name: 'output-file', ok: false, detail: 'the folder has no file of this shard' };
  const isProven = there.size === leaf.output.size && (await cutFile(file, there.size)).file.sha256 === leaf.output.sha256;
  const detail = `${path.basename(file)} ${isProven ? 'is' : 'is not'} the output that was agreed on`;
  return { name: 'output-file', ok: isProven, detail };
}

/** Files in the folder that pass for outputs and that none of its receipts proves: of another job, or made up. */
export async function unprovenOutputs(folder: string, documents: readonly unknown[]): Promise<string[]> {
  const proven = provenNames(documents);
  const there = await readdir(folder, { withFileTypes: true });
  const outputs = there.filter((entry) => !entry.isDirectory() && OUTPUT.test(entry.name));
  return outputs.flatMap(({ name }) => (proven.has(name) ? [] : [name])).sort();
}
