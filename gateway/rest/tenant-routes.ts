import { countAll } from '#actors/retention/sweep.ts';
import { storeTargets } from '#actors/services/notices/targets.ts';
import { requirePools } from '#actors/services/pools/require-pools.ts';
import { measureStorage } from '#actors/services/storage/admit-bytes.ts';
import type { TenantSummary } from '#contract/api/tenant-policy.ts';
import type { TenantStorage } from '#contract/data/storage.ts';
import { listAfter } from '#contract/list-change.ts';
import { VIEWERS } from '#contract/routes/route.ts';
import { GridError } from '#runtime/errors.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { poolsField } from '#store/pools.ts';
import type { TenantPolicy } from '#store/tenant-policy.ts';

import type { GatewayArgs } from '../context.ts';
import { reportScope, untilClosed } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';
import { tenantOf } from './secret-routes.ts';

/** For so long a report helps to count the history, as after an upgrade, before it returns the last complete count instead. */
const COUNTING_MS = 10_000;
const DEFAULT_LARGEST = 5;

function summaryOf(name: string, { notify, ...policy }: TenantPolicy, pools: readonly string[] | undefined): TenantSummary {
  return { name, ...policy, ...(notify && { notify: notify.map(({ digest, to, on }) => ({ id: digest, to, on })) }), ...poolsField(pools) };
}

/** Quotas, weights, allowed hosts and pools of tenants, for administrators; and what tenants store. */
export function tenantRoutes(serve: Serve, { services, placement, pools, host, knownKeys }: GatewayArgs): void {
  serve('GET /api/tenants', async () => {
    const [policies, { bound }] = await Promise.all([services.store.tenantPolicies(), services.store.poolRules()]);
    return Array.from(policies, ([name, policy]) => summaryOf(name, policy, bound.get(name)));
  });

  serve('PUT /api/tenants/:name', async ({ params: { name }, body: { notify: targets, ...change } }) => {
    const { store } = services;
    await requirePools(store, listAfter([], change.pools), (await store.poolRules()).bound.get(name));
    const hosts = listAfter((await store.tenantPolicies()).get(name)?.allowHosts, change.allowHosts);
    const { add, remove: unnotify } = targets && 'add' in targets ? targets : { add: targets };
    const notify = add && (await storeTargets(services, name, add, host.clock.wall(), hosts));
    const policy = await pools
      .changeTenant(name, { ...change, notify, unnotify })
      .finally(() => change.shareWork !== undefined && knownKeys.forgetAll());
    if (typeof change.storageBytes === 'number') await measure(name, host.clock.now() + COUNTING_MS);
    placement.policiesChanged();
    return summaryOf(name, policy, (await store.poolRules()).bound.get(name));
  });

  async function measure(tenant: string, until: number, signal?: AbortSignal): Promise<TenantStorage> {
    const storage = await measureStorage(services, tenant, host.clock.wall(), signal);
    if (!storage.isCounting) return storage;
    await countAll(services.store, host.clock.wall(), () => !signal?.aborted && host.clock.now() < until);
    return measureStorage(services, tenant, host.clock.wall(), signal);
  }

  /** One tenant after the other, so that a report occupies one database connection. */
  async function storageOf(named: string | undefined, largest = DEFAULT_LARGEST, signal?: AbortSignal): Promise<TenantStorage[]> {
    const names = [...(await services.store.tenantPolicies()).keys()].filter((name) => name === (named ?? name));
    if (names.length === 0) throw new GridError('NOT_FOUND', `there is no tenant ${named}`, { path: 'tenant' });
    const list = [];
    const until = host.clock.now() + COUNTING_MS;
    for (const name of names) list.push(await measure(name, until, signal));
    return list.map((storage) => ({ ...storage, largest: storage.largest.slice(0, largest) }));
  }

  async function withJobs(storage: TenantStorage): Promise<TenantStorage> {
    const largest = [];
    for (const thing of storage.largest) {
      const job = thing.type === 'job' ? await services.store.findJob(thing.id) : null;
      largest.push(job ? { ...thing, job: { name: job.spec.name, submittedBy: job.submittedBy, finishedAt: job.finishedAt } } : thing);
    }
    return { ...storage, largest };
  }

  serve('GET /api/storage', async ({ query: { tenant, largest }, by, reply }) => {
    const list = await storageOf(reportScope(by) ?? tenant, largest, untilClosed(reply));
    return VIEWERS.includes(by.role) ? mapBounded(list, 1, withJobs) : list;
  });

  serve('DELETE /api/storage/uploads', async ({ query, by }) => {
    const tenant = tenantOf(by, query.tenant);
    await services.store.discardUploads(tenant);
    if (await services.objects.isShort?.()) await services.objects.discardIdleUploads?.(tenant);
    return (await storageOf(tenant))[0] as TenantStorage;
  });
}
