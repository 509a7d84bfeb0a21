import { isDeepStrictEqual } from 'node:util';

import type { Services } from '#actors/services.ts';
import { type JobScope, jobScopeOf } from '#contract/pools/job-scope.ts';
import { deviceMayHave, NO_RULES, type PoolRules } from '#contract/pools/pool-rules.ts';
import { type DeviceSettings, FIRST_STAMP, type PoolSnapshot } from '#store/pools.ts';

/** What an admin has decided for one device. */
export interface PoolAssignment {
  /** Undefined if the settings are still those with which the device enrolled. */
  readonly settings: DeviceSettings | undefined;
  readonly rules: PoolRules;
}

export type PoolWatchServices = Services<'poolSnapshot' | 'findJob'>;

/**
 * This coordinator's copy of the pools and of the settings of devices. The coordinator that changes them has all others read
 * them again before it answers the admin. Each also polls, in case that request was lost.
 */
export class PoolWatch {
  readonly #services: PoolWatchServices;
  readonly #deliver: (assignmentOf: (device: string) => PoolAssignment | null) => Promise<void>;
  readonly #scopes = new Map<string, Promise<JobScope | null>>();
  #snapshot: PoolSnapshot = { stamp: FIRST_STAMP, rules: NO_RULES, devices: new Map() };
  #last: Promise<void> = Promise.resolve();
  #next: Promise<void> | null = null;

  /** @param deliver passes a change to the sessions. `assignmentOf` is null for a device that it does not concern. */
  constructor(services: PoolWatchServices, deliver: (assignmentOf: (device: string) => PoolAssignment | null) => Promise<void>) {
    this.#services = services;
    this.#deliver = deliver;
  }

  /** False as long as no admin has made a pool or changed a device. */
  get hasChanges(): boolean {
    return this.#snapshot.stamp !== FIRST_STAMP;
  }

  /** The device's current settings and rules, for a new session, whose row may have been read before the last change. */
  assignmentOf(device: string): PoolAssignment {
    const { rules, devices } = this.#snapshot;
    return { settings: devices.get(device), rules };
  }

  /** Resolves when the sessions have applied a read that began after this call. Concurrent callers share one. */
  refresh(): Promise<void> {
    this.#next ??= this.#last.then(() => {
      this.#next = null;
      const reading = this.#read();
      this.#last = reading.catch(() => {});
      return reading;
    });
    return this.#next;
  }

  /** Null if the job was deleted. A job's scope never changes, so it is kept until `forgetScopes`. */
  scopeOf(job: string): Promise<JobScope | null> {
    const known = this.#scopes.get(job);
    if (known !== undefined) return known;
    const { store, retrying } = this.#services;
    const scope = retrying(() => store.findJob(job)).then((row) => row && jobScopeOf(row));
    this.#scopes.set(job, scope);
    scope.catch(() => this.#scopes.delete(job));
    return scope;
  }

  forgetScopes(): void {
    this.#scopes.clear();
  }

  /** Whether a device may still download the objects of a job of which it was given an attempt. */
  async mayRead(device: string, job: string): Promise<boolean> {
    // Nothing has changed since the device enrolled, and so since it got the attempt.
    if (!this.#snapshot.devices.has(device)) return true;
    const scope = await this.scopeOf(job);
    const { rules, devices } = this.#snapshot;
    return scope !== null && deviceMayHave(rules, devices.get(device) ?? {}, scope);
  }

  async #read(): Promise<void> {
    const before = this.#snapshot;
    const read = await this.#services.store.poolSnapshot(before.stamp);
    if (read === null) return;
    const rules = isDeepStrictEqual(read.rules, before.rules) ? before.rules : read.rules;
    this.#snapshot = { ...read, rules };
    await this.#deliver((device) => {
      const settings = read.devices.get(device);
      return rules === before.rules && isDeepStrictEqual(settings, before.devices.get(device)) ? null : { settings, rules };
    });
  }
}
