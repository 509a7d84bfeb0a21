import { existsSync } from 'node:fs';
import { registerHooks } from 'node:module';
import path from 'node:path';
import { pathToFileURL } from 'node:url';

import { engineFolder } from '#agent/engines/engines.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

/** node-llama-cpp's binaries for GPUs. They are larger than everything else together, so they are installed only on request. */

/** The binary for macOS is small, and part of the `cpu` engine. */
export function isInstalled(engine: ModelEngine): boolean {
  return engine === 'metal' || existsSync(binaryOf(engine));
}

/** Makes the current thread resolve the GPU packages in their engine folders, instead of next to node-llama-cpp. */
export function findGpuPackages(): void {
  registerHooks({
    resolve(specifier, context, next) {
      const engine = /^@node-llama-cpp\/[\w-]+-(cuda|vulkan)(-ext)?$/.exec(specifier)?.[1];
      if (engine !== 'cuda' && engine !== 'vulkan') return next(specifier, context);
      return next(specifier, { ...context, parentURL: pathToFileURL(path.join(engineFolder(engine), 'package.json')).href });
    },
  });
}

/** The loader's error if the binary needs a shared library that is missing, and otherwise null. */
export function missingLibrary(engine: ModelEngine): string | null {
  if (engine === 'metal') return null;
  try {
    process.dlopen({ exports: {} }, binaryOf(engine));
  } catch (error) {
    return /^[^:]*: cannot open shared object file/.exec(error instanceof Error ? error.message : '')?.[0] ?? null;
  }
  return null;
}

/** The back end's library, and then its build for an older CUDA runtime. */
export function backEndFiles(engine: 'cuda' | 'vulkan'): string[] {
  const binary = binaryOf(engine);
  if (engine === 'vulkan') return [binary];
  const name = path.basename(path.dirname(binary));
  const extension = path.join(engineFolder(engine), 'node_modules', '@node-llama-cpp', `${name}-ext`);
  return [binary, path.join(extension, 'bins', name, 'fallback', path.basename(binary))];
}

function binaryOf(engine: 'cuda' | 'vulkan'): string {
  const system = process.platform === 'win32' ? 'win' : process.platform;
  const name = `${system}-${process.arch}-${engine}`;
  const file = process.platform === 'win32' ? `ggml-${engine}.dll` : `libggml-${engine}.so`;
  return path.join(engineFolder(engine), 'node_modules', '@node-llama-cpp', name, 'bins', name, file);
}
