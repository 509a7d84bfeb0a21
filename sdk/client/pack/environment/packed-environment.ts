import type { RepairRequest } from '#contract/api/retry.ts';
import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';
import type { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { GridError } from '#runtime/errors.ts';

import type { CheckedShard } from '../../capture/checked-shard.ts';
import type { JobOrigin } from '../job-origin.ts';
import type { PackedObject } from '../packed-object.ts';
import type { FoundFile } from '../walk-files.ts';

export const DEFAULT_CUDA = '12';

/** No machine can start the build of an environment now. */
export class NoBuilder extends GridError {}

export interface Capturing {
  /** The job for the rest of the packing. Its inputs outside the working directory are captured at their own paths instead. */
  readonly work: FileWork;
  /** Runs a trial if one is due. @throws GridError BAD_CONFIGURATION if it cannot run, TOO_LARGE, or CONFLICT if the user declines */
  complete(spec: JobSpec, shardFiles: readonly FoundFile[]): Promise<Captured>;
}

export interface Captured {
  /** These replace the fields of the job, and of its origin. */
  readonly changes: Partial<Pick<JobSpec, 'env' | 'constraints' | 'bundles' | 'run' | 'environment'>>;
  readonly origin: Partial<JobOrigin>;
  /** The objects of `changes` that are not among the packing's parts. */
  readonly objects: readonly PackedObject[];
  /**
   * Tries marked shards of the job or its last repair, which still runs if `isEarly`. It also sends the standard input for an `input` miss of the
   * only shard. Returns the next repair, or why there is none. Throws like `complete`.
   */
  readonly repair: (marked: readonly CheckedShard[], signal: AbortSignal, isEarly?: boolean) => Promise<Repair | string>;
}

export interface Repair {
  readonly request: RepairRequest;
  /** To be uploaded first. */
  readonly objects: readonly PackedObject[];
  /** These replace the fields of the job's origin. */
  readonly origin?: Partial<JobOrigin>;
}

export interface PackedEnvironment {
  /** The environment that the grid is asked to build. */
  readonly request?: EnvironmentRequest;
  /** Instead of `request`: an environment that the client has packed from this machine's programs (`--bring`). */
  readonly built?: BuiltEnvironment;
  /** Instead of `request`: the capture that the packer completes after the job's other files. */
  readonly capture?: Capturing;
  /** The folder of the active environment that `request` reproduces. */
  readonly replaces?: string;
  /** That environment's editable projects outside the working directory, which shards need at their own paths. */
  readonly outerCode?: Readonly<Record<'roots' | 'files', readonly string[]>>;
  /** The libraries of `built` that have another path in a shard, and their folders. */
  readonly movedLibraries?: readonly string[];
  /** These replace the fields of the job. */
  readonly changes?: Pick<FileWork, 'run' | 'constraints'>;
  /** The job's variables, plus those of an environment.yml, and the search paths for the user's own Python projects. */
  readonly variables: Readonly<Record<string, string>>;
  /** Copied Python packages, and the metadata and commands that installing them or the user's projects would have generated. */
  readonly bundles?: readonly Bundle[];
}
