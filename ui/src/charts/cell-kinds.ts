import { SHARD_STATES, type JobState, type ShardState } from '#contract/jobs/job-states.ts';

/**
 * The looks of a cell, the small square that stands for a shard or a device in charts. Each has its own pattern, so that colour is never
 * the only difference.
 *
 * agreed: solid green · voting: outline · running: blue lower half · retrying: hatched ·
 * dissent: split triangle · failed: cross · blocked: hollow · waiting: empty · idle: grey · draining: sky-blue lower half
 */
export const CELL_KINDS = [
  'agreed',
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
  agreed: 'done',
  voting: 'awaiting quorum',
  running: 'running',
  retrying: 'retrying',
  dissent: 'done with dissent',
  failed: 'failed',
  blocked: 'blocked',
  waiting: 'waiting',
  idle: 'idle',
  draining: 'draining',
};

/** The job ended before all of its shards did. None of them is running or waiting any more, whatever its stored state is. */
export function isStopped(state: JobState | undefined): boolean {
  return state === 'failed' || state === 'cancelled';
}

const STOPPED = { blocked: 'stopped', waiting: 'not run' };

/** The labels of the cells for a job in this state. */
export function labelsOf(state: JobState | undefined): Record<CellKind, string> {
  return isStopped(state) ? { ...CELL_LABELS, ...STOPPED } : CELL_LABELS;
}

/** How a shard in this state looks. */
export function kindOfState(state: ShardState, stopped = false): CellKind {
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
      return 'agreed';
    case 'failed':
      return 'failed';
    case 'blocked':
      return 'blocked';
  }
}

/** The state that a byte of the live feed encodes; undefined for an unknown byte. */
export function stateOfByte(byte: number | undefined): ShardState | undefined {
  return byte === undefined ? undefined : SHARD_STATES[byte];
}
