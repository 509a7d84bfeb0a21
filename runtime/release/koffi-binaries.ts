import { globSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';

import { koffiFolders } from '#runtime/os/koffi.ts';
import { CACHE_FOLDER, IS_CLONE, ROOT } from '#runtime/programs/locations.js';

import { lockedPackages } from './locked-packages.ts';
import { PackageCache } from './package-cache.ts';

/**
 * koffi, which calls native libraries, has one binary per platform. npm installs only one, but an agent package needs all. CorpGrid's npm
 * package contains them; a clone of the repository downloads them once, and checks them against its lockfile.
 */

/** The folder of the binaries in CorpGrid's npm package, relative to its root. They are never loaded from there, so each is gzipped. */
export const KOFFI_BINARIES = 'runtime/release/koffi';

const PACKAGE_NAME = /^@koromix\/koffi-(?:linux|darwin|win32)-(?:x64|arm64)$/;
const BINARY = '*/koffi.node{,.gz}';
/** A machine that joins waits this long at most for a coordinator that cannot reach a registry. */
const DOWNLOAD_MS = 30_000;

/** The contents of each binary, keyed by its path in koffi's layout, such as `win32_x64/koffi.node`. */
export type KoffiBinaries = ReadonlyMap<string, Buffer>;

/** The binaries of all supported platforms. @throws if a clone cannot download them */
export async function allKoffiBinaries(): Promise<KoffiBinaries> {
  if (!IS_CLONE) {
    const packed = await binariesIn([path.join(ROOT, KOFFI_BINARIES)]);
    if (packed.size === 0) throw new Error(`this installation lacks ${KOFFI_BINARIES}`);
    return packed;
  }
  const packages = lockedPackages(path.join(ROOT, 'package-lock.json')).filter(({ name }) => PACKAGE_NAME.test(name));
  const cache = new PackageCache(path.join(CACHE_FOLDER, 'koffi'));
  const timer = setTimeout(() => void cache.close(), DOWNLOAD_MS);
  await cache.fetch(packages).finally(() => clearTimeout(timer));
  const { list } = await import('tar');
  const binaries = new Map<string, Buffer>();
  for (const { sha512 } of packages) {
    await list({
      file: cache.find(sha512) ?? '',
      filter: (name) => name.endsWith('/koffi.node'),
      onEntry: async (entry) => void binaries.set(entry.path.replace(/^package\//, ''), Buffer.from(await entry.arrayBuffer())),
    });
  }
  return binaries;
}

/** The binaries that npm installed for this machine. */
export function ownKoffiBinaries(): Promise<KoffiBinaries> {
  return binariesIn(koffiFolders());
}

async function binariesIn(folders: readonly string[]): Promise<KoffiBinaries> {
  const binaries = new Map<string, Buffer>();
  for (const cwd of folders) {
    for (const name of globSync(BINARY, { cwd })) {
      const bytes = await readFile(path.join(cwd, name));
      binaries.set(`${path.dirname(name)}/koffi.node`, name.endsWith('.gz') ? await promisify(gunzip)(bytes) : bytes);
    }
  }
  return binaries;
}
