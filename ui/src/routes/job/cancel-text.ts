import { shardActivity } from '#contract/api/interruptions.ts';
import type { JobSummary } from '#contract/api/live.ts';

import { counted } from '../../parts/format.ts';

/** What cancelling these jobs does to their shards. */
export function cancelText(jobs: readonly JobSummary[]): string {
  if (jobs.length === 1 && jobs[0]?.session) return 'The session saves its files and ends. What its program has only in memory is lost.';
  const effects = { running: 'be stopped', suspended: 'not continue', waiting: 'not run' };
  const sentences = (['running', 'suspended', 'waiting'] as const).flatMap((kind) => {
    const shards = jobs.reduce((sum, job) => sum + shardActivity(job)[kind], 0);
    return shards === 0 ? [] : `${counted(shards, `${kind} shard`)} will ${effects[kind]}.`;
  });
  return [...sentences, 'Unfinished work is lost. This cannot be undone.'].join(' ');
}
