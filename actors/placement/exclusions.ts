import type { Exclusion } from './placement.protocol.ts';

/** An exclusion expires after this time unless its JobActor repeats it, so that a lost message has no lasting effect. */
const VALID_MS = 30_000;

/** The machines that each job avoids because its attempts have failed there (decision 0091). */
export class Exclusions {
  /** `pardoned` has the end of each pause that an admin has lifted. A further failure starts another pause. */
  readonly #ofJobs = new Map<string, Exclusion & { readonly receivedAt: number; readonly pardoned: Map<string, number> }>();

  /** `now` is monotonic, in ms. */
  set(exclusion: Exclusion, now: number): void {
    this.#ofJobs.set(exclusion.job, { ...exclusion, receivedAt: now, pardoned: this.#ofJobs.get(exclusion.job)?.pardoned ?? new Map() });
  }

  expire(now: number): void {
    for (const [job, { receivedAt }] of this.#ofJobs) if (now - receivedAt >= VALID_MS) this.#ofJobs.delete(job);
  }

  /** Wall clock, ms; 0 if the device is not paused for this job. */
  pausedUntil(job: string, device: string): number {
    const exclusion = this.#ofJobs.get(job);
    const until = exclusion?.paused.get(device) ?? 0;
    return until === exclusion?.pardoned.get(device) ? 0 : until;
  }

  pardon(job: string, device: string): void {
    const exclusion = this.#ofJobs.get(job);
    exclusion?.pardoned.set(device, exclusion.paused.get(device) ?? 0);
  }

  /** The devices that may not retry this shard: those that failed it and, if the job says so, those without a result for the job. */
  barred(job: string, index: number, connected: ReadonlyMap<string, unknown>): readonly string[] {
    const exclusion = this.#ofJobs.get(job);
    const failedOn = exclusion?.failedOn.get(index) ?? [];
    if (exclusion?.forProven.includes(index) !== true) return failedOn;
    const proven = new Set(exclusion.proven);
    return [...failedOn, ...[...connected.keys()].filter((device) => !proven.has(device))];
  }
}
