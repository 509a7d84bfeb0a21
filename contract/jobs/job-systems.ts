import type { JobSpec } from './job-spec.ts';

export type JobSystems = NonNullable<JobSpec['constraints']>['os'];

/**
 * The operating systems that can run the job; undefined means any. Native modules and environments are for Linux. So are commands, unless the job names other
 * systems, whose programs and shells differ.
 */
export function systemsOf({ kind, module, merge, builtEnvironment, constraints }: JobSpec): JobSystems {
  if (kind !== 'process') return constraints?.os;
  const os = constraints?.os ?? ['linux'];
  return module === undefined && !merge && !builtEnvironment ? os : os.filter((each) => each === 'linux');
}
