import { sizeText } from '#contract/data/size-text.ts';
import { deleteCommand, type TenantStorage } from '#contract/data/storage.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { totalSize } from '#runtime/chunks/object-batch.ts';
import { isFull, MEASURED_MS, type StorageLevel, type StorageMethods } from '#store/tenant-policy.ts';

/** Storage quotas (decision 0082). New data is refused here, and the store's claim holds back the shards of a full tenant. */

export interface StorageServices {
  readonly store: StorageMethods;
}

type Levels = ReadonlyMap<string, StorageLevel>;

interface Measurement {
  readonly result: Promise<TenantStorage>;
  /** Is aborted when no caller is left. */
  readonly unwanted: AbortController;
  callers: number;
}

/** One coordinator's pending measurements and cached storage levels. */
interface Meter {
  /** By tenant: the end of its last measurement, and the measurement that is queued behind it. */
  readonly tenants: Map<string, { ended: Promise<unknown>; next?: Measurement | undefined }>;
  levels?: { readonly at: number; readonly value: Levels };
}

const meters = new WeakMap<object, Meter>();

function meterOf({ store }: StorageServices): Meter {
  const meter = meters.get(store) ?? { tenants: new Map() };
  meters.set(store, meter);
  return meter;
}

/** A measurement that starts after this call. Callers share it, so that a tenant's refused requests occupy one database connection. */
export function measureStorage(services: StorageServices, tenant: string, at: number, signal?: AbortSignal): Promise<TenantStorage> {
  const meter = meterOf(services);
  const { tenants } = meter;
  const queue = tenants.get(tenant) ?? { ended: Promise.resolve() };
  tenants.set(tenant, queue);
  signal?.throwIfAborted();
  if (queue.next === undefined || queue.next.unwanted.signal.aborted) {
    const unwanted = new AbortController();
    const result = queue.ended.then(() => {
      unwanted.signal.throwIfAborted();
      queue.next = undefined;
      return services.store.measureStorage(tenant, at, unwanted.signal).finally(() => delete meter.levels);
    });
    queue.next = { result, unwanted, callers: 0 };
    queue.ended = result.catch(() => undefined);
  }
  const shared = queue.next;
  shared.callers += 1;
  const leave = (): void => void (--shared.callers === 0 && shared.unwanted.abort(signal?.reason));
  signal?.addEventListener('abort', leave, { once: true });
  return shared.result.finally(() => signal?.removeEventListener('abort', leave));
}

/** The tenants with a quota. Those that `isWanted` chooses are measured first, if that is due. */
export async function currentLevels(services: StorageServices, at: number, isWanted: (tenant: string) => boolean): Promise<Levels> {
  const levels = await services.store.storageLevels();
  const due = [...levels].filter(([tenant, { measureAt }]) => measureAt <= at && isWanted(tenant));
  for (const [tenant] of due) await measureStorage(services, tenant, at);
  return due.length === 0 ? levels : services.store.storageLevels();
}

/** The tenants at their quota, from a cache that lasts a second or until a measurement. Confirm the answer with `admitBytes`. */
export async function fullTenants(services: StorageServices, at: number): Promise<string[]> {
  const meter = meterOf(services);
  if (meter.levels === undefined || Math.abs(at - meter.levels.at) >= MEASURED_MS)
    meter.levels = { at, value: await services.store.storageLevels() };
  return [...meter.levels.value].flatMap(([tenant, level]) => (isFull(level) ? tenant : []));
}

/**
 * Call it before a tenant's new data is stored. `wanted` is an upload, whose room is then reserved, or 0 for work whose size is not known.
 *
 * @throws GridError STORAGE_QUOTA, and only after a new measurement, so a deletion makes room at once; BUSY while the total is unknown
 */
export async function admitBytes(
  services: StorageServices,
  tenant: string,
  wanted: ObjectRef | readonly ObjectRef[] | 0,
  at: number,
): Promise<void> {
  const level = (await currentLevels(services, at, (each) => each === tenant)).get(tenant);
  const fits = async (known: Parameters<typeof isFull>[0] | undefined): Promise<boolean> =>
    wanted === 0 ? known === undefined || !isFull(known) : services.store.reserveUpload(tenant, [wanted].flat(), at);
  if ((level === undefined || level.measureAt > at) && (await fits(level))) return;
  const storage = await measureStorage(services, tenant, at);
  if (storage.isUnknown && storage.quotaBytes !== null) {
    const message = `the storage quota of the tenant ${tenant} cannot be checked yet, because the grid is still counting its history`;
    throw new GridError('BUSY', message, { fix: 'try again later: the count takes about two minutes for a million shards' });
  }
  const { usedBytes, kinds, quotaBytes } = storage;
  // Work is submitted after its files, whose upload has been admitted.
  if (quotaBytes !== null && !(await fits({ storedBytes: usedBytes - kinds.uploads, quotaBytes })))
    throw refusal(storage, quotaBytes, wanted && totalSize([wanted].flat()));
}

/** Ends a reservation for data that the coordinator has stored itself, or has failed to store. A measurement takes its place first. */
export async function releaseBytes(services: StorageServices, tenant: string, sha256: string, at: number): Promise<void> {
  const storage = (await services.store.storageLevels()).has(tenant) ? await measureStorage(services, tenant, at) : undefined;
  if (!storage?.isCounting) await services.store.discardUploads(tenant, sha256);
}

function refusal({ tenant, usedBytes, kinds, largest, isCounting }: TenantStorage, quota: number, wanted: number): GridError {
  const things = largest.map((thing) => ({ bytes: thing.bytes, command: deleteCommand(thing) }));
  if (kinds.uploads > 0) things.push({ bytes: kinds.uploads, command: 'corpgrid usage --discard-uploads' });
  const commands = things
    .sort((a, b) => b.bytes - a.bytes)
    .slice(0, 3)
    .map(({ bytes, command }) => `\`${command}\` (${sizeText(bytes)})`);
  const raise = `an admin can raise the quota with \`corpgrid tenants set ${tenant} --storage SIZE\``;
  const problem = wanted === 0 ? 'so it can start no new work' : `and ${sizeText(wanted)} more do not fit`;
  const later = isCounting ? 'the grid is still counting its history, so a deletion makes room only afterwards; ' : '';
  return new GridError(
    'STORAGE_QUOTA',
    `the tenant ${tenant} stores ${sizeText(usedBytes)} of its quota of ${sizeText(quota)}, ${problem}`,
    {
      fix: later + (wanted > quota || commands.length === 0 ? raise : `make room with ${commands.join(' or ')}; or ${raise}`),
    },
  );
}

/** Why the shards of a tenant wait; null if it has room. */
export function storageHold(tenant: string, level: StorageLevel | undefined): string | null {
  if (level === undefined || !isFull(level)) return null;
  return `the tenant ${tenant} has reached its storage quota of ${sizeText(level.quotaBytes)}: \`corpgrid usage --storage\` shows what to delete`;
}
