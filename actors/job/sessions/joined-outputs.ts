import { deleteAll } from '#actors/retention/sweep.ts';
import { keepStream } from '#actors/services/storage/want-object.ts';
import type { Services } from '#actors/services.ts';
import { maxSavedBytes } from '#contract/data/job-sizes.ts';
import { filesOf } from '#contract/exec/workspace.ts';
import { declaredBy } from '#contract/jobs/results-layout.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { totalSize } from '#runtime/chunks/object-batch.ts';
import { GridError } from '#runtime/errors.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { encodeListing, FileSetError, MAX_FILE_SET_ENTRIES, sortEntries } from '#runtime/files/file-set.ts';
import { outputPathProblem, parentsOf } from '#runtime/files/relative-path.ts';
import type { CheckpointRow } from '#store/objects.ts';
import type { JobRow } from '#store/rows.ts';

import { lastSaveOf, partOf, readChangeList, savedBytes, type WorkspaceStores } from './saved-workspace.ts';

/** A larger save is joined only after the job's end. */
const MAX_RUNNING_BYTES = 4_096 * MIB;
const MAX_REMEMBERED = 256;

type Stores = WorkspaceStores & Pick<Services<'sweepObjects'>, 'store'>;

/**
 * A session saves its files as a list of changes and several objects, but clients download a failed shard's files as one file set. This
 * builds that set from the last save, on demand. It is only a cache: no job refers to it, and the set of the next save replaces it.
 */
export class JoinedOutputs {
  readonly #services: Stores;
  readonly #now: () => number;
  /** By job, end time and save. */
  readonly #joined = new Map<string, Promise<ObjectRef | undefined>>();
  /** By job: its latest copy, which the next one replaces, and when that was stored. */
  readonly #latest = new Map<string, { readonly sha256: string; readonly at: number }>();

  constructor(services: Stores, now: () => number) {
    this.#services = services;
    this.#now = now;
  }

  async of(job: JobRow): Promise<ObjectRef | undefined> {
    const { save, outputs } = await lastSaveOf(this.#services.store, job.id);
    if (outputs !== undefined || save === undefined) return outputs?.object;
    const key = `${job.id} ${job.finishedAt} ${save.object.sha256}`;
    const joining = this.#joined.get(key) ?? this.#join(job, save);
    evictOldest(this.#joined.set(key, joining), MAX_REMEMBERED);
    try {
      const object = await joining;
      if (object === undefined || (await this.#services.objects.head(object.sha256)) !== null) return object;
      this.#joined.delete(key);
      return await this.#join(job, save);
    } catch (error) {
      this.#joined.delete(key);
      // A damaged or just replaced save must not hide the shard's report. `results --apply` names the cause.
      if (error instanceof GridError || error instanceof FileSetError) return undefined;
      throw error;
    }
  }

  async #join({ id, spec, finishedAt }: JobRow, { object, parts = [] }: CheckpointRow): Promise<ObjectRef | undefined> {
    const services = this.#services;
    const workspace = { list: await readChangeList(services, object), objects: [object, ...parts] } as const;
    const isDeclared = declaredBy(spec.outputs ?? []);
    const paths = new Set<string>();
    // If there are too many for a file set, those in the deepest folders are left out.
    const files = sortEntries(
      filesOf(workspace.list.changes)
        .filter(({ path }) => isDeclared(path) && outputPathProblem(path) === null)
        .sort((a, b) => parentsOf(a.path).length - parentsOf(b.path).length)
        .filter(({ path }) => parentsOf(`${path}/`).every((name) => paths.add(name).size <= MAX_FILE_SET_ENTRIES)),
    );
    if (files.length === 0 || totalSize(files) > (finishedAt === null ? MAX_RUNNING_BYTES : maxSavedBytes(spec))) return undefined;
    async function* read(): AsyncGenerator<Uint8Array> {
      yield encodeListing(files);
      for (const { part, offset, size } of files)
        if (size > 0) yield* savedBytes(services, partOf(workspace, part), { first: offset, last: offset + size - 1 });
    }
    const at = this.#now();
    const joined = await keepStream(services, read, at);
    // Only the job's newest set stays in the store.
    const earlier = this.#latest.get(id);
    if (earlier !== undefined && earlier.at > at) return joined;
    evictOldest(this.#latest.set(id, { sha256: joined.sha256, at }), MAX_REMEMBERED);
    if (earlier !== undefined && earlier.sha256 !== joined.sha256)
      await services.store.sweepObjects({ before: earlier.at + 1, among: [earlier.sha256] }, (gone) => deleteAll(services.objects, gone));
    return joined;
  }
}
