import { type BuiltEnvironment, systemOf } from '../environments/built-environment.ts';
import { imageOf } from '../environments/environment-request.ts';
import { hasRoot, localViewIn } from '../environments/capture.ts';
import { isForCmd, isForUnix } from './cmd-line.ts';
import { hasAccess } from './job-access.ts';
import type { JobSpec } from './job-spec.ts';

export type JobSystems = NonNullable<JobSpec['constraints']>['os'];

/**
 * The operating systems that can run the job; undefined means any. Native modules are for Linux. So are commands, unless the job names other
 * systems, whose programs and shells differ: only Windows has cmd.exe, and it has no /bin/sh.
 */
export function systemsOf(spec: JobSpec): JobSystems {
  const { kind, module, merge, constraints, run = [] } = spec;
  if (kind !== 'process') return constraints?.os;
  const built = environmentsOf(spec).map(({ platform }) => systemOf(platform));
  const os = (constraints?.os ?? ['linux']).filter((each) => built.length === 0 || built.includes(each));
  if (module !== undefined || merge) return os.filter((each) => each === 'linux');
  if (isForUnix(run, constraints?.os ?? os)) return os.filter((each) => each !== 'win32');
  return os.includes('win32') && Array.isArray(run) && isForCmd(run) ? ['win32'] : os;
}

/** The job's environment for each of its platforms. Empty until all are built. */
export function environmentsOf({
  builtEnvironment,
  environmentForms,
}: Pick<JobSpec, 'builtEnvironment' | 'environmentForms'>): BuiltEnvironment[] {
  return builtEnvironment === undefined ? [] : (environmentForms?.flatMap(({ built }) => built ?? []) ?? [builtEnvironment]);
}

/** Stored deployments and schedules up to data format 3 have a Python worker that starts only on Linux. It lacks the argument `portable`. */
function isLinuxOnlyWorker(run: JobSpec['run']): boolean {
  return run?.[2] === 'corpgrid._worker' && run[3] !== 'portable';
}

/** Whether the job has something that only Linux offers. */
export function needsLinux(spec: JobSpec): boolean {
  const { module, merge, environment, run } = spec;
  const hasImage = environment !== undefined && imageOf(environment) !== undefined;
  return module !== undefined || merge !== undefined || hasImage || hasAccess(spec) || isLinuxOnlyWorker(run) || spec.server !== undefined;
}

/** Whether the job needs Linux namespaces, for an image, shared folders or a network. The reduced sandbox (grade `own`) has none. */
export function needsFullSandbox(spec: JobSpec): boolean {
  const { kind, mounts = [], network, build, environment = build?.request, builtEnvironment } = spec;
  const hasImage = builtEnvironment?.layout === 'root' || (environment !== undefined && imageOf(environment) !== undefined);
  const hasNetwork = spec.server !== undefined || network?.grid === true || (network?.allow?.length ?? 0) > 0;
  return kind === 'process' && (hasImage || hasRoot(localViewIn(spec.env)) || mounts.length > 0 || hasNetwork);
}
