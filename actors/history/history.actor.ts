import { ASK } from '#actors/ask-deadlines.ts';
import type { DevicesRef } from '#actors/device/devices.protocol.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { DeviceLedger } from '#contract/api/cluster-report.ts';
import { DEVICE_STATUSES, statusOf, withoutSleep } from '#contract/api/device-status.ts';
import { HISTORY_SPANS, SAMPLE_MS } from '#contract/api/history.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { Log } from '#runtime/observe/log.ts';
import { HOUR_MS, MINUTE_MS, WHOLE_GRID, type GridFigures, type GridHistoryMethods } from '#store/grid-history.ts';
import type { UsageTotalsMethods } from '#store/usage-totals.ts';

import { AVAILABILITY_MS, codeOf } from './availability.ts';
import { HistoryProtocol } from './history.protocol.ts';

export interface HistoryArgs extends Pick<Services, 'retentionTime'> {
  readonly store: GridHistoryMethods & Pick<UsageTotalsMethods, 'sumUsage'>;
  readonly log: Pick<Log, 'warn'>;
  /** Reads the ledgers of all coordinators. */
  readonly placement: Pick<GridPlacement, 'completeLedgers'>;
  /** Lists the devices of this coordinator only. */
  readonly devices: Pick<DevicesRef, 'live'>;
  /** From 0 to below 1. It spreads the coordinators' timers, so that usually only the first takes a sample. */
  readonly stagger: number;
}

/** A period is sampled at least this long after its end, when its usage and attempts have been committed. */
const SETTLE_MS = 1_000;
const MAX_STAGGER_MS = 2_000;
const MAX_PARALLEL_ASKS = 256;
const STEPS = [HISTORY_SPANS.hour.stepMs, HISTORY_SPANS.day.stepMs, HISTORY_SPANS.month.stepMs] as const;

function gridFigures(ledgers: readonly DeviceLedger[]): GridFigures {
  const figures = { devices: ledgers.length, cores: 0, coresClaimed: 0, gpus: 0, gpusBusy: 0 };
  for (const { cores, coresClaimed, gpus } of ledgers) {
    figures.cores += cores;
    figures.coresClaimed += coresClaimed;
    for (const gpu of gpus) {
      figures.gpus += gpu.gpus;
      figures.gpusBusy += gpu.gpus - gpu.gpusFree;
    }
  }
  return figures;
}

/** A period that cannot be recorded is not retried: it becomes a gap (decision 0042). */
export const historyActor = defineActor({
  protocol: HistoryProtocol,
  mailbox: { capacity: 65_536 },
  start(context, { store, log, placement, devices, stagger, retentionTime }: HistoryArgs) {
    const delayMs = SETTLE_MS + Math.floor(stagger * MAX_STAGGER_MS);
    /** The highest index in DEVICE_STATUSES that each device has had in the current minute. */
    let seen = new Map<string, number>();

    /** Calls `record` with the start of each period of the wall clock that has ended, unless its last call is still running. */
    function afterEach(periodMs: number, record: (start: number) => Promise<void>): void {
      let isRunning = false;
      let hasFailed = false;
      // By the wall clock, a timer may fire a little early.
      const lastEnd = (): number => Math.floor((context.clock.wall() - delayMs + SETTLE_MS / 2) / periodMs) * periodMs;
      function schedule(): void {
        context.after(lastEnd() + periodMs + delayMs - context.clock.wall(), () => {
          schedule();
          if (isRunning) return;
          isRunning = true;
          context.pipe(record(lastEnd() - periodMs), (result) => {
            isRunning = false;
            if (!result.ok && !hasFailed) log.warn({ error: result.error }, 'history not recorded');
            hasFailed = !result.ok;
          });
        });
      }
      schedule();
    }

    afterEach(SAMPLE_MS, async (at) => {
      if ((await store.historyBuckets(SAMPLE_MS, at, WHOLE_GRID)).some((bucket) => bucket.at === at)) return;
      const [ledgers, tenants] = await Promise.all([placement.completeLedgers(undefined, ASK), store.tenantFigures(at, at + SAMPLE_MS)]);
      await store.recordSample({ at, grid: gridFigures(ledgers), tenants }, STEPS);
    });

    // Readers of the totals also sum new entries. Summing regularly leaves them little to do, and attributes work to the pools that its
    // device is in now.
    afterEach(SAMPLE_MS, () => store.sumUsage());

    afterEach(MINUTE_MS, async (minute) => {
      const earlier = seen;
      seen = new Map();
      const codes = new Map([[WHOLE_GRID, codeOf(0)]]);
      await mapBounded([...(await devices.live(undefined, ASK))], MAX_PARALLEL_ASKS, async ([device, ref]) => {
        // A session that has just ended leaves no record, which reads as absent.
        const summary = await ref.summary(undefined, ASK).catch(() => null);
        if (summary !== null) codes.set(device, codeOf(Math.max(DEVICE_STATUSES.indexOf(statusOf(summary)), earlier.get(device) ?? 0)));
      });
      await store.recordAvailability(minute, codes);
      const agedAt = Math.min(minute, retentionTime?.() ?? minute);
      await store.pruneAvailability(agedAt - AVAILABILITY_MS - HOUR_MS);
      for (const { stepMs, points } of Object.values(HISTORY_SPANS)) await store.pruneHistory(stepMs, agedAt - stepMs * points);
    });

    return {
      deviceStatus({ device, status }) {
        seen.set(device, Math.max(DEVICE_STATUSES.indexOf(withoutSleep(status)), seen.get(device) ?? 0));
      },
    };
  },
});
