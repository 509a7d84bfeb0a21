import type { ShardWarning } from '../agent/attempt-report.ts';

/** The subject of a job's warning. `other` is that of migrated warnings which no code reads. Stored jobs may have further codes. */
export type WarningCode =
  | ShardWarning['code']
  | 'empty'
  | 'environment'
  | 'faults'
  | 'grid'
  | 'leftovers'
  | 'losing'
  | 'memory'
  | 'no-results'
  | 'other'
  | 'priority'
  | 'sandbox'
  | 'shared-prefix'
  | 'system'
  | 'unchanged'
  | 'unchecked'
  | 'unreliable';

/** Something that a job's submitter should know, whatever the job's state. */
export interface JobWarning {
  readonly code: WarningCode;
  /** One line for people. No program reads it. */
  readonly text: string;
  /** A fact that needs no action. */
  readonly isNote?: true;
}
