import type { DeviceReason } from '#contract/jobs/why-pending.ts';

import type { Demand } from './demand.ts';
import { Exclusions } from './exclusions.ts';
import type { FleetNode } from './fleet-node.ts';
import { eligibilityBlock } from './hard-filters.ts';
import { HostBackoff, type BackoffPause } from './host-backoff.ts';
import type { PlaceableJob } from './job-order.ts';
import type { AttemptOutcome } from './placement.protocol.ts';
import { NEW_DEVICE_CREDIBILITY } from './score.ts';

/** The record of each device with each app (module) of the running jobs: credibility, quarantine and backoff. */
export class AppReputations {
  readonly backoff = new HostBackoff();
  readonly exclusions = new Exclusions();
  readonly #known = new Map<string, { readonly credibility: number; readonly quarantined: boolean }>();

  set(device: string, app: string, reputation: { readonly credibility: number; readonly quarantined: boolean }): void {
    this.#known.set(`${device} ${app}`, reputation);
  }

  credibility(node: FleetNode, { app }: Demand): number {
    if (this.#known.size === 0) return NEW_DEVICE_CREDIBILITY;
    return this.#known.get(`${node.device} ${app}`)?.credibility ?? NEW_DEVICE_CREDIBILITY;
  }

  /** Updates the device's backoff with the outcome of an attempt. */
  ended(
    device: string,
    { job, demand }: Pick<PlaceableJob, 'job' | 'demand'>,
    { outcome, at }: { outcome: AttemptOutcome; at: number },
  ): void {
    const task = { job, app: demand.app, work: demand.work };
    // Where failed shards are expected, bad inputs must not slow the good ones down.
    if (outcome === 'programFailed' && demand.continuesOnFailure) return;
    if (outcome === 'accepted') this.backoff.succeeded(device, task);
    else if (outcome !== 'none') this.backoff.failed(device, task, at, outcome === 'unserved');
  }

  /** The device's current pauses, for apps and for these jobs. */
  pauses(device: string, jobs: ReadonlyMap<string, PlaceableJob>, at: number): BackoffPause[] {
    const backoffs = this.backoff.pauses(device, at).filter(({ job }) => job === null || jobs.has(job));
    const excluded = Array.from(jobs.values(), ({ job, demand: { app } }) => ({
      app,
      job,
      until: this.exclusions.pausedUntil(job, device),
    }));
    return [...backoffs, ...excluded.filter(({ until }) => until > at)];
  }

  pardon(device: string, app: string, jobs: Iterable<PlaceableJob>): void {
    this.backoff.pardon(device, app);
    for (const { job, demand } of jobs) if (demand.app === app) this.exclusions.pardon(job, device);
  }

  /** Why this machine may not run the job, regardless of its load; null if it may. */
  block(node: FleetNode, { job, demand }: Pick<PlaceableJob, 'job' | 'demand'>, at: number): DeviceReason | null {
    const backoffUntil = Math.max(this.backoff.until(node.device, { job, app: demand.app }), this.exclusions.pausedUntil(job, node.device));
    const quarantined = this.#known.size > 0 && this.#known.get(`${node.device} ${demand.app}`)?.quarantined === true;
    return eligibilityBlock(node, demand, backoffUntil === 0 && !quarantined ? undefined : { quarantined, backoffUntil }, at);
  }
}
