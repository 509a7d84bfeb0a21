import { CLI } from '../../parts/grid-commands.ts';
import type { JobSummary } from '#contract/api/live.ts';

import { isStopped } from '../../charts/cell-kinds.ts';
import { settledOf } from '../../charts/job-segments.ts';

/**
 * How a person gets at a job's results: one file to download (the merge's output, or the only shard's), or many, which
 * the command line fetches into a folder. Of a job that failed or was cancelled that is what was settled before.
 */
export type Results =
  | { readonly kind: 'merged' }
  | { readonly kind: 'single'; readonly shard: 0 }
  | { readonly kind: 'many'; readonly outputs: number; readonly command: string };

export function resultsOf(job: Pick<JobSummary, 'id' | 'name' | 'state' | 'shards' | 'counts' | 'hasMerge'>): Results {
  const command = `${CLI} results ${job.id} --out ${fileNameOf(job.name)}`;
  if (isStopped(job.state)) return { kind: 'many', outputs: settledOf(job.counts), command: `${command} --partial` };
  if (job.hasMerge) return { kind: 'merged' };
  if (job.shards === 1) return { kind: 'single', shard: 0 };
  return { kind: 'many', outputs: job.shards, command };
}

/** A job's name as a file name that needs no quoting in any shell. */
export function fileNameOf(name: string): string {
  return name.replaceAll(/[^\p{L}\p{N}._-]+/gu, '-').replace(/^[-.]+/, '') || 'job';
}
