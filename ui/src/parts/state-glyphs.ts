import type { DeviceSummary } from '#contract/api/live.ts';
import type { JobState } from '#contract/jobs/job-states.ts';

import type { CellKind } from '../charts/cell-kinds.ts';

export function glyphOfJob(state: JobState, verified: boolean): CellKind {
  switch (state) {
    case 'queued':
      return 'waiting';
    case 'running':
      return 'running';
    case 'paused':
      return 'retrying';
    case 'sealing':
      return 'voting';
    case 'done':
      return verified ? 'agreed' : 'accepted';
    case 'failed':
      return 'failed';
    case 'cancelled':
      return 'blocked';
  }
}

type Shown = Pick<DeviceSummary, 'state' | 'running' | 'drained' | 'paused'>;

/** A device that works looks unlike one that waits, and both unlike one that is away. */
export function glyphOfDevice({ state, running, paused }: Shown): CellKind {
  switch (state) {
    case 'present':
      if (paused !== undefined) return 'retrying';
      return running > 0 ? 'agreed' : 'idle';
    case 'draining':
      return 'draining';
    case 'revoked':
      return 'failed';
    case 'enrolled':
      return 'waiting';
    case 'absent':
      return 'blocked';
  }
}

/** What people call the state: `present` says too little. */
export function deviceWord({ state, running, drained = false, paused }: Shown): string {
  if (drained) return 'drained';
  if (state === 'present' && paused !== undefined) return 'paused';
  if (state === 'present') return running > 0 ? 'busy' : 'idle';
  return state === 'enrolled' ? 'never seen' : state;
}
