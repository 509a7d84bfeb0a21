import { FULL_SANDBOX_HINT } from '#contract/pools/own-sandbox.ts';
import type { AttemptRow } from '#store/rows.ts';

import type { JobParts } from './job-parts.ts';
import { isClosed } from './job.state.ts';
import type { AttemptReport, PlacedLease } from './job-events.protocol.ts';

/** After a coordinator was lost, devices get this long to reconnect with the attempts that they hold. */
const GRACE_MS = 10_000;

/**
 * Records a job's new leases, and settles those that it inherited: the leases that may still vote when its actor starts. Each one's device
 * is still computing, or has lost the work, or has cast a vote that a database failover lost, and resends it when `recall` asks for it.
 */
export class JobLeases {
  readonly #parts: JobParts;
  /** The inherited leases that no device has reported yet, by the fence's sequence number. */
  readonly #unclaimed: Map<number, AttemptRow>;
  readonly #inherited: ReadonlyMap<number, readonly AttemptRow[]>;

  constructor(parts: JobParts, inherited: readonly AttemptRow[]) {
    const { context, args } = parts;
    this.#parts = parts;
    this.#unclaimed = new Map(inherited.map((attempt) => [attempt.fence.seq, attempt]));
    this.#inherited = Map.groupBy(inherited, ({ index }) => index);
    args.devices().reportHeld(args.job);
    if (inherited.length === 0) return;
    const byDevice = Map.groupBy(inherited, ({ device }) => device);
    args.devices().recall(Array.from(byDevice, ([device, own]) => ({ device, fences: own.map(({ fence }) => fence) })));
    context.after(GRACE_MS, () => {
      const open = [...this.#unclaimed.values()].filter(({ index }) => !isClosed(parts.job.shards.get(index)));
      this.#unclaimed.clear();
      for (const attempt of open) this.#expire(attempt, 'the device did not come back after the coordinator restarted');
    });
  }

  leased(placed: PlacedLease[]): void {
    const { context, job, quorum, shards } = this.#parts;
    quorum.leased(placed.map(({ lease }) => lease));
    job.progress.working(context.clock.now(), job.shards.finished);
    for (const { lease, device } of placed) {
      // The attempt was leased before this incarnation started and delivered during it, so no device has to reconnect with it.
      this.#unclaimed.delete(lease.fence.seq);
      // The recall at this incarnation's start may have been lost. This one takes the command's route, ahead of it.
      const before = this.#inherited.get(lease.index)?.filter((one) => one.device === lease.device && one.fence.seq !== lease.fence.seq);
      if (before !== undefined && before.length > 0) device.recall(before.map(({ fence }) => fence));
      if (job.shards.get(lease.index) === 'pending') job.shards.set(lease.index, 'leased');
    }
    if (job.row.spec.kind === 'process' && !job.hasWarning('sandbox') && placed.some(({ hasOwnSandbox }) => hasOwnSandbox))
      job.note('sandbox', `it was given to a machine with the sandbox grade "own"; ${FULL_SANDBOX_HINT}`);
    shards.leased(placed);
    job.interruptions.changed(placed.some(({ lease }) => lease.copyOf !== undefined));
    // Other votes may have decided these shards while their leases were in transit.
    const settled = placed.flatMap(({ lease: { index } }) => (isClosed(job.shards.get(index)) ? index : []));
    if (settled.length > 0) shards.decided({ voted: [], settled });
    job.publish();
  }

  reported(reports: readonly AttemptReport[]): void {
    for (const { attempt, held } of reports) {
      this.#unclaimed.delete(attempt.fence.seq);
      if (!held) this.#expire(attempt, 'its agent restarted, or dropped it from its queue when it reconnected');
    }
    this.#parts.shards.held(reports.filter(({ held }) => held));
  }

  /** Tells the ShardActor that an attempt has expired. An expired attempt may still vote. */
  #expire({ job, index, fence }: AttemptReport['attempt'], reason: string): void {
    this.#parts.shards.attempt({ job, index, fence, event: 'expired', reason });
  }
}
