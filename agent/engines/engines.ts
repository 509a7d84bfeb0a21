import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { CACHE_FOLDER, IS_CLONE, ROOT } from '#runtime/programs/locations.js';
import { lockedPackages } from '#runtime/release/locked-packages.ts';
import { type PinnedBuild, pinnedBuilds } from '#runtime/release/pinned-archives.ts';

/**
 * The native packages that are not dependencies of the npm package. Each has an npm lockfile or an archives.json in a folder beside this
 * file. `cpu` is node-llama-cpp. An agent installs each when a model first needs it, and `webgpu` only on request.
 */
export const CUDA_RUNTIMES = ['cuda-12', 'cuda-13'] as const;
/** In the order of preference. On Linux, the first is tested, the second is the newest, and the third is large and slow on a CPU. */
export const SERVERS = ['llama-server', 'llama-server-new', 'llama-server-mkl'] as const;
const FROM_ARCHIVES = [...SERVERS, ...CUDA_RUNTIMES, 'libstdcxx'] as const;
export const ENGINES = ['cpu', 'cuda', 'vulkan', 'webgpu', ...FROM_ARCHIVES, 'onnx'] as const;
export type EngineName = (typeof ENGINES)[number];

export const SERVER_PROGRAM = process.platform === 'win32' ? 'llama-server.exe' : 'llama-server';

export function isFromNpm(engine: EngineName): boolean {
  return !FROM_ARCHIVES.some((name) => name === engine);
}

/** The file with the engine's hashes. @param release the folder of this or another release */
export function pinsOf(engine: EngineName, release = ROOT): string {
  return path.join(release, 'agent/engines', engine, isFromNpm(engine) ? 'package-lock.json' : 'archives.json');
}

/** For an engine that is not from npm: its build for this machine. */
export function buildOf(engine: EngineName, release?: string): PinnedBuild | undefined {
  return pinnedBuilds(pinsOf(engine, release)).find(({ platform }) => platform === `${process.platform}-${process.arch}`);
}

function folderIn(release: string, engine: EngineName): string {
  if (IS_CLONE && isFromNpm(engine)) return engine === 'cpu' && hasEngineAsDependency() ? ROOT : path.join(import.meta.dirname, engine);
  const pins = readFileSync(pinsOf(engine, release));
  return path.join(CACHE_FOLDER, 'engines', `${engine}-${createHash('sha256').update(pins).digest('hex').slice(0, 12)}`);
}

/** In the cache, each version of an engine has its own folder. */
export function engineFolder(engine: EngineName): string {
  return folderIn(ROOT, engine);
}

/** The subfolder that exists once the engine is installed. conda-forge's programs look for their libraries in `../lib`. */
export function engineFiles(engine: EngineName, release = ROOT): string {
  return path.join(folderIn(release, engine), isFromNpm(engine) ? 'node_modules' : 'lib');
}

/** A clone has node-llama-cpp among its development dependencies. */
export function hasEngineAsDependency(): boolean {
  return IS_CLONE && existsSync(path.join(ROOT, 'node_modules', 'node-llama-cpp'));
}

/** npm drops an optional package after any error, and still succeeds. Returns their folders, relative to the parent of `files`. */
export function droppedPackages(engine: EngineName, release = ROOT, files = engineFiles(engine, release)): string[] {
  if (!isFromNpm(engine) || (engine === 'cpu' && hasEngineAsDependency())) return [];
  const packages = lockedPackages(pinsOf(engine, release), { os: process.platform, cpu: process.arch });
  return packages.flatMap(({ folder, optional }) => (optional && !existsSync(path.join(files, '..', folder)) ? folder : []));
}

export function isEngineInstalled(engine: EngineName): boolean {
  return isInstalledFor(ROOT, engine);
}

export function isInstalledFor(release: string, engine: EngineName): boolean {
  return existsSync(engineFiles(engine, release)) && droppedPackages(engine, release).length === 0;
}

export function installCommand(engine: EngineName): string {
  return `corpgrid engines install ${engine}`;
}
