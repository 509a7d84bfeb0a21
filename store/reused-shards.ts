import type { Person } from '#contract/api/person.ts';
import { storedObjectsOf, type VoteObjects } from '#contract/agent/vote-objects.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { VoteBatch } from '#contract/receipts/vote-batch.ts';

import type { RecordCopy } from './attempt-reports.ts';
import { programOf } from './program.ts';
import type { InheritedShard, ShardRange, VoteRow } from './rows.ts';

/** A counted vote of an earlier job, copied so that the earlier job can be deleted. `index` is the shard that reuses it. */
export type ReusedVote = Omit<VoteRow, 'batch'> & Required<Pick<VoteRow, 'signed'>> & { readonly batch?: VoteBatch };

export interface ReusedShard extends InheritedShard, RecordCopy {
  readonly votes: readonly ReusedVote[];
}

/** The results that jobs with `cache` take from earlier jobs. */
export interface ReuseMethods {
  /** The ids of the person's finished command jobs with this `commandHashOf`, newest first; the tenant's if it shares its work. */
  finishedJobsOf(person: Person, command: string, limit: number): Promise<readonly string[]>;
  /**
   * Accepts these shards of a queued job and replaces its spec, in one transaction. Writes nothing and returns false if the job is not
   * queued, or if its stored spec already has `reusedShards`.
   */
  reuseShards(id: string, epoch: number, spec: JobSpec, shards: readonly ReusedShard[]): Promise<boolean>;
  /** In shard order. */
  reusedVotes(job: string, range: ShardRange): Promise<readonly ReusedVote[]>;
}

/** The hash of everything that the shards of a command job share; null for a job with a module. */
export function commandHashOf(spec: JobSpec): string | null {
  return spec.run === undefined ? null : programOf(spec).sha256;
}

/** The outputs and attachments that are objects in the store. Smaller ones are inside their votes. */
export function storedOutputsOf(votes: readonly VoteObjects[]): string[] {
  return [...new Set(votes.flatMap(storedObjectsOf).map(({ sha256 }) => sha256))];
}
