import type { Services } from '#actors/services.ts';
import { readerOf } from '#actors/services/ownership/reader.ts';
import { DEFAULT_CACHE_SECONDS } from '#contract/agent/erasure-link.ts';
import { grantBytes, type ObjectUse, type SeedOrder } from '#contract/agent/peer-link.ts';
import { CHUNKED_ABOVE_BYTES } from '#contract/data/uploads.ts';
import { permits } from '#contract/inference/model-settings.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import { keyOfScope } from '#contract/pools/pool-rules.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { listOfOneChunk } from '#runtime/chunks/chunk-list.ts';
import { verify } from '#runtime/identity/verify.ts';
import { restrictTo } from '#runtime/objects/signed-url.ts';
import type { ModelSettingsRow, StoredModelRow } from '#store/stored-models.ts';
import { withBaseLimits } from '#store/rules/base-limits.ts';

import type { DeviceGate } from '../device-gate.ts';

export type AccessServices = Services<'listStoredModels' | 'listModelSettings' | 'tenantPolicies' | 'noteSeed'>;

/** A change of a model's pools, sites or trust applies to transfers between peers after at most this time. */
const MODEL_CACHE_MS = 2_000;
const SEED_URL_SECONDS = 72 * 3_600;

/** Which devices may have an object: those that could get its job or its model. */
export interface ObjectAccess {
  /** Identifies the access rule: objects with equal keys are allowed on the same devices. */
  readonly key: string;
  allows(gate: DeviceGate, site: string | undefined): boolean;
  /** The order that has this device fetch the object for its peers. Null if the job has ended, or an object is missing. */
  seedOrder(device: string): Promise<SeedOrder | null>;
}

/** Returns a function that checks a device's claim that an object belongs to some work. It resolves to null if the claim is false. */
export function objectAccess(
  { store, objects, key }: AccessServices,
  scopeOf: (job: string) => Promise<JobScope | null>,
  clock: Clock,
): (object: string, use: ObjectUse) => Promise<ObjectAccess | null> {
  let models: { readonly at: number; readonly read: Promise<[readonly StoredModelRow[], readonly ModelSettingsRow[]]> } | undefined;

  async function orderOf(object: string, listHash: string, use: ObjectUse, reader?: string): Promise<SeedOrder | null> {
    const [whole, list] = await Promise.all([objects.head(object), objects.head(listHash)]);
    if (whole === null) return null;
    const sign = async (ref: typeof whole) => {
      if (reader === undefined) return objects.presignGet(ref, SEED_URL_SECONDS);
      return restrictTo(reader, await (objects.presignRevocable?.(ref, SEED_URL_SECONDS) ?? objects.presignGet(ref, SEED_URL_SECONDS)));
    };
    const order = { type: 'seed', object, size: whole.size, get: await sign(whole), use } as const;
    if (list !== null) return { ...order, list: { ...list, get: await sign(list) } };
    if ('model' in use || whole.size > CHUNKED_ABOVE_BYTES) return null;
    // A small part of a bundle has no stored list.
    const { bytes } = listOfOneChunk(whole);
    return { ...order, list: { sha256: listHash, size: bytes.length, bytes } };
  }

  async function ofModel(object: string, model: string): Promise<ObjectAccess | null> {
    if (models === undefined || clock.now() - models.at >= MODEL_CACHE_MS)
      models = { at: clock.now(), read: Promise.all([store.listStoredModels(), store.listModelSettings()]) };
    const [rows, settings] = await models.read;
    const row = rows.find(({ name }) => name === model);
    const file = [row, row?.adapter, row?.projector].find((one) => one?.sha256 === object);
    if (file == null) return null;
    const limits = withBaseLimits(model, rows, settings);
    return {
      key: JSON.stringify({ model }),
      allows: ({ trusted, membership }, site) => permits(limits, { trusted, site, pools: membership.pools }),
      seedOrder: () => orderOf(object, file.chunks, { model }),
    };
  }

  return async (object, use) => {
    if ('model' in use) return ofModel(object, use.model);
    const scope = verify(use.grant, grantBytes(use.job, object, use.list), key.publicKey) ? await scopeOf(use.job) : null;
    if (scope === null) return null;
    const { needsTrust, program: _program, ...data } = scope;
    return {
      key: `${keyOfScope(scope)} ${needsTrust}`,
      allows: (gate) => gate.allows({ ...data, needsTrust }),
      async seedOrder(device) {
        const order = await orderOf(object, use.list, use, readerOf(device, use.job));
        const cacheSeconds = (await store.tenantPolicies()).get(scope.tenant)?.cacheSeconds ?? DEFAULT_CACHE_SECONDS;
        // The device is on record before it gets any byte, so that the job's erasure reaches it.
        return order !== null && (await store.noteSeed(use.job, device)) ? { ...order, terms: { scope: data, cacheSeconds } } : null;
      },
    };
  };
}
