import { z } from 'zod';

import type { BuildCache } from '#agent/bundle/build-cache.ts';
import { ENVIRONMENT_PATH, type EnvironmentPlatform } from '#contract/environments/built-environment.ts';
import type { LockedCondaPackage } from '#contract/environments/environment-lock.ts';
import type { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import { packageName } from '#contract/environments/packages.ts';

import { BuildFailure } from './build-failure.ts';
import { BuildNetwork } from './build-network.ts';
import { type BuildWorkspace, countOf } from './build-workspace.ts';
import type { Installation } from './installation.ts';
import { readCondaSources } from './sources/conda-sources.ts';

/** The interpreters of requests that name packages for them, but no version of their own. */
const DEFAULT_PYTHON_MINOR = 12;
const DEFAULT_PYTHON = `python=3.${DEFAULT_PYTHON_MINOR}`;
const DEFAULT_NODE = 'nodejs=26';
/** How long a builder may overlook a new release of an interpreter. PyPI lets clients keep its pages for as long. */
const SOLUTION_MS = 10 * 60_000;

const SUBDIRS = {
  'linux-x64': 'linux-64',
  'linux-arm64': 'linux-aarch64',
  'win32-x64': 'win-64',
  'darwin-arm64': 'osx-arm64',
  'darwin-x64': 'osx-64',
};
const ARCHITECTURES: Partial<Record<EnvironmentPlatform, string>> = { 'linux-arm64': 'aarch64', 'darwin-arm64': 'arm64' };
/** An environment must run on other agents than its builder. The agent's own Node needs these versions. */
const OLDEST_SYSTEM = { CONDA_OVERRIDE_GLIBC: '2.28', CONDA_OVERRIDE_LINUX: '4.18', CONDA_OVERRIDE_OSX: '13.5', CONDA_OVERRIDE_WIN: '10' };
const mambaOf = ({ tmp }: BuildWorkspace) => ({ MAMBA_ROOT_PREFIX: `${tmp}/mamba` });
const IN_PREFIX = ['--no-rc', '--yes', '--prefix'];

const Solution = z.object({ actions: z.object({ LINK: z.array(z.object({ url: z.string(), sha256: z.string().optional() })) }) });
const Report = z.object({ log_history: z.array(z.object({ level: z.string(), message: z.string() })) });

/**
 * Limits a range without an upper bound, as in the headers of most scripts, to the default Python, or else to the oldest that it allows.
 * The solver would take the newest, for which pinned packages have no wheels, and many others have none for months.
 */
function withUpperBound(python: string): string {
  const [, lowerBound, minor] = /^(python>=3\.(\d+)(?:\.\d+)?)(?:,<4(?:\.0)*)?$/.exec(python) ?? [];
  return lowerBound === undefined ? python : `${lowerBound},<3.${Math.max(Number(minor), DEFAULT_PYTHON_MINOR) + 1}`;
}

/** The conda packages of a request, with the interpreters that its other packages need. */
export function condaPackagesOf({ conda = [], pip, npm }: EnvironmentRequest): string[] {
  const has = (name: string): boolean => conda.some((each) => packageName(each) === name);
  return [
    // Other conda packages may need a newer Python.
    ...(pip !== undefined && conda.length === 1 ? conda.map(withUpperBound) : conda),
    ...(pip !== undefined && !has('python') ? [DEFAULT_PYTHON] : []),
    ...(npm !== undefined && !has('nodejs') ? [DEFAULT_NODE] : []),
  ];
}

/** With `--json`, micromamba reports its errors on its standard output. */
export function mambaErrors(stdout: string): string {
  try {
    const errors = Report.parse(JSON.parse(stdout)).log_history.filter(({ level }) => level === 'error' || level === 'critical');
    return errors.map(({ message }) => message).join('\n');
  } catch {
    return stdout;
  }
}

type ChannelNames = (own: readonly string[]) => readonly string[];

function allowedChannels({ machine }: BuildWorkspace, namesOf: ChannelNames) {
  const sources = readCondaSources(machine);
  const names = [...new Set(namesOf(sources.channels))];
  const refusal = names.map((name) => sources.refusalOf(name)).find(Boolean);
  if (refusal !== undefined) throw new BuildFailure(refusal);
  return { sources, names };
}

/** The network for these channels, and their addresses in the sandbox by name. */
function openChannels(workspace: BuildWorkspace, namesOf: ChannelNames, cache?: BuildCache) {
  const { sources, names } = allowedChannels(workspace, namesOf);
  const network = new BuildNetwork(workspace.machine, sources, cache);
  const addresses = new Map(names.map((name) => [name, network.add(sources.channel(name))]));
  return { network, addresses };
}

/** The recent solutions for interpreters alone, by a key of the tenant. Solving would take seconds of each build with one more package. */
const interpreters = new Map<string, { readonly packages: LockedCondaPackage[]; readonly until: number }>();

export async function solveConda(
  workspace: BuildWorkspace,
  request: EnvironmentRequest,
  platform = workspace.platform,
): Promise<LockedCondaPackage[]> {
  const packages = condaPackagesOf(request).map((name) => (name.includes('::') ? name.split('::') : [undefined, name]));
  const named = packages.flatMap(([channel]) => channel ?? []);
  const { network, addresses } = openChannels(workspace, (own) => [...(request.channels ?? []), ...own, ...named]);
  const isInterpreter = packages.every(([, name = '']) => ['python', 'nodejs'].includes(packageName(name)));
  const sources = [...addresses].map(([name, address]) => [name, network.withRealHosts(address)]);
  const minSystem = platform === workspace.platform ? workspace.target.minSystem : undefined;
  const key = isInterpreter ? workspace.cache?.entryOf(JSON.stringify([platform, minSystem, packages, sources, request.cuda])) : undefined;
  const now = workspace.cache?.now() ?? 0;
  for (const [each, { until }] of interpreters) if (until <= now || until > now + SOLUTION_MS) interpreters.delete(each);
  const recent = key && interpreters.get(key);
  if (recent) return recent.packages;
  const micromamba = await workspace.tool('micromamba');
  workspace.note(`solving ${countOf(packages.length, 'conda package')} for ${platform} with ${[...addresses.keys()].join(', ')}`);
  const channels = ['--override-channels', ...[...addresses.values()].flatMap((address) => ['--channel', address])];
  const specs = packages.map(([channel, name = '']) => (channel === undefined ? name : `${addresses.get(channel)}::${name}`));
  const { stdout } = await workspace.run({
    tool: 'micromamba',
    goal: 'solve the packages',
    // micromamba would refuse a folder that has files.
    argv: [
      micromamba,
      'create',
      ...IN_PREFIX,
      `${workspace.tmp}/solved`,
      '--dry-run',
      '--json',
      '--platform',
      SUBDIRS[platform],
      ...channels,
      ...specs,
    ],
    env: {
      ...mambaOf(workspace),
      ...OLDEST_SYSTEM,
      ...(minSystem && { [platform.startsWith('linux') ? 'CONDA_OVERRIDE_GLIBC' : 'CONDA_OVERRIDE_OSX']: minSystem }),
      CONDA_OVERRIDE_ARCHSPEC: ARCHITECTURES[platform] ?? 'x86_64',
      CONDA_OVERRIDE_CUDA: request.cuda ?? '',
    },
    network,
    isQuery: true,
    errorsIn: mambaErrors,
  });
  const solved = Solution.parse(JSON.parse(stdout)).actions.LINK.map(({ url, sha256 }) => {
    const [, address, file = ''] = /^(.*)\/([^/]+\/[^/]+)$/.exec(url) ?? [];
    const channel = [...addresses].find(([, each]) => each === address)?.[0];
    if (channel === undefined)
      throw new BuildFailure(`${file} is not in one of the channels. Fix: name its channel as in CHANNEL::PACKAGE`);
    return { channel, file: decodeURIComponent(file), ...(sha256 && { sha256 }) };
  });
  if (key !== undefined) interpreters.set(key, { packages: solved, until: now + SOLUTION_MS });
  return solved;
}

interface CondaTarget {
  readonly prefix?: string;
  /** The packages are only downloaded and extracted into this folder. */
  readonly cache?: string;
  /** The prefix has all packages but these. */
  readonly added?: readonly LockedCondaPackage[];
}

/** @throws BuildFailure if the builder does not allow a channel, even though it may still have its packages */
export function condaInstallation(workspace: BuildWorkspace, packages: readonly LockedCondaPackage[]): Installation<LockedCondaPackage> {
  allowedChannels(workspace, () => packages.map(({ channel }) => channel));
  return {
    kind: 'conda',
    packages,
    isPinned: packages.every(({ sha256 }) => sha256 !== undefined),
    run: (added, isAddition) => installConda(workspace, packages, isAddition ? { added } : {}),
  };
}

export async function installConda(
  workspace: BuildWorkspace,
  packages: readonly LockedCondaPackage[],
  { prefix = ENVIRONMENT_PATH, cache, added }: CondaTarget = {},
): Promise<void> {
  const { network, addresses } = openChannels(workspace, () => packages.map(({ channel }) => channel), workspace.cache);
  for (const { channel, file, sha256 } of packages)
    if (sha256 !== undefined) network.expectHash(`${addresses.get(channel)}/${file}`, sha256);
  const lines = (added ?? packages).map(
    ({ channel, file, sha256 }) => `${addresses.get(channel)}/${file}${sha256 === undefined ? '' : `#${sha256}`}`,
  );
  const explicit = await workspace.write('explicit.txt', ['@EXPLICIT', ...lines, ''].join('\n'));
  const micromamba = await workspace.tool('micromamba');
  const mode = cache === undefined ? '--always-copy' : '--download-only';
  workspace.note(`installing ${countOf(lines.length, 'conda package')}`);
  await workspace.run({
    tool: 'micromamba',
    goal: 'install the packages',
    argv: [micromamba, added ? 'install' : 'create', ...IN_PREFIX, prefix, mode, '--no-pyc', '--log-level', 'error', '--file', explicit],
    // micromamba runs `pip inspect` in a prefix that exists, which would leave bytecode that a clean build lacks.
    env: { ...mambaOf(workspace), PYTHONDONTWRITEBYTECODE: '1', ...(cache !== undefined && { CONDA_PKGS_DIRS: cache }) },
    network,
  });
}

/** The variables of the shell and of micromamba itself. */
const OWN_VARIABLES = /^(_|PWD|OLDPWD|SHLVL|HOME|PS1|MAMBA_.*|CONDA_(SHLVL|PROMPT_MODIFIER|DEFAULT_ENV|BACKUP_.*)|CORPGRID_.*)$/;

/** The variables that differ after activation, from the output of `env -0`. PATH keeps only the environment's own folders. */
export function activatedVariables(output: string): Record<string, string> {
  const all = output.split('\0').map((entry) => /^([A-Za-z_]\w*)=(.*)$/s.exec(entry));
  const variables = Object.fromEntries(
    all.flatMap((match) => (match?.[1] === undefined || OWN_VARIABLES.test(match[1]) ? [] : [[match[1], match[2] ?? '']])),
  );
  const folders = (variables['PATH'] ?? '').split(':').filter((folder) => folder.startsWith(`${ENVIRONMENT_PATH}/`));
  return { ...variables, PATH: [...new Set([...folders, `${ENVIRONMENT_PATH}/bin`])].join(':') };
}

/** Packages write their activation scripts for bash. */
const ACTIVATE = `
shell=$(command -v bash || echo /bin/sh)
"$1" shell activate --shell bash --prefix "$2" >activate.sh || exit
exec env -i PATH=/usr/bin:/bin HOME=/tmp "$shell" -c '{ . ./activate.sh; } >&2; exec /usr/bin/env -0'`;

/** Runs the packages' activation scripts once, so that jobs need no shell. */
export async function activate(workspace: BuildWorkspace): Promise<Record<string, string>> {
  const argv = ['/bin/sh', '-c', ACTIVATE, 'sh', await workspace.tool('micromamba'), ENVIRONMENT_PATH];
  const step = { tool: 'micromamba', goal: 'activate the environment', argv, env: mambaOf(workspace), isQuery: true } as const;
  return activatedVariables((await workspace.run(step)).stdout);
}
