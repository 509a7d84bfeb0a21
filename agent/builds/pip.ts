import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import { cudaConstraints, cudaOfLock } from '#contract/environments/cuda-version.ts';
import type { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import { packageName } from '#contract/environments/packages.ts';

import { BuildFailure } from './build-failure.ts';
import { BuildNetwork } from './build-network.ts';
import { type BuildWorkspace, countOf, HOST_PATH, SCRATCH_PATH } from './build-workspace.ts';
import { finishTree } from './finish-tree.ts';
import type { Install } from './installation.ts';
import { readPythonSources } from './sources/python-sources.ts';
import { warnOfSystemLibraries } from './system-libraries.ts';
import { INSTALL_WHEELS } from './wheels.ts';

/** 2.28 is the oldest glibc that an agent can have. */
const PLATFORMS = {
  'linux-x64': 'x86_64-manylinux_2_28',
  'linux-arm64': 'aarch64-manylinux_2_28',
  'win32-x64': 'x86_64-pc-windows-msvc',
  'darwin-arm64': 'aarch64-apple-darwin',
  'darwin-x64': 'x86_64-apple-darwin',
};

/** The cache is inside the environment, because uv cannot link files from another mount. */
const CACHE = { UV_CACHE_DIR: `${SCRATCH_PATH}/uv`, UV_LINK_MODE: 'hardlink', UV_CONCURRENT_DOWNLOADS: '16' };

/** `wrapper` is a command that gets that of uv as its last arguments. */
type Uv = (
  goal: string,
  args: readonly string[],
  how?: { isQuery?: boolean; wrapper?: readonly string[] },
) => ReturnType<BuildWorkspace['run']>;

/** Returns a function that runs `uv pip` on the environment's Python, with the builder's indexes. */
async function openUv(workspace: BuildWorkspace, variables: Readonly<Record<string, string>>): Promise<Uv> {
  const sources = readPythonSources(workspace.machine);
  const network = new BuildNetwork(workspace.machine, sources, workspace.cache);
  const indexes = sources.indexes.map((source) => network.add(source, { hasLinks: true }));
  const options = [
    '--python',
    `${workspace.isCross ? HOST_PATH : ENVIRONMENT_PATH}/bin/python`,
    ...(workspace.isCross ? ['--only-binary', ':all:'] : []),
    ...(indexes.length === 0
      ? ['--no-index']
      : indexes.flatMap((index, n) => [n === indexes.length - 1 ? '--default-index' : '--index', index])),
    ...(sources.indexStrategy === undefined ? [] : ['--index-strategy', sources.indexStrategy]),
    ...sources.findLinks.flatMap((source) => [
      '--find-links',
      network.add(source, { hasLinks: true }) + (/\/$/.exec(source.url.pathname)?.[0] ?? ''),
    ]),
  ];
  const env = { ...variables, UV_NO_CONFIG: '1', UV_NO_PROGRESS: '1', UV_NO_WRAP: '1', UV_PYTHON_DOWNLOADS: 'never', ...CACHE };
  const target = workspace.isCross ? ['--prefix', ENVIRONMENT_PATH] : [];
  const uv = await workspace.tool('uv');
  return (goal, args, { isQuery = false, wrapper = [] } = {}) => {
    const { minSystem } = workspace.target;
    const platform = ['--python-platform', PLATFORMS[workspace.platform].replace('2_28', minSystem?.replace('.', '_') ?? '2_28')];
    const macos = minSystem !== undefined && workspace.platform.startsWith('darwin') && { MACOSX_DEPLOYMENT_TARGET: minSystem };
    const argv = [...wrapper, uv, 'pip', ...args, ...(args[0] === 'install' ? target : []), ...platform, ...options];
    return workspace.run({ tool: 'uv', goal, argv, env: { ...env, ...macos }, network, isQuery });
  };
}

/** The requirements in the output of `uv pip compile`, each on one line. */
export function compiledRequirements(output: string): string[] {
  const lines = output.replaceAll(/\s*\\\n\s*/g, ' ').split('\n');
  return lines.map((line) => line.trim()).filter((line) => /^\w/.test(line));
}

/** What `uv pip install --dry-run` would add. A package from a URL is `NAME @ URL`, or `NAME==VERSION (from URL)` once uv has cached it. */
export function plannedRequirements(output: string): string[] {
  return Array.from(output.matchAll(/^ \+ ([\w.-]+)(==\S+)?(?: @ (\S+)| \(from (\S+)\))?/gm), ([, name, version = '', given, cached]) => {
    const url = given ?? cached;
    return url === undefined ? `${name}${version}` : `${name} @ ${url}`;
  });
}

/**
 * Pins what has to be installed in addition to the conda packages, which are kept where they satisfy a requirement. Requirements with
 * hashes are a lock already.
 */
async function resolvePip(workspace: BuildWorkspace, request: EnvironmentRequest, uv: Uv): Promise<string[]> {
  const { pip = [], pipConstraints = [], pipOverrides = [], cuda } = request;
  const wanted = await workspace.write('requirements.txt', pip.join('\n'));
  const overrides = pipOverrides.length === 0 ? [] : ['--overrides', await workspace.write('overrides.txt', pipOverrides.join('\n'))];
  const hasHashes = pip.some((line) => line.includes(' --hash'));
  workspace.note(`resolving ${countOf(pip.length, 'Python requirement')}`);
  const goal = 'resolve the requirements';
  async function plan(file: string, constraints: readonly string[]): Promise<string[]> {
    const limited = constraints.length === 0 ? [] : ['-c', await workspace.write(file, constraints.join('\n'))];
    const checked = hasHashes ? ['--require-hashes'] : [];
    const { stderr } = await uv(goal, ['install', '--dry-run', '-r', wanted, ...limited, ...overrides, ...checked]);
    return plannedRequirements(stderr);
  }
  let pins = await workspace.target.raisedFor(() => plan('constraints.txt', pipConstraints));
  if (hasHashes) return [...pip];
  const newest = cudaOfLock({ pip: pins });
  if (cuda !== undefined && newest !== undefined && newest > Number(cuda)) {
    workspace.note(`the newest packages need CUDA ${newest}; looking for releases for CUDA ${cuda}, which \`environment.cuda\` can change`);
    const older = await plan('cuda-constraints.txt', [...pipConstraints, ...cudaConstraints(cuda)]).catch((error: unknown) => {
      if (!(error instanceof BuildFailure) || error.isMachineFault) throw error;
      return [];
    });
    // The resolver may have gone back to a release without any CUDA.
    if (cudaOfLock({ pip: older }) !== undefined) pins = older;
    else workspace.note(`warning: there are none, so the job will run only on machines with a driver for CUDA ${newest}`);
  }
  if (pins.length === 0) return [];
  const compile = ['compile', '--quiet', '--no-deps', '--generate-hashes', '--no-header', '--no-annotate'];
  const { stdout } = await uv(goal, [...compile, await workspace.write('pins.txt', pins.join('\n'))], { isQuery: true });
  return compiledRequirements(stdout);
}

/** Returns the lock of what it has installed. Only the first step resolves dependencies, and the others find its pages in the cache. */
export async function installPip(
  workspace: BuildWorkspace,
  request: EnvironmentRequest,
  env: Record<string, string>,
  install: Install,
): Promise<string[]> {
  const uv = await openUv(workspace, env);
  const requirements = request.lock?.pip ?? (await resolvePip(workspace, request, uv));
  const isPinned = requirements.every((line) => line.includes(' --hash'));
  // A source distribution that the resolver has tried and rejected may have written to uv's cache.
  if (isPinned && !workspace.isCross) await finishTree(workspace);
  if (requirements.length === 0) return [];
  async function runSeparately(missing: readonly string[]): Promise<void> {
    workspace.note(`installing ${countOf(missing.length, 'Python package')}`);
    const wrapper = ['/bin/sh', '-c', INSTALL_WHEELS, 'sh', await workspace.write('wheels.json', JSON.stringify(missing))];
    await uv('install the packages', ['install', '--no-deps', '--no-build'], { wrapper });
  }
  async function run(missing: readonly string[], isAddition: boolean): Promise<void> {
    workspace.note(`installing ${countOf(missing.length, 'Python package')}`);
    const locked = await workspace.write('locked.txt', missing.join('\n'));
    // In a clean build, a source distribution is compiled without the other packages' commands.
    const onlyWheels = isAddition ? ['--no-build'] : [];
    // uv is not told to be quiet, because the log must say which source distribution is being compiled, which may take many minutes.
    await uv('install the packages', ['install', '--no-deps', ...onlyWheels, '-r', locked]);
  }
  // Only one run of uv notices that an edited lock has two versions of a package.
  const isUnique = new Set(requirements.map(packageName)).size === requirements.length;
  await install({ kind: 'Python', packages: requirements, isPinned, run, ...(isUnique && { runSeparately }) });
  if (!workspace.isCross) await warnOfSystemLibraries(workspace, env);
  return requirements;
}
