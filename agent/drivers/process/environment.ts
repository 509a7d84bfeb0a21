import nodePath from 'node:path';

import { GPU_LIBRARY_PATH, GPU_PROGRAM_PATH, type GpuAccess, HOME_PATH, type ProcessTree } from '#agent/sandbox/process-tree.ts';
import { ENVIRONMENT_PATH, PROJECT_FOLDER } from '#contract/environments/built-environment.ts';
import { type Capture, CAPTURE_VARIABLE, localViewIn, namesOuterPath, WORK_PATH } from '#contract/environments/capture.ts';
import { isSystemPath } from '#contract/environments/machine-paths.ts';

import type { Environment, PreparedAttempt, PreparedProcess } from '../driver.ts';
import { zoneAndLocaleFor } from './machine-differences.ts';
import { PYTHON_PATH, pythonLayersOf } from './python-mounts.ts';
import { runtimeSettings, withSettings } from './runtime-settings.ts';

/** Docker's default. */
const IMAGE_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** A prevented connection fails a run. These tools would open one that no result depends on. */
const WITHOUT_UPDATE_CHECKS = {
  npm_config_update_notifier: 'false',
  NO_UPDATE_NOTIFIER: '1',
  PIP_DISABLE_PIP_VERSION_CHECK: '1',
  DOTNET_CLI_TELEMETRY_OPTOUT: '1',
  DO_NOT_TRACK: '1',
};

/** Cargo's cache of its compiler's answers depends on nanoseconds. With it, a trial would not start the compiler, but its shards would. */
const WITHOUT_EXACT_TIMES = { CARGO_CACHE_RUSTC_INFO: '0' };

/** The GPU's variables. The driver's libraries come before those of `variables`, because images ship stubs of them. */
function withDriverLibraries(variables: Environment['variables'], gpus: GpuAccess | undefined): Record<string, string> {
  const libraries = [gpus?.environment['LD_LIBRARY_PATH'], variables['LD_LIBRARY_PATH']].filter(Boolean).join(':');
  return { ...gpus?.environment, ...(libraries !== '' && { LD_LIBRARY_PATH: libraries }) };
}

function variablesOf(
  { layout, variables }: Pick<Environment, 'layout' | 'variables'>,
  start: Environment['variables'],
  gpus: GpuAccess | undefined,
): Record<string, string> {
  const driver = gpus?.programs?.length ? [GPU_PROGRAM_PATH] : [];
  const path =
    layout === 'root' ? [variables['PATH'] ?? IMAGE_PATH, ...driver] : [variables['PATH'] ?? `${ENVIRONMENT_PATH}/bin`, start['PATH']];
  return { ...variables, ...withDriverLibraries({ ...start, ...variables }, gpus), PATH: path.join(':') };
}

/**
 * Variables name /work and the environment's folder as in a Linux sandbox. For a sandbox without mounts, this substitutes the real folders
 * and the system's separators. `programs` is the environment's whole PATH, which replaces the environment's `bin` in a job's PATH.
 */
export function relocated(
  variables: Readonly<Record<string, string>>,
  { work, environment }: NonNullable<ProcessTree['places']>,
  programs?: string,
  paths: typeof nodePath.posix = nodePath,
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

const hasMounts = (tree: ProcessTree): boolean => (tree.environment['TMPDIR'] ?? '/tmp') === '/tmp';

/** The variables of a plain job's user that have a meaning in this sandbox. */
function userVariables(view: Capture, tree: ProcessTree, isImage: boolean): Record<string, string> {
  const { PWD = view.workdir, HOME = view.home } = tree.environment;
  const moved = (entry: string, from: string, to: string): string | undefined =>
    from !== '/' && `${entry}/`.startsWith(`${from}/`) ? to + entry.slice(from.length) : undefined;
  const placed = (entry: string): string => moved(entry, view.workdir, PWD) ?? moved(entry, view.home, HOME) ?? entry;
  const applies = ([name, value]: readonly [string, string]): boolean =>
    name === 'PATH' || namesOuterPath(value, view) ? view.platform === process.platform && !(isImage && isSystemPath(value)) : true;
  const variables = (view.variables ?? []).filter(applies).map(([name, value]) => [name, value.split(':').map(placed).join(':')] as const);
  const { PATH = '', ...others } = Object.fromEntries(variables);
  // The C library of Windows misreads the name of a zone.
  if (process.platform === 'win32') delete others['TZ'];
  // Without mounts, a shell would find programs of the machine that the sandbox does not let it start.
  const isUsable = (folder: string): boolean =>
    hasMounts(tree) || !nodePath.isAbsolute(folder) || isSystemPath(folder) || folder.startsWith(PWD);
  const folders = [...PATH.split(nodePath.delimiter).filter(isUsable), ...(tree.environment['PATH']?.split(nodePath.delimiter) ?? [])];
  return { ...others, PATH: [...new Set(folders)].filter(Boolean).join(nodePath.delimiter) };
}

/** A job's search paths name the project's folders below /work. That is no link to the project if the user has other files there. */
function withoutWorkLink({ layers }: PreparedProcess, given: Environment['variables'], tree: ProcessTree): Record<string, string> {
  const isOfProject = (entry: string): boolean =>
    entry === WORK_PATH || layers.some(({ entries }) => entries.some(({ path }) => `${WORK_PATH}/${path}/`.startsWith(`${entry}/`)));
  const placed = (entry: string): string =>
    entry !== '' && isOfProject(entry) ? tree.environment['PWD'] + entry.slice(WORK_PATH.length) : entry;
  const lists = Object.entries(given).filter(([name]) => name === 'PATH' || name === 'PYTHONPATH');
  if (lists.length === 0 || tree.files().seenAs?.includes(WORK_PATH) !== false) return {};
  return Object.fromEntries(lists.map(([name, value]) => [name, value.split(':').map(placed).join(':')]));
}

/** Later ones win: the sandbox's defaults, the user's variables, the reservation, the built environment or image, and the job's `env`. */
export function environmentOf(
  tree: ProcessTree,
  { process, checkpoints, limits }: PreparedAttempt,
  gpus: GpuAccess | undefined,
): Record<string, string> {
  const view = localViewIn(process?.env);
  const user = view?.scope === 'user' ? userVariables(view, tree, process?.environment?.layout === 'root') : {};
  const start = withSettings(tree.environment, user);
  // A Unix shell without LANG has the locale C.
  if (view?.scope === 'user' && view.platform !== 'win32' && !('LANG' in user)) delete start['LANG'];
  let settings = withSettings(start, {
    // Python would otherwise hold back its output until it exits, and the live log would stay empty.
    PYTHONUNBUFFERED: '1',
    ...(view !== undefined && view.scope !== 'project' && { ...WITHOUT_UPDATE_CHECKS, ...WITHOUT_EXACT_TIMES }),
    ...(process !== undefined && runtimeSettings(process.cores, (process.session ?? process.server)?.growth?.maxMiB ?? limits.memoryMiB)),
  });
  let own = process?.environment === undefined ? withDriverLibraries(user, gpus) : variablesOf(process.environment, start, gpus);
  let { [CAPTURE_VARIABLE]: _view, ...given } = process?.env ?? {};
  if (pythonLayersOf(process, hasMounts(tree)).length > 0) {
    const moved = Object.entries(given).map(
      ([name, value]) => [name, value.replaceAll(`${WORK_PATH}/${PROJECT_FOLDER}`, PYTHON_PATH)] as const,
    );
    given = { ...Object.fromEntries(moved), CORPGRID_PYTHON_PROJECT: tree.environment['PWD'] ?? WORK_PATH };
  }
  if (view !== undefined && view.scope === undefined) {
    // The user's ld.so.cache names a libcuda that was not sent, and Triton would look for the driver only there.
    const driver = gpus?.libraries?.some((file) => nodePath.basename(file).startsWith('libcuda.so')) && {
      TRITON_LIBCUDA_PATH: GPU_LIBRARY_PATH,
    };
    given = variablesOf({ layout: 'root', variables: { ...Object.fromEntries(view.variables ?? []), ...given, ...driver } }, {}, gpus);
  }
  if (process && (view?.scope === 'user' || process.worker !== undefined)) given = { ...given, ...withoutWorkLink(process, given, tree) };
  // The client has put the commands of the user's own packages before the environment's.
  if (user['PATH'] && given['PATH'])
    given = { ...given, PATH: given['PATH'].replace(`${ENVIRONMENT_PATH}/bin:`, (bin) => `${bin}${user['PATH']}:`) };
  if (tree.places !== undefined) {
    const variables = relocated({ PATH: `${ENVIRONMENT_PATH}/bin`, ...process?.environment?.variables }, tree.places);
    const PATH = [variables['PATH'], start['PATH']].join(nodePath.delimiter);
    const lists = Object.entries(given).filter(([name]) => ['PATH', 'PYTHONPATH', 'VIRTUAL_ENV'].includes(name));
    settings = withSettings(settings, { ...variables, PATH });
    own = withDriverLibraries({ ...user, ...variables }, gpus);
    given = { ...given, ...relocated(Object.fromEntries(lists), tree.places, PATH) };
  }
  // The CLI recommends these values for Slurm scripts, and a sandbox without mounts has the folders elsewhere.
  if (given['SLURM_SUBMIT_DIR'] === '/work') given = { ...given, SLURM_SUBMIT_DIR: settings['PWD'] ?? '.' };
  if (given['SLURM_TMPDIR'] === '/tmp') given = { ...given, SLURM_TMPDIR: settings['TMPDIR'] ?? '.' };
  if ((process?.session?.workspace ?? process?.server)?.home !== undefined) own['HOME'] = HOME_PATH;
  const hasDirectory = checkpoints !== undefined && process?.session === undefined;
  const all = withSettings(settings, { ...own, ...(hasDirectory && { CORPGRID_CHECKPOINT_DIR: tree.checkpointPath }), ...given });
  return process && view?.scope === 'user' ? { ...all, ...zoneAndLocaleFor(process, all, user, hasMounts(tree)) } : all;
}
