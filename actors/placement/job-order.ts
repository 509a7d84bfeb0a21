import { personName } from '#contract/api/person.ts';
import type { JobRow } from '#store/rows.ts';

import { type Demand, demandOf } from './demand.ts';

/** A job that may have shards to place. */
export interface PlaceableJob {
  readonly job: string;
  readonly tenant: string;
  /** The name of the submitter's key. */
  readonly person: string;
  readonly priority: number;
  readonly submittedAt: number;
  /** Wall-clock time in milliseconds; null for no deadline. */
  readonly deadlineAt: number | null;
  readonly demand: Demand;
}

export type OpenedJob = Pick<JobRow, 'id' | 'tenant' | 'submittedBy' | 'spec' | 'submittedAt' | 'priority'>;

export function openJobOf({ id, tenant, submittedBy, spec, submittedAt, priority }: OpenedJob): PlaceableJob {
  const deadlineAt = spec.deadlineSeconds === undefined ? null : submittedAt + spec.deadlineSeconds * 1_000;
  return { job: id, tenant, person: personName(submittedBy), priority, submittedAt, deadlineAt, demand: demandOf(spec, tenant) };
}

/** The order of one person's jobs: by priority, then by the nearer deadline, then by the earlier submission. */
export function byUrgency(a: PlaceableJob, b: PlaceableJob): number {
  return (
    b.priority - a.priority ||
    (a.deadlineAt ?? Number.POSITIVE_INFINITY) - (b.deadlineAt ?? Number.POSITIVE_INFINITY) ||
    a.submittedAt - b.submittedAt ||
    (a.job < b.job ? -1 : 1)
  );
}
