import { execFile } from 'node:child_process';
import { lstatSync, statSync } from 'node:fs';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { ifPossible } from '#runtime/errors.ts';
import type { DebianPackage } from '#runtime/os/debian-packages.ts';
import { clientCache } from '#runtime/programs/locations.js';

import type { Packing } from '../pack/packing.ts';
import type { FoundFile } from '../pack/walk-files.ts';
import { foundFile } from '../pack/found-file.ts';
import type { SystemTree } from './system-tree.ts';

const TIMEOUT_MS = 120_000;
const RETRY_AFTER_MS = 3_600_000;
/** Mirrors drop a version when an update replaces it. */
const EXTRACT =
  '{ apt-get download "$1=$2" || apt-get download "$1"; } && dpkg-deb --fsys-tarfile ./*.deb | tar -x --no-same-owner ./etc && mv -T etc ../etc';

/** Unpacks the package's /etc into `folder`, unless it is there or an attempt has failed recently. */
async function fetchSettings({ name, architecture, version }: DebianPackage, folder: string): Promise<void> {
  const statsOf = (entry: string): { readonly mtimeMs: number } | undefined => ifPossible(() => statSync(path.join(folder, entry)));
  if (statsOf('etc') !== undefined || (statsOf('failed')?.mtimeMs ?? 0) > Date.now() - RETRY_AFTER_MS) return;
  await mkdir(folder, { recursive: true });
  const cwd = await mkdtemp(path.join(folder, 'download-'));
  try {
    await promisify(execFile)('/bin/sh', ['-c', EXTRACT, 'sh', `${name}:${architecture}`, version], { cwd, timeout: TIMEOUT_MS });
  } catch (error) {
    await writeFile(path.join(folder, 'failed'), String(error));
  } finally {
    await rm(cwd, { recursive: true, force: true });
  }
}

/**
 * A changed file in /etc may hold a password and is never sent, but a program may not start without it, as Java without java.security.
 * This returns the packages' own versions of such files, as far as apt can download them.
 */
export async function shippedSettings(packing: Packing, packages: Iterable<DebianPackage>, tree: SystemTree): Promise<FoundFile[]> {
  const files: FoundFile[] = [];
  for (const owner of packages) {
    const folder = path.join(clientCache('shipped-settings'), `${owner.name}_${owner.version}`);
    for (const { path: file } of owner.configurationFiles) {
      if (!tree.refused.has(file) || files.some((other) => `/${other.path}` === file)) continue;
      packing.options.onProgress?.(`getting the original of ${file}`);
      await fetchSettings(owner, folder).catch(() => undefined);
      const location = path.join(folder, file);
      const stats = ifPossible(() => lstatSync(location));
      if (stats?.isFile()) {
        files.push(foundFile(file.slice(1), location, stats));
        tree.refuse(file, 'is changed or private here, so shards get the package’s original from apt');
      } else tree.refuse(file, `is changed or private here, and \`apt-get download ${owner.name}\` did not provide the original`);
    }
  }
  return files;
}
