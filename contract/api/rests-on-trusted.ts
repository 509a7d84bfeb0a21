import type { JobSummary } from './live.ts';

/**
 * Whether some accepted shard has fewer equal votes than the quorum: where no other device could vote, a trusted one decided. Until the job
 * is sealed, only the total number of votes shows this.
 */
export function restsOnTrusted({
  counts,
  votes,
  byTrusted = 0,
  quorum,
  maxError,
  inherited,
  reused = 0,
}: Pick<JobSummary, 'counts' | 'votes' | 'byTrusted' | 'quorum' | 'maxError' | 'inherited' | 'reused'>): boolean {
  return (
    maxError === undefined && (byTrusted > 0 || votes < quorum * (counts.provisional + counts.sealed - reused - (inherited?.shards ?? 0)))
  );
}
