import type { JobStatus } from '#contract/api/job-status.ts';

import type { CellKind } from '../charts/cell-kinds.ts';

/** The icon of a job's status. Icons are named after the shard states that have the same look. */
export function glyphOfJob(state: JobStatus): CellKind {
  switch (state) {
    case 'queued':
    case 'waiting':
      return 'waiting';
    case 'running':
      return 'running';
    case 'paused':
    case 'suspended':
    case 'unplaceable':
      return 'retrying';
    case 'sealing':
      return 'voting';
    case 'done':
      return 'agreed';
    case 'failed':
      return 'failed';
    case 'cancelled':
    case 'skipped':
      return 'blocked';
  }
}
