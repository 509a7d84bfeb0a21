import { type MachineEstimate, machineOf, speedScore } from '#actors/services/scheduling/estimates.ts';
import { type Outlook, plannedWorkMs } from '#actors/services/scheduling/wishes.ts';

import type { FleetNode } from './fleet-node.ts';
import type { PlaceableJob } from './job-order.ts';

/**
 * When a device reconnects with attempts that still run, their job adopts them: it records them as leased again. The device waits at most
 * this long for the job to confirm that, because the confirmation may be lost.
 */
const MAX_ADOPTION_WAIT_MS = 5_000;
/**
 * A device's slowness is its time for a shard divided by the typical device's. A job without its own measurement uses that of another job,
 * but only within these bounds, because jobs load a machine differently.
 */
const SHARED_SLOWNESS_BOUNDS = { min: 0.5, max: 4 };

/** The latest outlook that each job has sent, and the devices that wait for an adoption. */
export class Outlooks {
  readonly #now: () => number;
  readonly #ofJobs = new Map<string, Outlook & { readonly until: number; readonly slowDevices: ReadonlySet<string> }>();
  /** The last slowness that any job has measured, by device. */
  readonly #slowness = new Map<string, number>();
  /** By job and device: until when the device waits for the adoption of the attempts with which it has returned. */
  readonly #awaitsAdoptionUntil = new Map<string, number>();

  constructor(now: () => number) {
    this.#now = now;
  }

  all(): Outlook[] {
    return [...this.#ofJobs.values()];
  }

  of(job: string): Outlook | undefined {
    return this.#ofJobs.get(job);
  }

  set(outlook: Outlook): void {
    this.#ofJobs.set(outlook.job, { ...outlook, until: this.#now() + outlook.validMs, slowDevices: new Set(outlook.tooSlow) });
    for (const [device, factor] of outlook.slowness)
      this.#slowness.set(device, Math.min(SHARED_SLOWNESS_BOUNDS.max, Math.max(SHARED_SLOWNESS_BOUNDS.min, factor)));
  }

  /** The job was paused or has ended. An outlook that lists spare copies stays, so that they can still be stopped for other work. */
  closed(job: string): void {
    if (this.#ofJobs.get(job)?.spares.length === 0) this.#ofJobs.delete(job);
  }

  expire(): void {
    for (const [job, { until }] of this.#ofJobs) if (until <= this.#now()) this.#ofJobs.delete(job);
    for (const [key, until] of this.#awaitsAdoptionUntil) if (until <= this.#now()) this.#awaitsAdoptionUntil.delete(key);
  }

  /**
   * Keeps the job's new work from a reconnected device until the job has adopted its attempts. Otherwise the store would lease the same
   * shards to the device again, and others beyond the job's limits.
   */
  returned(job: string, device: string): void {
    this.#awaitsAdoptionUntil.set(`${job} ${device}`, this.#now() + MAX_ADOPTION_WAIT_MS);
  }

  /** The job has adopted the device's attempts. Returns whether the device was waiting for the adoption. */
  adopted(job: string, device: string): boolean {
    return this.#awaitsAdoptionUntil.delete(`${job} ${device}`);
  }

  /**
   * Why the job should get no attempt on this machine now; null if it may. `suspended`: the device waits for an adoption. `lifetime`: the
   * machine will shut down before a shard could finish. `slow`: the other machines would finish the job sooner without it.
   */
  block({ device, vitals: { endsAt } }: FleetNode, { job }: PlaceableJob, at: number): 'suspended' | 'lifetime' | 'slow' | null {
    if (this.#awaitsAdoptionUntil.size > 0 && this.#awaitsAdoptionUntil.has(`${job} ${device}`)) return 'suspended';
    const outlook = this.#ofJobs.get(job);
    if (endsAt !== undefined && outlook?.neededMs && outlook.neededMs * (outlook.slowness.get(device) ?? 1) > endsAt - at)
      return 'lifetime';
    return outlook?.slowDevices.has(device) === true ? 'slow' : null;
  }

  /** The estimate of a machine for this job. It uses only the slowness that the job has measured itself. */
  machineOf({ device, vitals, trusted }: FleetNode, job: string, at: number): MachineEstimate {
    return { ...machineOf(vitals, this.#ofJobs.get(job)?.slowness.get(device) ?? 1, at), isTrusted: trusted };
  }

  /**
   * Returns a function that scores a machine's speed for the first attempt of a shard. In a verified job, being faster than the typical
   * machine does not raise the score, because a device could be fast by returning wrong results.
   */
  speedScores({ job, demand }: PlaceableJob, index: number, at: number): (node: FleetNode) => number {
    if (demand.takesCalls === true || demand.followsWorker === true) return () => 0;
    const outlook = this.#ofJobs.get(job);
    const workMs = plannedWorkMs(outlook, index);
    const minSlowness = demand.isVerified === true ? 1 : 0;
    return ({ device, vitals }) => {
      const slowness = Math.max(minSlowness, outlook?.slowness.get(device) ?? this.#slowness.get(device) ?? 1);
      return speedScore(machineOf(vitals, slowness, at), workMs);
    };
  }
}
