import { GridError } from '#runtime/errors.ts';

import type { DeploymentAddress } from '../client/api/deployments.ts';
import type { GridClient } from '../client/grid-client.ts';
import type { DeployOptions } from './deployments.ts';

/** A new version inherits the options of the current one. Objects are merged by their keys, and any other value is replaced. */

type Options = Readonly<Record<string, unknown>>;

const INHERITED =
  'environment inputs env secrets network mounts limits resources constraints priority maxParallel copies watch worker retryForSeconds'.split(
    ' ',
  );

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
  // These can name local files, which a colleague must not be able to make this client upload.
  const path = ['inputs', 'environment'].find((key) => Boolean(unset[key]));
  if (earlier?.isOwn === false && path !== undefined) {
    throw new GridError('BAD_SPEC', `someone else deployed version ${earlier.version} with ${path} ${JSON.stringify(unset[path])}`, {
      fix: 'it may name your files, so it is not inherited: repeat it, or drop all earlier options with --reset (in the SDK, `reset`)',
    });
  }
  if (earlier !== null && Object.keys(unset).length > 0) given.onInherited?.(unset, earlier.version);
  const options = merged({ ...given }, unset);
  return { options: options as unknown as DeployOptions, inheritable: inheritableOf(options) };
}
