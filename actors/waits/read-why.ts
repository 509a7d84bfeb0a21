import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { Blocks, GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { ShardCounts } from '#contract/api/live.ts';
import { shardsWithoutInput } from '#contract/api/upload-status.ts';
import type { DeviceReason, WhyPending } from '#contract/jobs/why-pending.ts';
import type { PoolRules } from '#contract/pools/pool-rules.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import type { DeviceRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { barsOf, shardAwaitingRetry } from './asked-shard.ts';
import { explainPending } from './explain-pending.ts';
import type { JobOutline } from './job-outline.ts';
import { quotaHold } from './quota-hold.ts';

export interface WhySources {
  readonly store: Store;
  readonly placement: GridPlacement;
  readonly clock: Clock;
}

export interface WhyQuery {
  readonly job: JobOutline;
  /** Null: any shard that waits. */
  readonly index: number | null;
  readonly counts: Pick<ShardCounts, 'pending' | 'blocked' | 'leased'>;
  readonly devices: readonly DeviceRow[];
}

/** The explanation, and the facts behind it. */
export interface ExplainedWait {
  readonly why: WhyPending;
  readonly blocks: Blocks | null;
  /** The devices that may not run the explained shard. */
  readonly barred: ReadonlyMap<string, DeviceReason>;
  readonly rules: PoolRules;
}

/** Asks the store and placement why a shard waits. It checks every device once. */
export async function readWhy(
  { store, placement, clock }: WhySources,
  { job, index, counts: { pending, blocked, leased }, devices }: WhyQuery,
): Promise<ExplainedWait> {
  const { id } = job;
  const hasReadyShard = pending > shardsWithoutInput(job, job.mapShards);
  const shard = index !== null ? (await store.shardsOf(id, index))[0] : hasReadyShard ? undefined : await shardAwaitingRetry(store, id);
  if (index !== null && shard === undefined) throw new GridError('NOT_FOUND', `job ${id} has no shard ${index}`);
  const { barred, machineClass } = await barsOf(store, job, shard, devices);
  const blocks =
    job.state === 'running' ? await placement.blocks({ job: id, shard: shard?.index ?? null, barred, machineClass }, SLOW_ASK) : null;
  const rules = await store.poolRules();
  const counts = { pending: pending + blocked, blocked, running: leased };
  const why = explainPending({ job, shard: shard ?? null, ...counts, devices, rules, blocks, at: clock.wall() });
  const mayBeLimited = why.hold === 'quota' || (why.hold === 'none' && blocks !== null && (shard ? shard.wanted : pending) > 0);
  const text = mayBeLimited ? await quotaHold(store, id, clock.wall()) : null;
  return { why: text === null ? why : { ...why, hold: 'quota', text }, blocks, barred, rules };
}

/** Nothing holds the job itself back, such as a quota or a full disk, and no device could take its shard now. */
export function lacksDevice({ hold, eligible }: WhyPending): boolean {
  return hold === 'none' && eligible === 0;
}
