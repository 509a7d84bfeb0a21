import type { JobObservation } from '#contract/agent/watch-record.ts';

import type { JobOrigin } from '../pack/job-origin.ts';
import type { Omission } from './left-out.ts';
import type { LocalDisk, LocalFile } from './local-disk.ts';

/** Whether the absence of a file has changed a result. A doubtful one gets a note, and a likely one a warning. */
export type Weight = 'none' | 'doubtful' | 'likely';

/** A local path that may correspond to a path that a shard looked for. */
export interface Place {
  /** `project`: in the working directory. `above`: reached from it by `..`. `moved`: beside an input that has another path in shards. */
  readonly area: 'project' | 'moved' | 'above' | 'home' | 'absolute';
  /** The path as the user would write it. */
  readonly name: string;
  readonly location: string;
}

/** A file of this machine that a shard looked for but did not have. */
export interface Miss extends Place, LocalFile {
  readonly observation: JobObservation;
  /** It looks secret, so no option or trial is recommended for it. */
  readonly isSecret: boolean;
  /** Programs often look for such a file without needing it. */
  readonly isDoubtful: boolean;
}

/** What is known of the machine and the folder from which the job was submitted. */
export interface Surroundings {
  readonly origin: JobOrigin;
  readonly disk: LocalDisk;
  readonly home: string;
  readonly omissionOf: (name: string) => Omission | undefined;
}

/** What a job's shards lacked that this machine has. Each text is one line without control characters. */
export interface Missed {
  /** What has probably changed a result, or caused a failure. */
  readonly warnings: readonly string[];
  /** Differences that are usually harmless, and the limits of the record. */
  readonly notes: readonly string[];
}
