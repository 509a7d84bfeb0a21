import { cp, symlink } from 'node:fs/promises';
import path from 'node:path';

import { ROOT } from '#runtime/programs/locations.js';

/** Copies the sources into `root`. Without the lockfile they are no clone, so they have no engine. */
export async function newInstallation(root: string, folders = ['agent', 'bin', 'contract', 'runtime', 'sdk']) {
  const options = { recursive: true, filter: (file: string) => path.basename(file) !== 'node_modules' };
  await Promise.all(['package.json', ...folders].map((name) => cp(path.join(ROOT, name), path.join(root, name), options)));
  await symlink(path.join(ROOT, 'node_modules'), path.join(root, 'node_modules'));
  return { program: path.join(root, 'bin/corpgrid.ts'), environment: { CORPGRID_CACHE_DIR: path.join(root, 'cache') } };
}
