import { deleteAll, UNWANTED_MS } from '#actors/retention/sweep.ts';
import { wantObject } from '../storage/want-object.ts';
import type { Services } from '#actors/services.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { isFinal } from '#contract/jobs/job-states.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { totalSize } from '#runtime/chunks/object-batch.ts';
import { GridError } from '#runtime/errors.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';
import { CLIENT, type CopyLimit, type CopyUseMethods, type CopyUseRow } from '#store/legacy/copy-uses.ts';

import { keepListed } from '../chunks/chunk-lists.ts';

/**
 * Copies of objects in the formats of version 0.3.0. No job refers to a copy, so the sweep deletes it two days after its last use. The
 * originals are already charged to the tenant, so its copies have a limit of their own, which equals its storage quota.
 */

/** A client's copy is not deleted for another one during this time. */
const DOWNLOAD_MS = 3_600_000;

type CopyMethods = 'recordObjects' | 'grantObjects' | 'saveChunkList' | 'sweepObjects' | 'storageLevels' | 'findJob';
export type CopyServices = Pick<Services<CopyMethods | keyof CopyUseMethods>, 'store' | 'objects'>;

/** The job that needs a copy, unless a client does, and the wall clock in ms. */
export interface CopyUse {
  readonly tenant: string;
  readonly job?: string;
  readonly at: number;
}

interface NewCopy {
  readonly size: number;
  readonly isStored: boolean;
}

/** A coordinator makes one copy at a time for each tenant. The key is the coordinator's store. */
const queues = new WeakMap<object, Map<string, ReturnType<typeof oneAtATime>>>();

/** @throws GridError STORAGE_QUOTA, TOO_LARGE, or what `convert` throws */
export async function storedCopy(
  services: CopyServices,
  { tenant, job, at }: CopyUse,
  original: string,
  convert: () => Promise<{ readonly size: number; open(): AsyncIterable<Uint8Array> }>,
): Promise<ObjectRef> {
  const { store } = services;
  const tenants = queues.get(store) ?? new Map<string, ReturnType<typeof oneAtATime>>();
  const serially = tenants.get(tenant) ?? oneAtATime();
  queues.set(store, tenants.set(tenant, serially));
  const use = (copy: ObjectRef, limit?: CopyLimit): Promise<boolean> =>
    store.recordCopyUse({ tenant, original, holder: job ?? CLIENT, copy, usedAt: at }, at - UNWANTED_MS, limit);
  async function find(): Promise<ObjectRef | null> {
    const [latest] = await store.copyUses(tenant, original);
    if (latest === undefined) return null;
    await use(latest.copy);
    return wantObject(services, latest.copy, at);
  }
  async function make(): Promise<ObjectRef> {
    const converted = await convert();
    let limit = await makeRoom(services, { tenant, at }, original, { size: converted.size, isStored: false });
    const copy = await keepListed(services, tenant, converted.open(), at, converted.size);
    // Another coordinator may have taken the room meanwhile.
    while (!(await use(copy, limit)))
      limit = await makeRoom(services, { tenant, at }, original, { size: copy.size, isStored: true }).catch(async (error: unknown) => {
        await deleteCopy(services, { tenant, at }, copy.sha256);
        throw error;
      });
    return copy;
  }
  return (await find()) ?? serially(async () => (await find()) ?? make());
}

/** A copy stays if it was needed after `at`, if another tenant has the same copy, or if a job refers to the same bytes. */
async function deleteCopy({ store, objects }: CopyServices, { tenant, at }: CopyUse, sha256: string): Promise<void> {
  if ((await store.copyTenants(sha256)).some((other) => other !== tenant)) return;
  await store.sweepObjects({ before: at + 1, among: [sha256] }, (gone) => deleteAll(objects, gone));
}

/**
 * Deletes the copies of finished jobs, and returns the limit for the new one. Version 0.3.0 accepted no unfinished jobs whose files exceed
 * the quota either.
 */
async function makeRoom(
  services: CopyServices,
  { tenant, at }: CopyUse,
  original: string,
  { size, isStored }: NewCopy,
): Promise<CopyLimit> {
  const { store, objects } = services;
  const quota = (await store.storageLevels()).get(tenant)?.quotaBytes ?? Infinity;
  const all = await store.copyUses(tenant);
  // The store has lost any earlier copy of this original.
  const others = all.filter((use) => use.original !== original);
  const copies = new Map(others.map(({ copy }) => [copy.sha256, copy]));
  async function isNeeded(uses: readonly CopyUseRow[]): Promise<boolean> {
    for (const { holder, usedAt } of uses)
      if (holder === CLIENT ? usedAt + DOWNLOAD_MS > at : !isFinal((await store.findJob(holder))?.state ?? 'done')) return true;
    return false;
  }
  async function refusal(): Promise<GridError | undefined> {
    const need = `an agent or client of version 0.3.0 or older needs a copy of ${sizeText(size)} of the job's files`;
    if (!isStored && (await objects.hasRoom?.(size)) === false)
      return new GridError('TOO_LARGE', `${need}, and the store has no room`, { fix: 'ask an admin to free space, or to upgrade it' });
    if (totalSize([...copies.values()]) + size <= quota) return undefined;
    const message = `${need}, and the copies of unfinished jobs would exceed the storage quota`;
    return new GridError('STORAGE_QUOTA', message, { fix: 'ask an admin to raise the quota, or to upgrade it' });
  }
  for (const [sha256, uses] of [...Map.groupBy(others, ({ copy }) => copy.sha256)].reverse()) {
    if ((await refusal()) === undefined) break;
    if (await isNeeded(uses)) continue;
    await deleteCopy(services, { tenant, at: uses[0]?.usedAt ?? 0 }, sha256);
    // A new job may have taken the copy before the sweep.
    const remaining = (await store.copyUses(tenant)).filter(({ copy }) => copy.sha256 === sha256);
    if (!(await isNeeded(remaining))) copies.delete(sha256);
  }
  const error = await refusal();
  if (error !== undefined) throw error;
  return { bytes: quota, ignored: all.flatMap(({ copy }) => (copies.has(copy.sha256) ? [] : copy.sha256)) };
}
