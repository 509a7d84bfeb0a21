import { GridError } from '#runtime/errors.ts';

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
  const unset = unsetOf(inheritableOf(earlier?.options ?? {}), { ...given });
  const foreign = ONLY_OWN.filter((key) => unset[key] !== undefined && !['false', '{}', '[]'].includes(JSON.stringify(unset[key])));
  if (earlier?.isOwn === false && foreign.length > 0) {
    const named = foreign.map((key) => `${key} ${JSON.stringify(key === 'env' ? Object.keys(unset[key] ?? {}) : unset[key])}`);
    throw new GridError('BAD_SPEC', `someone else deployed version ${earlier.version} with ${named.join(', ')}`, {
      fix: 'these would use your files or rights: repeat them, or drop all earlier options with --reset (in the SDK, `reset`)',
    });
  }
  if (earlier !== null && Object.keys(unset).length > 0) given.onInherited?.(unset, earlier.version);
  const options = merged({ ...given }, unset);
  return { options: options as unknown as DeployOptions, inheritable: inheritableOf(options) };
}
