import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { readJobTimes } from '#agent/attempt/job-times.ts';
import type { Layer } from '#agent/drivers/driver.ts';
import { settingFilesIn } from '#contract/environments/capture.ts';
import { TableRow } from '#contract/jobs/shard-table.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { extractFileSet } from '#runtime/files/extract-file-set.ts';
import { foldersAbove } from '#runtime/files/file-entry.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { wholeFileSetOf } from '#sdk/client/pack/packed-object.ts';

/** Writes the files of one shard of a packed job to this machine's disk. */

type LocalJob = Pick<PackedJob, 'spec' | 'objects'>;

function bytesOf({ objects }: LocalJob, { sha256 }: ObjectRef): AsyncIterable<Uint8Array> {
  const object = objects.find(({ ref }) => ref.sha256 === sha256);
  if (object === undefined) throw new Error(`the packed job lacks its object ${sha256}`);
  return object.open();
}

export async function rowAt(job: LocalJob, index: number): Promise<TableRow | null> {
  const { shards } = job.spec;
  if (!('table' in shards)) return null;
  const parts: Uint8Array[] = [];
  let line = 0;
  for await (const chunk of bytesOf(job, shards.table.object)) {
    for (let start = 0; start < chunk.length && line <= index;) {
      const end = chunk.indexOf(0x0a, start);
      if (line === index) parts.push(Buffer.from(chunk.subarray(start, end < 0 ? undefined : end)));
      if (end < 0) break;
      start = end + 1;
      line = line + 1;
    }
    if (line > index) break;
  }
  return TableRow.parse(JSON.parse(Buffer.concat(parts).toString('utf8')));
}

async function* rowData(job: LocalJob, row: TableRow | null): AsyncGenerator<Uint8Array> {
  const { shards } = job.spec;
  const pack = row?.data && 'table' in shards ? shards.table.packs[row.data.pack] : undefined;
  if (row?.data === undefined || pack === undefined) return;
  const { offset, size } = row.data;
  let at = 0;
  for await (const chunk of bytesOf(job, pack)) {
    yield chunk.subarray(Math.max(0, offset - at), offset + size - at);
    at += chunk.length;
    if (at >= offset + size) return;
  }
}

async function layersOf(job: LocalJob, row: TableRow | null, folder: string): Promise<Layer[]> {
  const { bundles = [], shards, fileTimes } = job.spec;
  const extract = async (name: string, bytes: AsyncIterable<Uint8Array>): Promise<Pick<Layer, 'folder' | 'entries'>> => {
    const target = path.join(folder, name);
    await mkdir(target);
    return { folder: target, entries: await extractFileSet(bytes, target) };
  };
  const timeOf = fileTimes && (await readJobTimes(await extract('times', bytesOf(job, fileTimes)))).submitted;
  const layers: Layer[] = [];
  for (const [n, bundle] of bundles.entries()) {
    const whole = await wholeFileSetOf(bundle, job.objects);
    layers.push({ ...(await extract(`bundle-${n}`, whole.open())), isOwn: false, isInput: bundle.readOnly, timeOf });
  }
  if (row?.path === undefined || !('table' in shards) || shards.table.placeFiles !== true) return layers;
  if (row.extract === true) return [...layers, { ...(await extract('files', rowData(job, row))), isOwn: true, timeOf }];
  const own = path.join(folder, 'files');
  const file = path.join(own, row.path);
  await mkdir(path.dirname(file), { recursive: true });
  await writeFile(file, rowData(job, row), { mode: row.executable === true ? 0o755 : 0o644 });
  const entries = [...foldersAbove(row.path, row.folderModes), { ...(await describeFile(file, row.path)), mode: row.mode }];
  return [...layers, { folder: own, entries, isOwn: true, timeOf }];
}

export interface ShardFiles {
  readonly layers: readonly Layer[];
  readonly inputPath: string;
}

export async function writeShardFiles(job: LocalJob, row: TableRow | null, folder: string): Promise<ShardFiles> {
  const layers = await layersOf(job, row, folder);
  const inputPath = path.join(folder, 'input');
  const shared = job.spec.stdin && bytesOf(job, job.spec.stdin);
  await writeFile(inputPath, row?.text ?? shared ?? (layers.some(({ isOwn }) => isOwn) ? '' : rowData(job, row)));
  return { layers, inputPath };
}

export async function writeSettingFiles(job: LocalJob, folder: string): Promise<Layer | undefined> {
  const ref = settingFilesIn(job.spec.env);
  if (ref === undefined || process.platform !== 'linux') return undefined;
  await mkdir(folder);
  return { folder, entries: await extractFileSet(bytesOf(job, ref), folder), isOwn: false };
}
