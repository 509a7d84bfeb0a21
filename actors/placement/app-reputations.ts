import type { DeviceReason } from '#contract/jobs/why-pending.ts';

import type { Demand } from './demand.ts';
import type { FleetNode } from './fleet-node.ts';
import { reputationBlock } from './hard-filters.ts';
import { HostBackoff } from './host-backoff.ts';
import type { OpenJob } from './job-order.ts';
import type { AttemptOutcome } from './placement.protocol.ts';
import { NEW_DEVICE_CREDIBILITY } from './score.ts';

/** The standing of each device with each app (module) of the open jobs: credibility, quarantine and backoff. */
export class AppReputations {
  readonly backoff = new HostBackoff();
  readonly #known = new Map<string, { readonly credibility: number; readonly quarantined: boolean }>();

  set(device: string, app: string, reputation: { readonly credibility: number; readonly quarantined: boolean }): void {
    this.#known.set(`${device} ${app}`, reputation);
  }

  credibility(node: FleetNode, { app }: Demand): number {
    if (this.#known.size === 0) return NEW_DEVICE_CREDIBILITY;
    return this.#known.get(`${node.device} ${app}`)?.credibility ?? NEW_DEVICE_CREDIBILITY;
  }

  /** Updates the device's backoff with the outcome of an attempt. */
  ended(device: string, { job, demand }: Pick<OpenJob, 'job' | 'demand'>, { outcome, at }: { outcome: AttemptOutcome; at: number }): void {
    const task = { job, app: demand.app, work: demand.work };
    // Where failed shards are expected, bad inputs must not slow the good ones down.
    if (outcome === 'programFailed' && demand.continuesOnFailure) return;
    if (outcome === 'accepted') this.backoff.succeeded(device, task);
    else if (outcome !== 'none') this.backoff.failed(device, task, at, outcome === 'unserved');
  }

  /** Why this machine may not run the job, regardless of its load; null if it may. */
  block(node: FleetNode, { job, demand }: Pick<OpenJob, 'job' | 'demand'>, at: number): DeviceReason | null {
    const backoffUntil = this.backoff.until(node.device, { job, app: demand.app });
    const quarantined = this.#known.size > 0 && this.#known.get(`${node.device} ${demand.app}`)?.quarantined === true;
    return reputationBlock(node, demand, backoffUntil === 0 && !quarantined ? undefined : { quarantined, backoffUntil }, at);
  }
}
