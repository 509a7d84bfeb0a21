import { buffer } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';

import { keepBytes } from '#actors/services/storage/want-object.ts';
import type { Services } from '#actors/services.ts';
import { sortChanges } from '#contract/exec/merge-changes.ts';
import { isSession } from '#contract/exec/session.ts';
import { ChangeList, MAX_CHANGE_LIST_BYTES, type SessionChanges, versionOf } from '#contract/exec/workspace.ts';
import { bundlesOf } from '#contract/jobs/job-sources.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import type { CheckpointRow } from '#store/objects.ts';
import type { JobRow } from '#store/rows.ts';

import { listBundle } from '../views/job-files.ts';

export type WorkspaceStores = Pick<Services<'checkpointsOf' | 'attemptReports' | 'votesOf' | 'recordObjects'>, 'store' | 'objects'>;

export interface SavedWorkspace {
  readonly list: ChangeList;
  /** The stored list, and then all other objects. */
  readonly objects: readonly [ObjectRef, ...ObjectRef[]];
}

/** A file set of a session's outputs, and the attempt that made it. */
interface Outputs {
  readonly object: ObjectRef;
  readonly attempt: number;
}

/** A session's last save, and the outputs that are at least as new: those of its failed program, or a stored checkpoint of version 0.3.0. */
export async function lastSaveOf(store: WorkspaceStores['store'], job: string): Promise<{ save?: CheckpointRow; outputs?: Outputs }> {
  const [checkpoints, reports] = await Promise.all([store.checkpointsOf(job, 0), store.attemptReports(job, { from: 0, to: 1 })]);
  const [last] = checkpoints.toSorted((a, b) => b.at - a.at);
  const [failed] = reports.filter(({ failedFiles }) => failedFiles !== undefined).sort((a, b) => b.attempt - a.attempt);
  const saved = last && (last.parts === undefined ? { outputs: { object: last.object, attempt: last.fence.seq } } : { save: last });
  const isNewer = failed?.failedFiles !== undefined && failed.attempt >= (last?.fence.seq ?? 0);
  return { ...saved, ...(isNewer && { outputs: { object: failed.failedFiles, attempt: failed.attempt } }) };
}

/** The newest work of a session, or null if it has none. Its result supplies what its last save lacks. @throws GridError OBJECT_MISSING */
export async function workspaceOf(services: WorkspaceStores, job: JobRow, at: number): Promise<SavedWorkspace | null> {
  const { save, outputs: failed } = await lastSaveOf(services.store, job.id);
  const vote = (await services.store.votesOf(job.id, 0)).findLast(({ refusal }) => refusal === null);
  const outputs = vote === undefined ? failed : { object: vote.output, attempt: vote.fence.seq };
  const [first, ...rest] = save === undefined ? (job.spec.workspace?.start ?? []) : [save.object, ...(save.parts ?? [])];
  const list = first === undefined ? { changes: [], parts: [] } : await readChangeList(services, first);
  const wanted = save?.fence.seq === outputs?.attempt ? list.postponed : undefined;
  if (outputs === undefined || wanted?.length === 0) return first === undefined ? null : { list, objects: [first, ...rest] };
  if (vote?.bytes) await keepBytes(services, vote.bytes, at);
  return storeWorkspace(services, await withOutputs(services, job, list, outputs.object, wanted), [...rest, outputs.object], at);
}

/** The changes of the working directory, without the home folder. @throws GridError CONFLICT unless the job is an ended session with work */
export async function sessionChangesOf(services: WorkspaceStores, job: JobRow, at: number): Promise<SessionChanges> {
  const refusal = (text: string, fix: string): GridError => new GridError('CONFLICT', `job ${shortId(job.id)} ${text}`, { fix });
  if (!isSession(job.spec)) throw refusal('is no session, so it has outputs instead of changes', 'download them with --out DIR');
  if (job.finishedAt === null) throw refusal('has not ended', 'end it with `corpgrid cancel`, which saves its files, or add --wait');
  const saved = await workspaceOf(services, job, at);
  if (saved === null) throw refusal('has saved no files', 'choose an earlier session: `corpgrid jobs` lists them');
  return {
    id: saved.objects[0].sha256,
    changes: saved.list.changes,
    postponed: saved.list.postponed,
    parts: saved.list.parts.map((_, n) => partOf(saved, n)),
  };
}

export async function storeWorkspace(
  services: WorkspaceStores,
  list: ChangeList,
  others: readonly ObjectRef[],
  at: number,
): Promise<SavedWorkspace> {
  return { list, objects: [await keepBytes(services, await promisify(gzip)(JSON.stringify(list)), at), ...others] };
}

/** A device wrote the list, so its parts count only if they are among the objects that it has uploaded. */
export function partOf({ list, objects }: SavedWorkspace, index: number): ObjectRef {
  const part = objects.find(({ sha256 }) => sha256 === list.parts[index]?.sha256);
  if (part === undefined) throw new GridError('NOT_FOUND', `the session’s changes have no part ${index}`);
  return part;
}

export async function* savedBytes(
  { objects }: WorkspaceStores,
  { sha256 }: ObjectRef,
  range?: { first: number; last: number },
): AsyncGenerator<Uint8Array> {
  const opened = await objects.open(sha256, range);
  const fix = 'start a session without --continue; an admin can check the store with `corpgrid objects verify`';
  if (opened === null) throw new GridError('OBJECT_MISSING', `the store has lost the object ${sha256} of the session’s files`, { fix });
  yield* opened.stream;
}

export async function readChangeList(services: WorkspaceStores, object: ObjectRef): Promise<ChangeList> {
  const bytes = await buffer(savedBytes(services, object, { first: 0, last: Math.min(object.size, MAX_CHANGE_LIST_BYTES) - 1 }));
  try {
    return ChangeList.parse(JSON.parse((await promisify(gunzip)(bytes, { maxOutputLength: MAX_CHANGE_LIST_BYTES })).toString()));
  } catch (cause) {
    throw new GridError('BAD_BUNDLE', 'the list of the session’s files is damaged', { fix: 'start a session without --continue', cause });
  }
}

/** Adds the `wanted` files of a file set to the changes. Default: all but the copies of links. */
async function withOutputs(
  services: WorkspaceStores,
  { spec }: JobRow,
  list: ChangeList,
  object: ObjectRef,
  wanted?: readonly string[],
): Promise<ChangeList> {
  const inputs = new Map<string, Entry>();
  for (const bundle of bundlesOf(spec)) for (const entry of await listBundle(services.objects, bundle)) inputs.set(entry.path, entry);
  const changes = new Map(list.changes.map((change) => [change.path, change]));
  const { entries, listingBytes } = await readFileSet(savedBytes(services, object), (reader) => reader);
  let offset = listingBytes;
  for (const { path, ...file } of entries.filter((entry) => entry.type === 'file')) {
    const known = changes.get(path);
    const before = known === undefined ? [versionOf(inputs.get(path))] : [...known.before, versionOf(known.after)];
    if (wanted?.includes(path) ?? parentsOf(`${path}/`).every((name) => changes.get(name)?.after?.type !== 'link')) {
      changes.set(path, { path, before, after: { ...file, part: list.parts.length, offset } });
      for (const parent of parentsOf(path).flatMap((name) => changes.get(name) ?? []))
        changes.set(parent.path, { ...parent, after: { type: 'folder' } });
    }
    offset += file.size;
  }
  return { changes: sortChanges(changes.values()), parts: [...list.parts, object], home: list.home };
}
