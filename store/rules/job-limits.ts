import type { JobLimits, JobLimitsChange } from '#contract/api/job-limits.ts';
import type { Person } from '#contract/api/person.ts';

import type { LimitedJob, Quotas } from './quota.ts';

/** The limits of people, and the counted resources. `createJob` lowers a priority to its person's limit, and claims enforce the rest. */
export interface JobLimitMethods {
  /** Returns a lookup of the present limits. */
  personLimits(): Promise<(person: Person) => JobLimits>;
  /** Also lowers the priority of the person's open jobs to a given limit, and returns their ids. */
  changePersonLimits(person: Person, change: JobLimitsChange): Promise<readonly string[]>;
  /** The counts, sorted by name. */
  countedResources(): Promise<ReadonlyMap<string, number>>;
  /** Null deletes the resource. */
  setCountedResource(name: string, count: number | null): Promise<void>;
  /** The open jobs that use counted resources, oldest first. */
  resourceUsers(): Promise<readonly LimitedJob[]>;
  /** What a claim for these jobs would count now. It locks nothing. */
  quotasOf(jobs: readonly string[]): Promise<Quotas>;
}
