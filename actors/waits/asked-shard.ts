import { SHARD_STATES } from '#contract/jobs/job-states.ts';
import type { DeviceReason } from '#contract/jobs/why-pending.ts';
import { barredFrom, boundClass } from '#store/rules/claim-rules.ts';
import type { DeviceRow, ShardRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import type { JobOutline } from './job-outline.ts';

/** The number of shards that are read to find a waiting one. */
const SEARCHED_SHARDS = 2_000;

/** A shard that had an attempt and needs another. Undefined if there is none near the first leased or voting shard. */
export async function shardAwaitingRetry(store: Pick<Store, 'shardStates' | 'shardsOf'>, job: string): Promise<ShardRow | undefined> {
  const open = new Set([SHARD_STATES.indexOf('leased'), SHARD_STATES.indexOf('voting')]);
  const from = (await store.shardStates(job)).findIndex((code) => open.has(code));
  if (from < 0) return undefined;
  const shards = await store.shardsOf(job, { from, to: from + SEARCHED_SHARDS });
  return shards.find(({ state, wanted }) => wanted > 0 && open.has(SHARD_STATES.indexOf(state)));
}

/** The devices that the claim rule bars from another attempt of the shard, and the machine class that it is bound to. */
export async function barsOf(
  store: Pick<Store, 'attemptsOf' | 'reputations' | 'listDevices'>,
  { id, reputationApp }: JobOutline,
  shard: ShardRow | undefined,
  devices: readonly DeviceRow[],
): Promise<{ readonly barred: ReadonlyMap<string, DeviceReason>; readonly machineClass: string | null }> {
  if (shard === undefined) return { barred: new Map(), machineClass: null };
  const attempts = await store.attemptsOf(id, shard.index);
  const reputations = reputationApp === null ? null : await store.reputations({ app: reputationApp, withoutRetired: true });
  const holders = reputations === null ? [] : await store.listDevices(attempts.map(({ device }) => device));
  const principals = new Map(holders.map((device) => [device.id, device.principal]));
  const known = reputations && {
    asking: devices,
    principalOf: (device: string) => principals.get(device),
    quarantined: reputations.flatMap(({ device, quarantine }) => (quarantine === null ? [] : device)),
  };
  const held = barredFrom(attempts, false, known);
  const barred = new Map<string, DeviceReason>();
  for (const device of barredFrom(attempts, shard.coreOnly, known)) barred.set(device, held.has(device) ? 'barred' : 'core');
  for (const device of known?.quarantined ?? []) barred.set(device, 'quarantine');
  return { barred, machineClass: shard.coreOnly ? null : boundClass(attempts) };
}
