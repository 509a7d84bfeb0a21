import type { GpuAccess, ProcessTree } from '#agent/sandbox/process-tree.ts';
import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';

import type { DriverRequest, Environment } from '../driver.ts';

/** A program sees all cores of the machine. These variables tell common libraries how many it has reserved. */
const CORE_VARIABLES = ['OMP_NUM_THREADS', 'OPENBLAS_NUM_THREADS', 'MKL_NUM_THREADS', 'PYTHON_CPU_COUNT'];

/** Docker's default. */
const IMAGE_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** The GPU driver's libraries come first, because images ship stubs of them. */
function variablesOf({ layout, variables }: Environment, tree: ProcessTree, gpus: GpuAccess | undefined): Record<string, string> {
  const path =
    layout === 'root' ? [variables['PATH'] ?? IMAGE_PATH] : [variables['PATH'] ?? `${ENVIRONMENT_PATH}/bin`, tree.environment['PATH']];
  const libraries = [gpus?.environment['LD_LIBRARY_PATH'], variables['LD_LIBRARY_PATH']].filter(Boolean).join(':');
  return { ...variables, ...gpus?.environment, PATH: path.join(':'), ...(libraries !== '' && { LD_LIBRARY_PATH: libraries }) };
}

export function environmentOf(
  tree: ProcessTree,
  { process, checkpoints }: DriverRequest,
  gpus: GpuAccess | undefined,
): Record<string, string> {
  const cores = process === undefined ? [] : CORE_VARIABLES.map((name) => [name, String(Math.ceil(process.cores))] as const);
  return {
    ...tree.environment,
    // Python would otherwise hold back its output until it exits, and the live log would stay empty.
    PYTHONUNBUFFERED: '1',
    ...Object.fromEntries(cores),
    ...(process?.environment === undefined ? gpus?.environment : variablesOf(process.environment, tree, gpus)),
    ...(checkpoints !== undefined && { CORPGRID_CHECKPOINT_DIR: tree.checkpointPath }),
    ...process?.env,
  };
}
