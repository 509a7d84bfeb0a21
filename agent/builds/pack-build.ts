import { mkdir, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import type { DriverRequest, Place } from '#agent/drivers/driver.ts';
import { oneLine } from '#agent/drivers/one-line.ts';
import { runConfined } from '#agent/drivers/run-confined.ts';
import type { FolderToPack } from '#runtime/environments/pack-folder.ts';
import type { ImageToPack } from '#runtime/environments/pack-image.ts';
import { ROOT } from '#runtime/programs/locations.js';

import { BuildFailure } from './build-failure.ts';

const MAIN = fileURLToPath(new URL('pack.main.ts', import.meta.url));

/** The outermost `node_modules` that a package is in, which also has its dependencies. */
function packagesAround(name: string): string {
  return createRequire(import.meta.url)
    .resolve(name)
    .replace(/(\/node_modules)\/.*/, '$1');
}

function fixFor(problem: string): string {
  if (/ENOSPC|no space/i.test(problem)) return 'free disk space on the builder';
  return /platform|architecture|linux\/|arm64|amd64/.test(problem)
    ? 'choose an image for that platform, or set constraints.arch to the image’s'
    : 'choose other packages or another image';
}

/**
 * Writes the archive to `options.output`, which exists. The packer reads what packages and images control, so it is confined too.
 *
 * @throws BuildFailure
 */
export async function packBuild(place: Place, request: DriverRequest, folder: string, options: FolderToPack | ImageToPack): Promise<void> {
  const cwd = path.join(folder, 'pack');
  const file = path.join(cwd, 'options.json');
  await mkdir(cwd);
  await writeFile(file, JSON.stringify(options));
  const code = [MAIN, path.join(ROOT, 'package.json'), path.join(ROOT, 'runtime'), ...['zod', 'tar'].map(packagesAround)];
  const reads = [...new Set(code), 'folder' in options ? options.folder : options.ociLayout];
  const program = { file: process.execPath, args: ['--no-warnings', MAIN, file], cwd, reads, writes: [cwd, options.output] };
  const {
    code: exitCode,
    because,
    how,
    stderr,
    machineFailed,
  } = await runConfined(place, program, request, (child) => child.stdout?.resume());
  if (exitCode === 0 && because === undefined) return;
  const problem = oneLine(stderr.slice(-1000), 1000) || `the packer ended with ${how}`;
  throw new BuildFailure(because ?? `${problem}. Fix: ${fixFor(problem)}`, because === undefined && machineFailed);
}
