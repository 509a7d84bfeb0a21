import { json } from 'node:stream/consumers';

import { keepListed } from '#actors/services/chunks/chunk-lists.ts';
import { FILE_TIMES_NAME, FileTimes } from '#contract/jobs/file-times.ts';
import type { Received } from '#contract/jobs/job-sources.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { encodeListing, FileSetError, readFileSet } from '#runtime/files/file-set.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import type { JobServices } from '../job.store.ts';
import { LostOutput, SourceBytes } from './source-bytes.ts';
import type { PlacedFile } from './source-files.ts';

/** The modification times of the files that a job receives. An agent takes one list, so they are joined with those of the uploaded files. */

type Times = ReadonlyMap<string, number>;

/** A later file replaces an earlier one of its path. A folder has the time of its newest file. @throws GridError BAD_SPEC */
export async function storeTimes(bytes: SourceBytes, spec: JobSpec, files: readonly PlacedFile[]): Promise<Received['times']> {
  const times = new Map<string, number>();
  for (const { path, modifiedAt } of files) {
    const microseconds = Math.max(0, Math.round(modifiedAt * 1000));
    times.set(path, microseconds);
    for (const folder of parentsOf(path)) times.set(folder, Math.max(times.get(folder) ?? 0, microseconds));
  }
  const own = await write(bytes, times);
  return { own, all: (await joined(bytes, spec, times)) ?? own };
}

/** For a retry whose uploaded files have other times. @throws GridError BAD_SPEC */
export async function withJoinedTimes(services: JobServices, tenant: string, spec: JobSpec, at: number): Promise<JobSpec> {
  if (spec.received?.times === undefined) return spec;
  const { own } = spec.received.times;
  const bytes = new SourceBytes(services.objects, (source, size) => keepListed(services, tenant, source, at, size));
  return { ...spec, received: { ...spec.received, times: { own, all: (await joined(bytes, spec, await read(bytes, own))) ?? own } } };
}

async function joined(bytes: SourceBytes, { fileTimes }: JobSpec, received: Times): Promise<ObjectRef | undefined> {
  return fileTimes && write(bytes, new Map([...(await read(bytes, fileTimes)), ...received]));
}

function write(bytes: SourceBytes, times: Times): Promise<ObjectRef> {
  const list = Buffer.from(JSON.stringify([...times]));
  return bytes.put([
    encodeListing([{ type: 'file', path: FILE_TIMES_NAME, size: list.length, sha256: sha256Hex(list), executable: false }]),
    list,
  ]);
}

async function read(bytes: SourceBytes, list: ObjectRef): Promise<Times> {
  const value = await readFileSet(bytes.stream(list), (reader) => {
    const [entry] = reader.entries;
    return entry?.type === 'file' ? json(reader.contents(entry)) : null;
  }).catch((error: unknown) =>
    [LostOutput, FileSetError, SyntaxError].some((kind) => error instanceof kind) ? null : Promise.reject(error),
  );
  const { data } = FileTimes.safeParse(value);
  if (data === undefined) throw new GridError('BAD_SPEC', 'its list of file times is damaged or missing', { fix: 'submit the job again' });
  return new Map(data);
}
