import path from 'node:path';

import { CUDA_RUNTIMES, engineFiles, hasEngineAsDependency, isEngineInstalled } from '#agent/engines/engines.ts';
import { CACHE_FOLDER, IS_CLONE } from '#runtime/programs/locations.js';

/** The Node flags of a process or thread that imports node-llama-cpp. */
export function engineFlags(): string[] {
  return hasEngineAsDependency() ? [] : ['--import', new URL('./find-engine.main.ts', import.meta.url).href];
}

/**
 * Adds what such a process needs to its environment. It does not get the user's home directory, but node-llama-cpp fails without one for a user
 * who has no account, and GPU drivers write their caches there.
 */
export function engineEnvironment(given: Readonly<Record<string, string>>): Record<string, string> {
  const search = process.platform === 'win32' ? 'PATH' : 'LD_LIBRARY_PATH';
  const folders = [...runtimeFolders(), given[search] ?? ''].filter((folder) => folder !== '');
  const cache = IS_CLONE ? {} : { CORPGRID_CACHE_DIR: CACHE_FOLDER, HOME: CACHE_FOLDER };
  return { ...given, ...cache, ...(folders.length > 0 && { [search]: folders.join(path.delimiter) }) };
}

/** The installed runtimes of CUDA and C++. */
export function runtimeFolders(): string[] {
  return [...CUDA_RUNTIMES, 'libstdcxx' as const].filter(isEngineInstalled).map((runtime) => engineFiles(runtime));
}
