import nodePath, { type PlatformPath } from 'node:path';

import { GPU_LIBRARY_PATH, GPU_PROGRAM_PATH, type GpuAccess, HOME_PATH, type ProcessTree } from '#agent/sandbox/process-tree.ts';
import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import { captureIn } from '#contract/environments/capture.ts';

import type { PreparedAttempt, Environment } from '../driver.ts';
import { runtimeSettings, withSettings } from './runtime-settings.ts';

/** Docker's default. */
const IMAGE_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** The GPU's variables. The driver's libraries come before those of `variables`, because images ship stubs of them. */
function withDriverLibraries(variables: Environment['variables'], gpus: GpuAccess | undefined): Record<string, string> {
  const libraries = [gpus?.environment['LD_LIBRARY_PATH'], variables['LD_LIBRARY_PATH']].filter(Boolean).join(':');
  return { ...gpus?.environment, ...(libraries !== '' && { LD_LIBRARY_PATH: libraries }) };
}

function variablesOf(
  { layout, variables }: Pick<Environment, 'layout' | 'variables'>,
  tree: ProcessTree,
  gpus: GpuAccess | undefined,
): Record<string, string> {
  const driver = gpus?.programs?.length ? [GPU_PROGRAM_PATH] : [];
  const path =
    layout === 'root'
      ? [variables['PATH'] ?? IMAGE_PATH, ...driver]
      : [variables['PATH'] ?? `${ENVIRONMENT_PATH}/bin`, tree.environment['PATH']];
  return { ...variables, ...withDriverLibraries(variables, gpus), PATH: path.join(':') };
}

/**
 * Variables name /work and the environment's folder as in a Linux sandbox. For a sandbox without mounts, this substitutes the real folders
 * and the system's separators. `programs` is the environment's whole PATH, which replaces the environment's `bin` in a job's PATH.
 */
export function relocated(
  variables: Readonly<Record<string, string>>,
  { work, environment }: NonNullable<ProcessTree['places']>,
  programs?: string,
  paths: PlatformPath = nodePath,
): Record<string, string> {
  const start = new RegExp(`^(/work|${ENVIRONMENT_PATH})(?=/|$)`);
  const place = (entry: string): string => paths.normalize(entry.replace(start, (found) => (found === '/work' ? work : environment)));
  function valueOf(name: string, value: string): string {
    const entries = value.split(':');
    // Inside other text, such as NODE_OPTIONS, a backslash may be an escape.
    if (!entries.some((entry) => start.test(entry))) return value.replaceAll(ENVIRONMENT_PATH, () => environment.replaceAll('\\', '/'));
    return entries
      .map((entry) => (name === 'PATH' && entry === `${ENVIRONMENT_PATH}/bin` && programs) || place(entry))
      .join(paths.delimiter);
  }
  return Object.fromEntries(Object.entries(variables).map(([name, value]) => [name, valueOf(name, value)]));
}

export function environmentOf(
  tree: ProcessTree,
  { process, checkpoints, limits }: PreparedAttempt,
  gpus: GpuAccess | undefined,
): Record<string, string> {
  let settings = withSettings(tree.environment, {
    // Python would otherwise hold back its output until it exits, and the live log would stay empty.
    PYTHONUNBUFFERED: '1',
    ...(process !== undefined && runtimeSettings(process.cores, (process.session ?? process.server)?.growth?.maxMiB ?? limits.memoryMiB)),
  });
  let own = { ...(process?.environment === undefined ? gpus?.environment : variablesOf(process.environment, tree, gpus)) };
  let given = process?.env;
  const capture = captureIn(given);
  if (capture !== undefined) {
    // The user's ld.so.cache names a libcuda that was not sent, and Triton would look for the driver only there.
    const driver = gpus?.libraries?.some((file) => nodePath.basename(file).startsWith('libcuda.so')) && {
      TRITON_LIBCUDA_PATH: GPU_LIBRARY_PATH,
    };
    given = variablesOf({ layout: 'root', variables: { ...Object.fromEntries(capture.variables ?? []), ...given, ...driver } }, tree, gpus);
  }
  if (tree.places !== undefined) {
    const variables = relocated({ PATH: `${ENVIRONMENT_PATH}/bin`, ...process?.environment?.variables }, tree.places);
    const PATH = [variables['PATH'], tree.environment['PATH']].join(nodePath.delimiter);
    const lists = Object.entries(given ?? {}).filter(([name]) => name === 'PATH' || name === 'PYTHONPATH');
    settings = withSettings(settings, { ...variables, PATH });
    own = withDriverLibraries(variables, gpus);
    given = { ...given, ...relocated(Object.fromEntries(lists), tree.places, PATH) };
  }
  // The CLI recommends these values for Slurm scripts, and a sandbox without mounts has the folders elsewhere.
  if (given?.['SLURM_SUBMIT_DIR'] === '/work') given = { ...given, SLURM_SUBMIT_DIR: settings['PWD'] ?? '.' };
  if (given?.['SLURM_TMPDIR'] === '/tmp') given = { ...given, SLURM_TMPDIR: settings['TMPDIR'] ?? '.' };
  if ((process?.session?.workspace ?? process?.server)?.home !== undefined) own['HOME'] = HOME_PATH;
  const hasDirectory = checkpoints !== undefined && process?.session === undefined;
  return withSettings(settings, { ...own, ...(hasDirectory && { CORPGRID_CHECKPOINT_DIR: tree.checkpointPath }), ...given });
}
