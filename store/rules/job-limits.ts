import type { JobLimits, JobLimitsChange } from '#contract/api/job-limits.ts';
import type { Person } from '#contract/api/person.ts';
import type { KeyLimits } from '#contract/api/usage.ts';
import type { Fence } from '#contract/primitives.ts';

import type { LimitedJob, Quotas } from './quota.ts';

/** Limits per person, and counted resources such as licences. `createJob` enforces the priority limit, and claims enforce the others. */
export interface JobLimitMethods {
  /** Returns a lookup of the present limits. */
  personLimits(): Promise<(person: Person) => JobLimits>;
  /** Also lowers the priority of the person's unfinished jobs to a given limit, and returns their ids. `rates` change in the same transaction. */
  changePersonLimits(
    person: Person,
    change: JobLimitsChange,
    rates?: Partial<KeyLimits> & { readonly key: string },
  ): Promise<readonly string[]>;
  /** The total number of units of each counted resource, sorted by its name. */
  countedResources(): Promise<ReadonlyMap<string, number>>;
  /** Null deletes the resource. @throws GridError CONFLICT if `create` is set and the resource exists */
  setCountedResource(name: string, count: number | null, create?: boolean): Promise<void>;
  /** The unfinished jobs that use counted resources, oldest first. With the present time, stopping attempts and their jobs count too. */
  resourceUsers(at?: number): Promise<readonly LimitedJob[]>;
  /** What a claim for these jobs would count now. It locks nothing. `at` is as for `resourceUsers`. */
  quotasOf(jobs: readonly string[], at?: number): Promise<Quotas>;
  /** Notes that no process of the attempt is left, before or after its end is stored. Ignores the attempts of other devices. */
  confirmEnd(device: string, fence: Fence): Promise<void>;
}
