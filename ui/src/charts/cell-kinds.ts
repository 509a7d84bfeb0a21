import { SHARD_STATES, type JobState, type ShardState } from '#contract/jobs/job-states.ts';

/**
 * Everything is a cell: its fill says the state, its pattern says why, and colour never speaks alone.
 *
 * solid verdigris = agreed · solid grey = accepted, but nobody checked (quorum 1) · outline = awaiting quorum ·
 * copper in the lower half = running (nobody reports how far) · hatch = retrying · split triangle = agreed with dissent ·
 * cross = failed · hollow hairline = blocked or away · empty = waiting · grey = a machine with nothing to do ·
 * sky in the lower half = a machine that takes no more
 */
export const CELL_KINDS = [
  'agreed',
  'accepted',
  'voting',
  'running',
  'retrying',
  'dissent',
  'failed',
  'blocked',
  'waiting',
  'idle',
  'draining',
] as const;
export type CellKind = (typeof CELL_KINDS)[number];

export const CELL_LABELS: Record<CellKind, string> = {
  agreed: 'agreed',
  accepted: 'accepted, unverified',
  voting: 'awaiting quorum',
  running: 'running',
  retrying: 'retrying',
  dissent: 'agreed with dissent',
  failed: 'failed',
  blocked: 'blocked',
  waiting: 'waiting',
  idle: 'idle',
  draining: 'draining',
};

/** Where a trusted device decided because no more could vote, nobody agreed with it. */
export const TRUSTED_LABELS: Record<CellKind, string> = { ...CELL_LABELS, agreed: 'settled' };

/** The job ended before all of its shards did: none of them runs or waits any more, whatever state it was left in. */
export function isStopped(state: JobState | undefined): boolean {
  return state === 'failed' || state === 'cancelled';
}

const STOPPED = { blocked: 'stopped', waiting: 'not run' };

/** What the cells of a job in this state are called. */
export function labelsOf(state: JobState | undefined, byTrusted: boolean): Record<CellKind, string> {
  const labels = byTrusted ? TRUSTED_LABELS : CELL_LABELS;
  return isStopped(state) ? { ...labels, ...STOPPED } : labels;
}

/** How a shard in this state looks. `verified` is false for jobs of quorum 1, whose results must not wear the colour of trust. */
export function kindOfState(state: ShardState, verified: boolean, stopped = false): CellKind {
  if (stopped && (state === 'leased' || state === 'voting')) return 'blocked';
  if (stopped && (state === 'pending' || state === 'blocked')) return 'waiting';
  switch (state) {
    case 'pending':
      return 'waiting';
    case 'leased':
      return 'running';
    case 'voting':
      return 'voting';
    case 'provisional':
    case 'sealed':
      return verified ? 'agreed' : 'accepted';
    case 'failed':
      return 'failed';
    case 'blocked':
      return 'blocked';
  }
}

/** State of a shard out of the live feed's byte; undefined for a byte that means nothing. */
export function stateOfByte(byte: number | undefined): ShardState | undefined {
  return byte === undefined ? undefined : SHARD_STATES[byte];
}
