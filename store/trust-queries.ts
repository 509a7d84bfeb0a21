import type { AnswerRow } from './answers.ts';
import type { AuditRow, ReputationRow } from './rows.ts';

/** The search for differing votes reads at most this many votes, in the order of the jobs and their shards. */
export const MAX_SCANNED_VOTES = 200_000;

/** A shard whose counted votes name more than one output. */
export interface DifferingVotes {
  readonly job: string;
  readonly index: number;
  /** The hash of the accepted output, if there is one. */
  readonly accepted: string | null;
  /** Ordered by device. */
  readonly votes: readonly { readonly device: string; readonly output: string }[];
}

export interface Reputations {
  readonly rows: readonly ReputationRow[];
  /** `total` and `quarantines` count all rows that match, regardless of the limit. */
  readonly total: number;
  readonly quarantines: number;
}

export type AuditedCompletion = Pick<AnswerRow, 'id' | 'modelName' | 'device'> & { readonly finding: string };

/** The reads behind the trust report. */
export interface TrustQueries {
  /** Quarantines first, then the most strikes, then the lowest reputation. `apps` null: of all modules and models. */
  listReputations(apps: readonly string[] | null, limit: number): Promise<Reputations>;
  /** In the order of `jobs`, then by shard. */
  listDifferingVotes(jobs: readonly string[], limit: number): Promise<readonly DifferingVotes[]>;
  /** Newest first. */
  listShardAudits(jobs: readonly string[], limit: number): Promise<readonly AuditRow[]>;
  /** Newest first. `tenant` null: of all tenants. */
  listAuditedCompletions(tenant: string | null, limit: number): Promise<readonly AuditedCompletion[]>;
}
