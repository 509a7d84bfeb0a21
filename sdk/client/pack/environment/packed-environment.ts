import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';
import type { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';

export const DEFAULT_CUDA = '12';

export interface PackedEnvironment {
  /** What the grid builds. */
  readonly request?: EnvironmentRequest;
  /** What the client has packed instead. */
  readonly built?: BuiltEnvironment;
  /** These replace the fields of the job. */
  readonly changes?: Pick<FileWork, 'run' | 'constraints'>;
  /** The job's variables, with those of an environment.yml and those that find its own projects. */
  readonly variables: Readonly<Record<string, string>>;
  /** Copied Python packages, and the files that an installation of them or of its own projects would have generated. */
  readonly bundles?: readonly Bundle[];
}
