import { createHash, randomUUID } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, onTestFinished } from 'vitest';

import { STAND_INS } from '#contract/environments/capture.ts';
import { type BundlePart, fileSetsOf } from '#contract/jobs/process-fields.ts';
import { rowProblem, type ShardTable, TableRow } from '#contract/jobs/shard-table.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { placeEntries } from '#runtime/files/file-set-parts.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import { type PackedJob, packJobs } from '#sdk/client/pack-job.ts';

import { temporaryFolder } from './temporary-folder.ts';

/** Packs jobs from files that a test writes, and reads their objects back as the coordinator and the agents would. */

export type Files = Readonly<Record<string, string | Uint8Array>>;

/** A temporary folder with these files. A name that ends in `/` is an empty folder. */
export async function folderWith(files: Files): Promise<string> {
  const folder = await temporaryFolder('pack');
  for (const [name, contents] of Object.entries(files)) {
    const location = path.join(folder, name);
    mkdirSync(name.endsWith('/') ? location : path.dirname(location), { recursive: true });
    if (!name.endsWith('/')) writeFileSync(location, contents);
  }
  return folder;
}

/** Packs these fields, or this YAML, as a job file in the folder. The file is hidden, so it is not part of the working directory. */
export async function packIn(folder: string, job: object | string | Uint8Array): Promise<PackedJob> {
  const file = path.join(folder, '.job.yaml');
  writeFileSync(file, typeof job === 'string' || job instanceof Uint8Array ? job : JSON.stringify({ version: 1, name: 'job', ...job }));
  const jobs = await packJobs(file, randomUUID);
  onTestFinished(() => jobs.forEach((each) => each.close()));
  const packed = jobs.at(-1);
  if (packed === undefined) throw new Error('the file has no job');
  return { ...packed, leftOut: packed.leftOut.filter((entry) => entry.path !== '.job.yaml') };
}

export async function refusalOf(work: Promise<unknown>): Promise<GridError> {
  const error = await work.then(
    () => 'it was accepted',
    (reason: unknown) => reason,
  );
  if (!(error instanceof GridError)) throw new Error(`not refused with a GridError: ${String(error)}`, { cause: error });
  return error;
}

export function sha256Of(bytes: Uint8Array | string): string {
  return createHash('sha256').update(bytes).digest('hex');
}

/** The bytes of an object, checked against its reference. */
export async function bytesOf({ objects }: PackedJob, ref: ObjectRef): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of objects.find((object) => object.ref.sha256 === ref.sha256)?.open() ?? []) chunks.push(chunk);
  const bytes = Buffer.concat(chunks);
  expect({ sha256: sha256Of(bytes), size: bytes.length }).toEqual(ref);
  return bytes;
}

export function tableOf({ spec }: PackedJob): ShardTable {
  if (!('table' in spec.shards)) throw new Error('the job has no table');
  return spec.shards.table;
}

/** The validated rows of the job's table. `input` is the row's text or data. */
export async function rowsOf(job: PackedJob): Promise<(TableRow & { readonly input: string })[]> {
  const table = tableOf(job);
  const packs = await Promise.all(table.packs.map((ref) => bytesOf(job, ref)));
  const lines = (await bytesOf(job, table.object)).toString().split('\n');
  expect([lines.pop(), lines.length]).toEqual(['', table.count]);
  return lines.map((line) => {
    const row = TableRow.parse(JSON.parse(line));
    const { data } = row;
    const bytes = data && packs[data.pack]?.subarray(data.offset, data.offset + data.size);
    const problem = rowProblem(table, row) ?? (bytes && sha256Of(bytes) !== data?.sha256 ? 'its data has another hash' : null);
    if (problem !== null) throw new Error(`${line}: ${problem}`);
    return { ...row, input: row.text ?? bytes?.toString() ?? '' };
  });
}

/** Each bundle but that of the stand-ins, as a map from paths to contents. A link is `-> TARGET`, an executable's path ends in `*`, and a folder's in `/`. */
export async function bundlesOf(job: PackedJob): Promise<Record<string, string>[]> {
  const read = async ({ folder, ...ref }: BundlePart): Promise<Record<string, string>> =>
    readFileSet([await bytesOf(job, ref)], async (reader) => {
      const tree: Record<string, string> = {};
      for (const entry of placeEntries({ folder }, reader.entries)) {
        if (entry.type === 'folder') tree[`${entry.path}/`] = '';
        else if (entry.type === 'link') tree[entry.path] = `-> ${entry.target}`;
        else {
          const chunks: Uint8Array[] = [];
          for await (const chunk of reader.contents(entry)) chunks.push(chunk);
          tree[`${entry.path}${entry.executable ? '*' : ''}`] = Buffer.concat(chunks).toString();
        }
      }
      await reader.finish();
      return tree;
    });
  const trees = await Promise.all(
    (job.spec.bundles ?? []).map(
      async (bundle) => Object.assign({}, ...(await Promise.all(fileSetsOf(bundle).map(read)))) as Record<string, string>,
    ),
  );
  return trees.filter((tree) => !Object.keys(tree).every((name) => name.startsWith(STAND_INS)));
}
