import type { GridOptions } from '#bin/commands/settings.ts';
import type { JobFlags } from '#sdk/client/run-flags/job-flags.ts';

/** The flags of `corpgrid run` as they were typed. */
export interface RunOptions extends GridOptions, JobFlags {
  readonly table?: string;
  readonly apply?: true;
  readonly clean?: true;
  readonly wait?: boolean;
  readonly print?: boolean;
  readonly local?: boolean;
  readonly shard?: string;
  readonly shell?: boolean;
}
