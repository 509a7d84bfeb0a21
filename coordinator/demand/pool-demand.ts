import type { DeviceService } from '#actors/device/devices.protocol.ts';
import { idleNodeOf } from '#actors/placement/idle-node.ts';
import type { AutoscalerReport, PoolScale, PoolSummary } from '#contract/api/pools.ts';
import type { JobWait } from '#contract/jobs/why-pending.ts';
import type { PoolRules } from '#contract/pools/pool-rules.ts';
import type { DemandService } from '#gateway/context.ts';
import type { Autoscaler } from '#store/pools.ts';
import { principalOfPool } from '#store/principal.ts';
import type { DeviceRow } from '#store/rows.ts';

import { machinesWanted, observe, type ScaledPool, whyUnserved } from './scaling-rules.ts';
import { type WaitingItem, type WaitingSources, watchWaitingWork } from './waiting-work.ts';
import { withSleepers } from './wake-rules.ts';

/** An autoscaler or a temporary device that has been silent for this long is taken to have ended. */
const SILENT_MS = 60_000;

const sumOf = (work: readonly WaitingItem[]): number => work.reduce((sum, { count }) => sum + count, 0);

/**
 * The demand of each pool, and the grid's side of its autoscaler. A machine counts against the pool's maximum from the creation of its
 * enrolment token, so the autoscaler itself needs no state.
 */
export class PoolDemand implements DemandService {
  readonly waiting: () => Promise<readonly WaitingItem[]>;
  readonly #sources: WaitingSources;
  readonly #devices: Pick<DeviceService, 'find'>;

  constructor(sources: WaitingSources, devices: Pick<DeviceService, 'find'>) {
    this.waiting = watchWaitingWork(sources);
    this.#sources = sources;
    this.#devices = devices;
  }

  async annotate(pools: readonly PoolSummary[], tenant: string | null): Promise<PoolSummary[]> {
    if (pools.length === 0) return [];
    const { store, clock } = this.#sources;
    const [rules, all] = await Promise.all([store.poolRules(), this.waiting()]);
    const scaled = await this.#scaledPools(rules);
    return pools.map((summary) => {
      const work = all.filter((one) => one.tenant === (tenant ?? one.tenant) && one.mayRunIn({ pools: [summary.name], rules }));
      const pool = scaled.find(({ name }) => name === summary.name);
      if (pool === undefined) return { ...summary, demand: sumOf(work) };
      const { machines, requested, max, isFailing } = pool.autoscaler;
      const autoscaler = `${machines} running and ${requested} requested, of at most ${max}${isFailing ? '; its command fails' : ''}`;
      return { ...summary, demand: sumOf(work.filter((one) => whyUnserved(pool, one, clock.wall()) === null)), autoscaler };
    });
  }

  async scale(name: string, report: AutoscalerReport): Promise<PoolScale> {
    const { store, clock } = this.#sources;
    // The waiting work is read after the machines, so that it cannot include what a machine that was seen working has taken.
    const { requested, devices } = await this.machinesOf(name);
    const connected = await Promise.all(devices.flatMap(({ id, state }) => (state === 'present' ? this.#devices.find(id) : [])));
    const [rules, stored, all] = await Promise.all([store.poolRules(), store.autoscalers(), this.waiting()]);
    const now = clock.wall();
    const known = stored.get(name);
    const current = { ...report, requested, machines: devices.length, seenAt: now };
    // `run` changes when the autoscaler restarts.
    const before: Autoscaler = known?.run === report.run ? known : { ...current, startedAt: now, unused: {}, declined: {} };
    const startedByThisRun = devices.filter(({ enrolledAt }) => enrolledAt >= before.startedAt).map(({ id }) => id);
    const isWorking = new Map(
      connected
        .filter(({ id }) => startedByThisRun.includes(id))
        .map(({ id, running, models }) => [id, running > 0 || models.some(({ state }) => state !== 'failed')]),
    );
    const work = all.filter((one) => one.mayRunIn({ pools: [name], rules }));
    const autoscaler = {
      ...before,
      ...current,
      ...observe(before, isWorking, work, now),
      sample: startedByThisRun.at(-1) ?? before.sample,
    };
    await store.setAutoscaler(name, autoscaler);
    const pool = await this.#scaledPool(name, autoscaler, rules);
    const served = work.filter((one) => whyUnserved(pool, one, now) === null);
    // A shared reading may be older than the first leases of a machine that has just started to work.
    const isSettled = [...isWorking.keys()].every((id) => before.unused[id] === null);
    const wanted = isSettled ? machinesWanted(pool, served) : 0;
    return { demand: sumOf(served), wanted, requested, machines: devices.length, unserved: work.length - served.length };
  }

  async machinesOf(pool: string): Promise<{ requested: number; devices: DeviceRow[] }> {
    const { store, clock } = this.#sources;
    const isOwn = ({ principal }: { readonly principal: string }): boolean => principal === principalOfPool(pool);
    // In this order, a machine that enrols meanwhile counts twice instead of not at all.
    const tokens = (await store.listEnrolmentTokens(clock.wall())).filter(isOwn);
    const rows = (await store.listDevices()).filter(
      (row) => isOwn(row) && row.state !== 'revoked' && (row.state !== 'absent' || clock.wall() - (row.lastSeenAt ?? 0) < SILENT_MS),
    );
    const devices = rows.filter(({ capabilities }) => capabilities !== null);
    return { requested: tokens.length + rows.length - devices.length, devices };
  }

  /** Adds to the reason of work that lacks a machine whether sleeping machines are being woken, or new ones started in its pools. */
  readonly explain = async (plain: JobWait, work: WaitingItem, rules: PoolRules, devices: readonly DeviceRow[] = []): Promise<JobWait> => {
    const { job } = work;
    const now = this.#sources.clock.wall();
    const wait = withSleepers(plain, work, devices, rules);
    const pools = (await this.#scaledPools(rules)).filter(({ name }) => work.mayRunIn({ pools: [name], rules }));
    const serving = pools.filter((pool) => whyUnserved(pool, work, now) === null);
    const pool = serving.find(({ autoscaler: { machines, max, isFailing } }) => machines < max && !isFailing) ?? serving[0] ?? pools[0];
    if (pool === undefined) return wait;
    const { name, autoscaler } = pool;
    const why = whyUnserved(pool, work, now);
    if (why !== null) return { ...wait, text: `${wait.text}; the pool ${name} starts none for it, because its machines ${why}` };
    // `unused` has null for a machine that has worked, and otherwise the jobs that have waited since it connected.
    const hasIdle = Object.values(autoscaler.unused).some((one) => one !== null && (job === undefined || one.jobs.includes(job)));
    if (autoscaler.machines >= autoscaler.max || hasIdle) return wait;
    const failing = autoscaler.isFailing ? ', but the autoscaler’s command fails; an admin finds the cause in its output' : '';
    return { status: 'waiting', reason: 'starting', text: `machines are being started in the pool ${name}${failing}` };
  };

  async #scaledPools(rules: PoolRules): Promise<ScaledPool[]> {
    const { store, clock } = this.#sources;
    const running =
      rules.admitted.size === 0 ? [] : [...(await store.autoscalers())].filter(([, { seenAt }]) => clock.wall() - seenAt < SILENT_MS);
    return Promise.all(running.map(([name, autoscaler]) => this.#scaledPool(name, autoscaler, rules)));
  }

  async #scaledPool(name: string, autoscaler: Autoscaler, rules: PoolRules): Promise<ScaledPool> {
    // The sample is the last device that the autoscaler has started. The next is expected to be like it.
    const row = autoscaler.sample === undefined ? null : await this.#sources.store.findDevice(autoscaler.sample);
    const sample = row === null ? undefined : idleNodeOf({ ...row, builder: true, trusted: false, pools: [name] }, rules);
    return { name, autoscaler, sample, builds: rules.settings?.get(name)?.temporaryBuilders === true };
  }
}
