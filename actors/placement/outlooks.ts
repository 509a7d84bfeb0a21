import { type MachineEstimate, machineOf, speedScore } from '#actors/services/scheduling/estimates.ts';
import { type Outlook, plannedWorkMs } from '#actors/services/scheduling/wishes.ts';

import type { FleetNode } from './fleet-node.ts';
import type { PlaceableJob } from './job-order.ts';

/** The confirmation of an adoption may be lost. */
const ADOPTION_MS = 5_000;
/** The bounds of a slowness that another job has measured, because jobs load a machine differently. */
const OF_OTHER_JOBS = { min: 0.5, max: 4 };

/** What the owners of jobs have told placement about their shards and machines. */
export class Outlooks {
  readonly #now: () => number;
  readonly #ofJobs = new Map<string, Outlook & { readonly until: number; readonly barred: ReadonlySet<string> }>();
  /** The last slowness that any job has measured, by device. */
  readonly #slowness = new Map<string, number>();
  /** By job and device: until when the device waits for the adoption of the attempts with which it has returned. */
  readonly #returned = new Map<string, number>();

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
    this.#ofJobs.set(outlook.job, { ...outlook, until: this.#now() + outlook.validMs, barred: new Set(outlook.tooSlow) });
    for (const [device, times] of outlook.slowness)
      this.#slowness.set(device, Math.min(OF_OTHER_JOBS.max, Math.max(OF_OTHER_JOBS.min, times)));
  }

  /** A paused job's copies still give way. */
  closed(job: string): void {
    if (this.#ofJobs.get(job)?.spares.length === 0) this.#ofJobs.delete(job);
  }

  expire(): void {
    for (const [job, { until }] of this.#ofJobs) if (until <= this.#now()) this.#ofJobs.delete(job);
    for (const [key, until] of this.#returned) if (until <= this.#now()) this.#returned.delete(key);
  }

  /**
   * Keeps the job's new work from a reconnected device until the job has adopted its attempts. Otherwise the store would lease the same
   * shards to the device again, and others beyond the job's limits.
   */
  returned(job: string, device: string): void {
    this.#returned.set(`${job} ${device}`, this.#now() + ADOPTION_MS);
  }

  /** The job has adopted the device's attempts. Returns whether the device was waiting for the adoption. */
  adopted(job: string, device: string): boolean {
    return this.#returned.delete(`${job} ${device}`);
  }

  /** Why the job should get no attempt on this machine now; null if it may. */
  block({ device, vitals: { endsAt } }: FleetNode, { job }: PlaceableJob, at: number): 'suspended' | 'lifetime' | 'slow' | null {
    if (this.#returned.size > 0 && this.#returned.has(`${job} ${device}`)) return 'suspended';
    const outlook = this.#ofJobs.get(job);
    if (endsAt !== undefined && outlook?.neededMs && outlook.neededMs * (outlook.slowness.get(device) ?? 1) > endsAt - at)
      return 'lifetime';
    return outlook?.barred.has(device) === true ? 'slow' : null;
  }

  /** By the job's own measurements. */
  machineOf({ device, vitals, trusted }: FleetNode, job: string, at: number): MachineEstimate {
    return { ...machineOf(vitals, this.#ofJobs.get(job)?.slowness.get(device) ?? 1, at), isTrusted: trusted };
  }

  /** The score of machines for the first attempt of a shard. In a verified job, speed above the typical machine's earns nothing. */
  speedScores({ job, demand }: PlaceableJob, index: number, at: number): (node: FleetNode) => number {
    if (demand.takesCalls === true || demand.followsWorker === true) return () => 0;
    const outlook = this.#ofJobs.get(job);
    const workMs = plannedWorkMs(outlook, index);
    const least = demand.isVerified === true ? 1 : 0;
    return ({ device, vitals }) => {
      const slowness = Math.max(least, outlook?.slowness.get(device) ?? this.#slowness.get(device) ?? 1);
      return speedScore(machineOf(vitals, slowness, at), workMs);
    };
  }
}
