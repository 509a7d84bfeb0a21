import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import type { DeploymentAddress } from '../client/api/deployments.ts';
import type { GridClient } from '../client/grid-client.ts';
import type { DeployOptions } from './deployments.ts';

/** A new version inherits the options of the current one. Objects are merged by their keys, and any other value is replaced. */

type Options = Readonly<Record<string, unknown>>;

/** With these, a colleague could make this client upload its files, or run code with its key, as through `NODE_OPTIONS`. */
const ONLY_OWN = ['environment', 'inputs', 'env', 'secrets', 'network', 'mounts'];
const INHERITED = [
  ...ONLY_OWN,
  'limits',
  'resources',
  'constraints',
  'priority',
  'maxParallel',
  'copies',
  'watch',
  'worker',
  'retryForSeconds',
];

const isObject = (value: unknown): value is Options => typeof value === 'object' && value !== null && !Array.isArray(value);
const valueOf = (options: Options, key: string): unknown => (Object.hasOwn(options, key) ? options[key] : undefined);

/** The parts of `earlier` that `given` does not set. */
function unsetOf(earlier: Options, given: Options): Options {
  const entries = Object.entries(earlier).flatMap(([key, value]): [string, unknown][] => {
    const own = valueOf(given, key);
    if (own === undefined) return [[key, value]];
    // A lock names the whole environment.
    if (!isObject(own) || !isObject(value) || (key === 'environment' && (own['lock'] ?? value['lock']) !== undefined)) return [];
    const rest = unsetOf(value, own);
    return Object.keys(rest).length === 0 ? [] : [[key, rest]];
  });
  return Object.fromEntries(entries);
}

function merged(given: Options, unset: Options): Options {
  const added = Object.entries(unset).map(([key, value]) => {
    const own = valueOf(given, key);
    return [key, isObject(own) && isObject(value) ? merged(own, value) : value];
  });
  return { ...given, ...(Object.fromEntries(added) as Options) };
}

/** The coordinator passes on `trusted` and `pools` itself, also to a version with `reset`. */
function inheritableOf(options: Options): Options {
  const { trusted: _trusted, pools: _pools, ...rest } = isObject(options['constraints']) ? options['constraints'] : {};
  const all: Options = { ...options, constraints: Object.keys(rest).length === 0 ? undefined : rest };
  return Object.fromEntries(INHERITED.flatMap((key) => (all[key] === undefined ? [] : [[key, all[key]]])));
}

/** A variable replaces the secret of its name, and a secret the variable. An empty `env` drops all variables, and `gpu: undefined` the GPUs. */
function withoutReplaced(earlier: Options, { env: given, secrets = [], resources = {} }: DeployOptions): Options {
  const env = given ?? {};
  const isKept = (name: string): boolean => !secrets.includes(name) && !Object.hasOwn(env, name) && (!given || Object.keys(env).length > 0);
  const variables = Object.entries(earlier['env'] ?? {}).filter(([name]) => isKept(name));
  const dropsGpus = 'gpu' in resources && resources.gpu === undefined;
  const others = Object.entries(earlier['resources'] ?? {}).filter(([name]) => name !== 'gpu' || !dropsGpus);
  const names = [earlier['secrets'] ?? []].flat().filter((name) => !Object.hasOwn(env, name as string));
  return {
    ...earlier,
    resources: others.length > 0 ? Object.fromEntries(others) : undefined,
    env: variables.length > 0 ? Object.fromEntries(variables) : undefined,
    secrets: names.length > 0 ? names : undefined,
  };
}

/** Identifies the folder from which paths are read: by its own path, and for another checkout by the module's path from it. */
function folderOf({ cwd = '.', module }: DeployOptions): string[] {
  const file = String(module).startsWith('file:') ? fileURLToPath(module) : path.resolve(cwd, String(module));
  return [sha256Hex(Buffer.from(path.resolve(cwd))), path.relative(cwd, file).replaceAll(path.sep, '/')];
}

/** The inherited inputs and parts of an environment that may be relative paths. */
function pathsIn({ inputs, environment }: Options): string[] {
  const textsOf = (value: unknown): string[] => (typeof value === 'string' ? [value] : Object.values(value ?? {}).flatMap(textsOf));
  const { conda, pip, npm, lock, bring } = isObject(environment) ? environment : {};
  const files = textsOf([conda, pip, npm, bring]).filter((text) => /^\.|^[^@].*\/|\.[a-z]+$/.test(text));
  return [...textsOf([inputs, lock]), ...files].filter((text) => !path.isAbsolute(text) && !text.includes('://'));
}

/** The options of the new version, and those to store with it. @throws GridError BAD_SPEC, FORBIDDEN */
export async function inherit(
  client: GridClient,
  at: DeploymentAddress,
  given: DeployOptions,
): Promise<{ readonly options: DeployOptions; readonly inheritable: Options }> {
  const earlier = given.reset
    ? null
    : await client
        .inheritedOptions(at)
        .catch((error: unknown) => (error instanceof GridError && error.code === 'NOT_FOUND' ? null : Promise.reject(error)));
  const unset = unsetOf(inheritableOf(withoutReplaced(earlier?.options ?? {}, given)), { ...given });
  const foreign = ONLY_OWN.filter((key) => unset[key] !== undefined && !['false', '{}', '[]'].includes(JSON.stringify(unset[key])));
  if (earlier?.isOwn === false && foreign.length > 0) {
    const named = foreign.map((key) => `${key} ${JSON.stringify(key === 'env' ? Object.keys(unset[key] ?? {}) : unset[key])}`);
    throw new GridError('BAD_SPEC', `someone else deployed version ${earlier.version} with ${named.join(', ')}`, {
      fix: 'these would use your files or rights: repeat them, or drop all earlier options with --reset (in the SDK, `reset`)',
    });
  }
  const folder = folderOf(given);
  const before = earlier?.options['folder'];
  if (Array.isArray(before) && pathsIn(unset).length > 0 && !folder.some((part, n) => part === before[n])) {
    throw new GridError('BAD_SPEC', `version ${earlier?.version} was deployed from another folder, with ${pathsIn(unset).join(', ')}`, {
      fix: `deploy from the folder in which its module was ${before[1]}, or give these paths again`,
    });
  }
  if (earlier !== null && Object.keys(unset).length > 0) given.onInherited?.(unset, earlier.version);
  const env = given.env && Object.fromEntries(Object.entries(given.env).filter(([, value]) => value !== undefined));
  const options = merged({ ...given, env }, unset);
  return { options: options as unknown as DeployOptions, inheritable: { ...inheritableOf(options), folder } };
}
