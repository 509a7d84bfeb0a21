import { existsSync } from 'node:fs';
import { registerHooks } from 'node:module';
import path from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

import type { ModelEngine } from '#contract/jobs/requirements.ts';

/**
 * The engine's binaries for GPUs. They are larger than all else together and most machines have no use for them, so the lockfile leaves
 * them out; `npm ci` in a folder of agent/engines/ brings them, of the engine's own version and checked by their hashes.
 */

const ENGINES = fileURLToPath(new URL('../../engines/', import.meta.url));

/** The binary for macOS is small and always there. */
export function isInstalled(engine: ModelEngine): boolean {
  return engine === 'metal' || existsSync(binaryOf(engine));
}

export function installCommand(engine: ModelEngine): string {
  return `npm ci --prefix ${path.join(ENGINES, engine)}`;
}

/** The engine looks for them beside itself. From here on this thread finds them where they were brought. */
export function findGpuPackages(): void {
  registerHooks({
    resolve(specifier, context, next) {
      const engine = /^@node-llama-cpp\/[\w-]+-(cuda|vulkan)(-ext)?$/.exec(specifier)?.[1];
      if (engine === undefined) return next(specifier, context);
      return next(specifier, { ...context, parentURL: pathToFileURL(path.join(ENGINES, engine, 'package.json')).href });
    },
  });
}

/** Why the system does not load the binary: it names the library that is missing. Null when that is not the reason. */
export function missingLibrary(engine: ModelEngine): string | null {
  if (engine === 'metal') return null;
  try {
    process.dlopen({ exports: {} }, binaryOf(engine));
  } catch (error) {
    return /^[^:]*: cannot open shared object file/.exec(error instanceof Error ? error.message : '')?.[0] ?? null;
  }
  return null;
}

function binaryOf(engine: ModelEngine): string {
  const system = process.platform === 'win32' ? 'win' : process.platform;
  const name = `${system}-${process.arch}-${engine}`;
  const file = process.platform === 'win32' ? `ggml-${engine}.dll` : `libggml-${engine}.so`;
  return path.join(ENGINES, engine, 'node_modules', '@node-llama-cpp', name, 'bins', name, file);
}
