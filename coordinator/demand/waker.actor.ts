import { ASK } from '#actors/ask-deadlines.ts';
import type { DevicesRef } from '#actors/device/devices.protocol.ts';
import { idleNodeOf } from '#actors/placement/idle-node.ts';
import { statusOf } from '#contract/api/device-status.ts';
import type { PoolRules } from '#contract/pools/pool-rules.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { protocol } from '#runtime/actor/protocol.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { DeviceRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import type { WaitingItem } from './waiting-work.ts';
import { wakeObstaclesAt, isSleeper, routesAmong, type Sleeper } from './wake-rules.ts';

/**
 * Wakes sleeping machines for waiting work. These states are stored in each device's `sleep` field, so another coordinator can continue:
 *
 *   asleep ──work needs it──▶ waking ──no session after MAX_TRIES──▶ does not wake (one more try each hour while work needs it)
 *   waking ──it may no longer be woken──▶ asleep
 */

const POLL_MS = 5_000;
/** A large fleet is read less often. */
const POLL_MS_PER_DEVICE = 2;
const MAX_TRIES = 3;
/** The time that a machine gets to resume and connect. */
const TRY_MS = 30_000;
/** A smaller remainder of work or capacity is a rounding error. */
const EPSILON = 1e-6;
const HOUR_MS = 3_600_000;
/** A user who has chosen Sleep must not see the machine wake at once. */
const AFTER_USE_MS = 300_000;

interface WakerArgs {
  readonly store: Store;
  /** The devices of all coordinators. */
  readonly devices: DevicesRef;
  readonly waiting: () => Promise<readonly WaitingItem[]>;
  /** True for one coordinator at a time. */
  readonly isLeader: () => boolean;
  readonly log: Pick<Log, 'warn'>;
}

interface Need {
  work: WaitingItem;
  /** The number of shards or requests for which this poll has found no machine yet. */
  left: number;
  /** If a woken machine takes none of the work, as when a quorum needs another principal, the delay before the next one grows. */
  backoffMs: number;
  notBefore: number;
}

class Waker {
  readonly #args: WakerArgs;
  readonly #woken = new Map<string, { readonly at: number; readonly needs: readonly Need[] }>();
  #needs = new Map<string, Need>();
  #polledAt = 0;
  #wasEnabled = true;

  constructor(args: WakerArgs) {
    this.#args = args;
  }

  /** Returns the number of devices that it has read. */
  async poll(now: number): Promise<number> {
    const { store, isLeader } = this.#args;
    if (!isLeader()) return 0;
    const rules = await store.poolRules();
    const isEnabled = [...(rules.limits?.values() ?? [])].some(({ wake }) => wake === 'on');
    const rows = isEnabled || this.#wasEnabled ? await store.listDevices() : [];
    this.#wasEnabled = isEnabled;
    if (!rows.some(isSleeper) && this.#woken.size === 0) return rows.length;
    await this.#readNeeds(now);
    for (const row of rows) if (this.#woken.has(row.id)) await this.#trackWoken(row, rules, now);
    await this.#wake(rows, rules, now);
    return rows.length;
  }

  /** Work needs a machine once two polls have seen it. The part that awake machines will start within `TRY_MS` is subtracted. */
  async #readNeeds(now: number): Promise<void> {
    const needs = (await this.#args.waiting()).map((work, n, all): [string, Need] => {
      // Model requests have no job. They are last in the list, so their position from its end does not change with the jobs.
      const key = work.job ?? `${work.tenant} ${all.length - n}`;
      const known = this.#needs.get(key);
      if (known === undefined) return [key, { work, left: 0, backoffMs: TRY_MS, notBefore: 0 }];
      const startingSoon = (Math.max(0, known.work.count - work.count) * TRY_MS) / Math.max(POLL_MS, now - this.#polledAt);
      return [key, Object.assign(known, { work, left: now < known.notBefore ? 0 : work.count - startingSoon })];
    });
    this.#needs = new Map(needs);
    this.#polledAt = now;
  }

  /** Returns the needs that the machine would serve. Unless it has failed to wake before, they shrink by its capacity. */
  #assign(row: DeviceRow, rules: PoolRules): Need[] {
    const unmet = [...this.#needs.values()].filter(({ left }) => left > EPSILON);
    const node = unmet.length > 0 && idleNodeOf(row, rules);
    let freeShare = 1;
    return unmet.filter((need) => {
      const capacity = node && freeShare > EPSILON ? need.work.capacityOf(node) : 0;
      if (capacity === 0) return false;
      const taken = Math.min(need.left, freeShare * capacity);
      if (!row.sleep?.tries?.hasFailed) need.left -= taken;
      freeShare -= taken / capacity;
      return true;
    });
  }

  /** A woken machine counts against the needs until it works, or has had enough time to start. */
  async #trackWoken(row: DeviceRow, rules: PoolRules, now: number): Promise<void> {
    if (isSleeper(row) && row.sleep.tries) return;
    const woken = this.#woken.get(row.id);
    const summary = await (await this.#args.devices.find(row.id, ASK))?.summary(undefined, ASK);
    if (!woken || !summary || statusOf(summary) === 'busy') return void this.#woken.delete(row.id);
    this.#assign(row, rules);
    if (now - woken.at < 2 * TRY_MS || summary.models.some(({ state }) => state === 'downloading' || state === 'loading')) return;
    this.#woken.delete(row.id);
    for (const need of woken.needs)
      if (now >= need.notBefore) need.notBefore = now + (need.backoffMs = Math.min(4 * need.backoffMs, 6 * HOUR_MS));
  }

  async #wake(rows: readonly DeviceRow[], rules: PoolRules, now: number): Promise<void> {
    const { store, devices } = this.#args;
    const routesOf = routesAmong(rows);
    const obstacleOf = wakeObstaclesAt(now, rules);
    // Machines that are waking come first, then those with suspended attempts, and last those that have failed to wake.
    const rank = ({ sleep: { tries, jobs } }: Sleeper): number => (tries ? (tries.hasFailed ? 3 : 0) : jobs.length > 0 ? 1 : 2);
    for (const row of rows.filter(isSleeper).sort((a, b) => rank(a) - rank(b) || (a.lastSeenAt ?? 0) - (b.lastSeenAt ?? 0))) {
      const { id, sessionEpoch, sleep } = row;
      const routes = routesOf(row);
      // `bar` is the stored reason why the machine cannot be woken.
      const bar =
        obstacleOf(row) ?? (routes.length > 0 ? undefined : 'no agent is awake in the subnet; give one machine there `--stay-awake on`');
      const tries = bar === undefined ? await this.#nextTries(row, rules, now) : sleep.tries?.hasFailed ? sleep.tries : undefined;
      if ((bar === sleep.bar && tries === sleep.tries) || !(await store.setSleepNote(id, sessionEpoch, { ...sleep, bar, tries }))) continue;
      devices.changed(id);
      if (tries?.at === now) for (const { sender, lan } of routes) (await devices.find(sender, ASK))?.wake(lan);
    }
  }

  async #nextTries(row: Sleeper, rules: PoolRules, now: number): Promise<Sleeper['sleep']['tries']> {
    const { tries, wasInUse, jobs } = row.sleep;
    if (wasInUse && now - (row.lastSeenAt ?? 0) < AFTER_USE_MS) return tries;
    const needs = this.#assign(row, rules);
    if (tries && now - tries.at < (tries.hasFailed ? HOUR_MS : TRY_MS)) return tries;
    const isWaking = tries?.hasFailed === false;
    if (isWaking && tries.count >= MAX_TRIES) return { ...tries, hasFailed: true };
    const unfinishedJobs = await Promise.all(jobs.map((job) => this.#args.store.findJob(job)));
    if (!isWaking && needs.length === 0 && !unfinishedJobs.some((job) => job?.state === 'running')) return tries;
    this.#woken.set(row.id, { at: now, needs });
    return { count: (tries?.count ?? 0) + 1, at: now, hasFailed: tries?.hasFailed === true };
  }
}

export const wakerActor = defineActor({
  protocol: protocol('waker', {}),
  start(context, args: WakerArgs) {
    const waker = new Waker(args);
    function poll(hasFailed: boolean): void {
      context.pipe(waker.poll(context.clock.wall()), (result) => {
        if (!result.ok && !hasFailed) args.log.warn({ error: result.error }, 'sleeping machines could not be checked');
        context.after(Math.max(POLL_MS, result.ok ? result.value * POLL_MS_PER_DEVICE : 0), () => poll(!result.ok));
      });
    }
    poll(false);
    return {};
  },
});
