import { z } from 'zod';

import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import type { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import type { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import { type NpmManifest, NpmPackages, withoutRegistry } from '#contract/environments/packages.ts';

import { BuildNetwork } from './build-network.ts';
import { type BuildWorkspace, countOf, SCRATCH_PATH } from './build-workspace.ts';
import type { Install } from './installation.ts';
import { readNpmSources } from './sources/npm-sources.ts';

type NpmLock = NonNullable<EnvironmentLock['npm']>;

const SETTINGS = [
  `cache=${SCRATCH_PATH}/npm`,
  'prefer-offline=true',
  'audit=false',
  'fund=false',
  'omit-lockfile-registry-resolved=true',
  'update-notifier=false',
  'fetch-retry-mintimeout=1000',
];
/** Gives native add-ons the headers of the environment's Node, which node-gyp would otherwise download. npm 11 warns about the older name. */
const HEADERS = `export npm_package_config_node_gyp_nodedir=${ENVIRONMENT_PATH}
case $(npm --version) in ?.* | 10.*) export npm_config_nodedir=${ENVIRONMENT_PATH} ;; esac`;
const RESOLVE = 'cp "$1" . && npm install --package-lock-only --ignore-scripts >&2 && cat package-lock.json';
/** `npm ci` would delete the installed packages, so it only checks the lock. npm trusts its list of them only if that is the newest file. */
const ADD = 'npm ci --dry-run --ignore-scripts >/dev/null && touch -c node_modules/.package-lock.json && npm install --no-save';
const installScript = (command: string): string => `${HEADERS}
cd ${ENVIRONMENT_PATH} && cp "$1" "$2" . && ${command} && rm package.json package-lock.json && mkdir -p node_modules`;

/** Returns a function that runs shell text with the npm of the environment and the builder's registries. */
async function openNpm(workspace: BuildWorkspace, variables: Readonly<Record<string, string>>) {
  const sources = readNpmSources(workspace.machine);
  const network = new BuildNetwork(workspace.machine, sources);
  const registries = Array.from(sources.registries, ([key, source]) => `${key}=${network.add(source, { hasLinks: true })}/`);
  const env = { ...variables, npm_config_userconfig: await workspace.write('npmrc', [...registries, ...SETTINGS].join('\n')) };
  return (goal: string, script: string, files: readonly string[], isQuery = false) =>
    workspace.run({ tool: 'npm', goal, argv: ['/bin/sh', '-c', script, 'sh', ...files], env, network, isQuery });
}

/**
 * A lock without the registry's addresses. Without them npm cannot tell that a package satisfies a tag such as `latest`, so tags become
 * versions.
 */
export function npmLockOf(manifest: NpmManifest, packages: NpmPackages): NpmLock {
  const pinned = (name: string, range: string): string => {
    const version = packages[`node_modules/${name}`]?.['version'];
    // A tag starts with a letter, but `v1` and `x` are version ranges.
    return /^(?!v\d|x$)[a-z][\w.-]*$/i.test(range) && typeof version === 'string' ? version : range;
  };
  const { overrides, peerDependenciesMeta, ...kinds } = manifest;
  const pins = Object.fromEntries(
    Object.entries(kinds).map(([kind, ranges = {}]) => [
      kind,
      Object.fromEntries(Object.entries(ranges).map(([name, range]) => [name, pinned(name, range)])),
    ]),
  );
  const own = { ...pins, ...(peerDependenciesMeta && { peerDependenciesMeta }) };
  return { manifest: { ...own, ...(overrides && { overrides }) }, packages: { ...withoutRegistry(packages), '': own } };
}

/** Each requirement and each package of a lock. An install script may look for optional peers, so their versions belong to its package. */
function partsOf({ manifest, packages }: NpmLock): { readonly location?: string; readonly identity: unknown }[] {
  const requirements = Object.entries(manifest).flatMap(([kind, ranges = {}]) => Object.entries(ranges).map((range) => [kind, range]));
  const installed = Object.entries(packages).filter(([location]) => location !== '');
  return [
    ...requirements.map((identity) => ({ identity })),
    ...installed.map(([location, entry]) => {
      const peers = entry['hasInstallScript'] === true ? Object.keys(entry['peerDependencies'] ?? {}) : [];
      return { location, identity: [entry, peers.map((name) => packages[`node_modules/${name}`])] };
    }),
  ];
}

/** Returns the lock of what it has installed. Resolving and installing share one cache. */
export async function installNpm(
  workspace: BuildWorkspace,
  request: EnvironmentRequest,
  env: Record<string, string>,
  install: Install,
): Promise<NpmLock> {
  const npm = await openNpm(workspace, env);
  async function resolve({ manifest, packages }: EnvironmentRequest['npm'] = { manifest: {} }): Promise<NpmLock> {
    if (packages !== undefined) return npmLockOf(manifest, packages);
    workspace.note('resolving the npm packages');
    const { stdout } = await npm('resolve the packages', RESOLVE, [await workspace.write('package.json', JSON.stringify(manifest))], true);
    return npmLockOf(manifest, z.object({ packages: NpmPackages }).parse(JSON.parse(stdout)).packages);
  }
  const { manifest, packages } = request.lock?.npm ?? (await resolve(request.npm));
  const files = [
    await workspace.write('package.json', JSON.stringify(manifest)),
    await workspace.write('package-lock.json', JSON.stringify({ lockfileVersion: 3, requires: true, packages })),
  ];
  await install({
    kind: 'npm',
    packages: partsOf({ manifest, packages }),
    isPinned: Object.entries(packages).every(
      ([at, { integrity, inBundle, resolved }]) => at === '' || ((integrity ?? inBundle) && !resolved),
    ),
    async run(missing, isAddition) {
      workspace.note(`installing ${countOf(missing.filter(({ location }) => location).length, 'npm package')}`);
      await npm('install the packages', installScript(isAddition ? ADD : 'npm ci'), files);
    },
  });
  return { manifest, packages };
}
