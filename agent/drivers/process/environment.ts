import { GPU_PROGRAM_PATH, type GpuAccess, type ProcessTree } from '#agent/sandbox/process-tree.ts';
import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';

import type { PreparedAttempt, Environment } from '../driver.ts';
import { runtimeSettings, withSettings } from './runtime-settings.ts';

/** Docker's default. */
const IMAGE_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** The GPU driver's libraries come first, because images ship stubs of them. */
function variablesOf({ layout, variables }: Environment, tree: ProcessTree, gpus: GpuAccess | undefined): Record<string, string> {
  const driver = gpus?.programs?.length ? [GPU_PROGRAM_PATH] : [];
  const path =
    layout === 'root'
      ? [variables['PATH'] ?? IMAGE_PATH, ...driver]
      : [variables['PATH'] ?? `${ENVIRONMENT_PATH}/bin`, tree.environment['PATH']];
  const libraries = [gpus?.environment['LD_LIBRARY_PATH'], variables['LD_LIBRARY_PATH']].filter(Boolean).join(':');
  return { ...variables, ...gpus?.environment, PATH: path.join(':'), ...(libraries !== '' && { LD_LIBRARY_PATH: libraries }) };
}

export function environmentOf(
  tree: ProcessTree,
  { process, checkpoints, limits }: PreparedAttempt,
  gpus: GpuAccess | undefined,
): Record<string, string> {
  const settings = {
    ...tree.environment,
    // Python would otherwise hold back its output until it exits, and the live log would stay empty.
    PYTHONUNBUFFERED: '1',
    ...(process !== undefined && runtimeSettings(process.cores, limits.memoryMiB)),
  };
  return withSettings(settings, {
    ...(process?.environment === undefined ? gpus?.environment : variablesOf(process.environment, tree, gpus)),
    ...(checkpoints !== undefined && { CORPGRID_CHECKPOINT_DIR: tree.checkpointPath }),
    ...process?.env,
  });
}
