import { ASK } from '#actors/ask-deadlines.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { DeviceSummary, DeviceTrust } from '#contract/api/live.ts';
import { EXEC_WAIT_MS } from '#contract/exec/exec.ts';
import { machineClasses } from '#contract/jobs/machine-class.ts';
import { isPrivateJob, isVisibleTo } from '#contract/jobs/private-job.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { DeviceRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { clusterReport } from './cluster-report.ts';
import { withFaults } from './device-faults.ts';
import { deviceSummary } from './device-view.ts';
import type { DeviceRef } from './device.protocol.ts';
import type { DeviceService, DevicesRef } from './devices.protocol.ts';
import { GRACE_SECONDS } from './draining.ts';
import { orderOf } from './pending-update.ts';
import { ResourceSeries } from './resource-series.ts';

export interface DeviceServiceArgs {
  readonly store: Store;
  readonly objects: Objects;
  readonly devices: DevicesRef;
  readonly placement: GridPlacement;
  readonly clock: Clock;
}

/** Serves requests about any enrolled device, connected or not. It reads the store itself, so that the DevicesActor never waits. */
export function createDeviceService({ store, objects, devices, placement, clock }: DeviceServiceArgs): DeviceService {
  async function rowOf(id: string): Promise<DeviceRow> {
    const row = await store.findDevice(id);
    if (row === null) throw new GridError('NOT_FOUND', `no device ${id}`, { fix: '`corpgrid devices` lists them' });
    return row;
  }

  async function summaryOf(row: DeviceRow, ref: DeviceRef | null | undefined): Promise<DeviceSummary> {
    // The session may end before it replies. The stored row is used then.
    const answer = await ref?.summary(undefined, ASK).catch(() => null);
    return answer ? { ...answer, lastSeenAt: row.lastSeenAt } : deviceSummary(row);
  }

  async function find(id: string): Promise<DeviceSummary> {
    const row = await rowOf(id);
    return summaryOf(row, await devices.find(id, ASK));
  }

  async function trust(id: string): Promise<DeviceTrust> {
    const { principal, trusted, capabilities } = await rowOf(id);
    const [reputations, pauses] = await Promise.all([store.reputations({ device: id }), placement.pauses(id, ASK)]);
    const apps = reputations.map(({ app, a, b, results, strikes, quarantine, updatedAt }) => {
      return { app, belief: a / (a + b), results, strikes, quarantine, updatedAt };
    });
    // Every coordinator reports the pauses that a job has ordered.
    const longest = new Map(pauses.toSorted((a, b) => a.until - b.until).map((pause) => [pause.job ?? pause.app, pause]));
    return { device: id, principal, trusted, classes: capabilities && machineClasses(capabilities), apps, pauses: [...longest.values()] };
  }

  return {
    find,
    trust,
    withFaults: (summaries, tenant) => withFaults({ store, placement }, summaries, tenant, clock.wall()),
    async activity(id, tenant) {
      await rowOf(id);
      const [running, ledgers] = await Promise.all([store.runningAttempts(id), placement.ledgers(id, ASK)]);
      const visible = running.filter((attempt) => !isPrivateJob(attempt.job) && isVisibleTo(tenant, attempt.job, attempt.tenant));
      return {
        attempts: visible.map(({ job, shard, leasedAt, suspended }) => ({ job, shard, leasedAt, ...(suspended && { suspended }) })),
        otherAttempts: running.length - visible.length,
        gpuJobBytes: ledgers.find(({ device }) => device === id)?.gpus.map((gpu) => gpu.vramClaimedBytes) ?? [],
      };
    },
    async resources(id, attempt) {
      await rowOf(id);
      return (await (await devices.find(id, ASK))?.resources(attempt, ASK)) ?? new ResourceSeries().read();
    },
    async pardon(id, app) {
      await rowOf(id);
      const isPausing = (await placement.pauses(id, ASK)).some((pause) => pause.app === app);
      if (!(await store.pardon(id, app, clock.wall())) && !isPausing) {
        throw new GridError('CONFLICT', `${id} is neither in quarantine nor in backoff for app ${app}`, {
          fix: '`corpgrid devices ID` shows its quarantines and backoffs',
        });
      }
      placement.pardoned({ device: id, app });
      return trust(id);
    },
    async list() {
      const [rows, live] = await Promise.all([store.listDevices(), devices.live(undefined, ASK)]);
      return Promise.all(rows.map((row) => summaryOf(row, live.get(row.id))));
    },
    async cluster() {
      const [rows, ledgers] = await Promise.all([store.listDevices(), placement.ledgers(undefined, ASK)]);
      return clusterReport(rows, ledgers);
    },
    async drain(id, on, graceSeconds = GRACE_SECONDS) {
      await rowOf(id);
      const endsAt = on ? Math.floor(clock.wall()) + graceSeconds * 1_000 : undefined;
      // A session that opens meanwhile either reads the stored drain, or is found here.
      if (!(await store.setDrain(id, endsAt ?? null))) throw revoked(id);
      const ref = await devices.find(id, ASK);
      if (ref === null) devices.changed(id);
      else ref.drain({ endsAt });
      return find(id);
    },
    async update(id, request, isStored) {
      const row = await rowOf(id);
      if (row.state === 'revoked') throw revoked(id);
      if (!isStored && (await devices.find(id, ASK)) === null)
        throw new GridError('CONFLICT', `${id} is not connected`, { fix: 'try again once its agent is connected' });
      const { release, releaseKey } = deviceSummary(row);
      if (release === undefined || releaseKey === undefined)
        throw new GridError('CONFLICT', `${id} does not accept updates`, { fix: 'run a join line with --updates KEY on that machine' });
      // A session that opens meanwhile either finds the stored update, or is found here.
      await store.setPendingUpdate(id, isStored ? { ...request, from: release } : undefined);
      const ref = await devices.find(id, ASK);
      if ((await ref?.update(await orderOf({ objects }, request), ASK)) === false)
        throw new GridError('CONFLICT', `${id} is already being updated`);
      return find(id);
    },
    exec: async (id, order) => (await devices.find(id, ASK))?.exec(order, { timeoutMs: EXEC_WAIT_MS + 2 * ASK.timeoutMs }) ?? null,
    sessionOf: (id) => devices.find(id, ASK),
    async revoke(id) {
      await rowOf(id);
      await store.setDeviceState(id, null, 'revoked', clock.wall());
      (await devices.find(id, ASK))?.revoke();
      return find(id);
    },
  };
}

function revoked(id: string): GridError {
  return new GridError('CONFLICT', `${id} is revoked`, { fix: 'enrol the machine again' });
}
