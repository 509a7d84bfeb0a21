import path from 'node:path';

import { list } from 'tar';

import { CACHE_FOLDER } from '#runtime/programs/locations.js';
import { lockedPackages, NODE_LOCKFILE } from '#runtime/release/locked-packages.ts';
import { PackageCache } from '#runtime/release/package-cache.ts';

/**
 * Files of Node's own build, checked against the lockfile.
 *
 * @param places the name that each file gets, by its path in Node's npm package
 */
export async function nodeFiles(os: string, cpu: string, places: Readonly<Record<string, string>>): Promise<Map<string, Buffer>> {
  const packages = lockedPackages(NODE_LOCKFILE, { os, cpu });
  const cache = new PackageCache(path.join(CACHE_FOLDER, 'node-packages'));
  await cache.fetch(packages);
  const found = new Map<string, Buffer>();
  await list({
    file: cache.find(packages[0]?.sha512 ?? '') ?? '',
    filter: (name) => name in places,
    onEntry: async (entry) => void found.set(places[entry.path] ?? '', Buffer.from(await entry.arrayBuffer())),
  });
  if (found.size !== Object.keys(places).length) throw new Error(`the package of Node lacks one of ${Object.keys(places).join(', ')}`);
  return found;
}
