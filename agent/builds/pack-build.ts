import { mkdir, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import type { PreparedAttempt, DriverSetup } from '#agent/drivers/driver.ts';
import { runConfined } from '#agent/drivers/run-confined.ts';
import type { FolderToPack } from '#runtime/environments/pack-folder.ts';
import type { ImageToPack } from '#runtime/environments/pack-image.ts';
import { ROOT } from '#runtime/programs/locations.js';

import { BuildFailure, explainPackFailure } from './build-failure.ts';
import { keepArchive, linkEarlierArchives } from './layers/earlier-archives.ts';

const MAIN = fileURLToPath(new URL('pack.main.ts', import.meta.url));
/** With the default heap, the buffers of the packs cause a full garbage collection for every 25 MB. */
const NODE_OPTIONS = ['--no-warnings', '--initial-old-space-size=256'];

/** The outermost `node_modules` that a package is in, which also has its dependencies. */
function packagesAround(name: string): string {
  return createRequire(import.meta.url)
    .resolve(name)
    .replace(/(\/node_modules)\/.*/, '$1');
}

/**
 * Writes the archive to `options.output`, which exists. The packer reads what packages and images control, so it is confined too.
 *
 * @throws BuildFailure
 */
export async function packBuild(
  place: DriverSetup,
  request: PreparedAttempt,
  folder: string,
  options: FolderToPack | ImageToPack,
): Promise<void> {
  const cwd = path.join(folder, 'pack');
  const file = path.join(cwd, 'options.json');
  await mkdir(cwd);
  const cache = request.buildCache;
  const archives = path.join(folder, 'earlier');
  await writeFile(file, JSON.stringify({ ...options, earlier: cache && (await linkEarlierArchives(cache, archives)) }));
  const code = [MAIN, path.join(ROOT, 'package.json'), path.join(ROOT, 'runtime'), ...['zod', 'tar'].map(packagesAround)];
  const reads = [...new Set(code), 'folder' in options ? options.folder : options.ociLayout, ...(cache ? [archives] : [])];
  const program = { file: process.execPath, args: [...NODE_OPTIONS, MAIN, file], cwd, reads, writes: [cwd, options.output] };
  const ended = await runConfined(place, program, request, (child) => child.stdout?.resume());
  const { because, how, stderr, machineFailed } = ended;
  if (ended.code === 0 && because === undefined) return cache && keepArchive(cache, options.output, path.join(folder, 'kept'));
  if (because !== undefined) throw new BuildFailure(because);
  request.log?.('stderr', Buffer.from(stderr));
  throw new BuildFailure(explainPackFailure(stderr, how), machineFailed);
}
