import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';
import type { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';

export const DEFAULT_CUDA = '12';

export interface PackedEnvironment {
  /** The environment that the grid is asked to build. */
  readonly request?: EnvironmentRequest;
  /** Instead of `request`: an environment that the client has packed from this machine's programs (`--bring`). */
  readonly built?: BuiltEnvironment;
  /** These replace the fields of the job. */
  readonly changes?: Pick<FileWork, 'run' | 'constraints'>;
  /** The job's variables, plus those of an environment.yml, and the search paths for the user's own Python projects. */
  readonly variables: Readonly<Record<string, string>>;
  /** Copied Python packages, and the metadata and commands that installing them or the user's projects would have generated. */
  readonly bundles?: readonly Bundle[];
}
