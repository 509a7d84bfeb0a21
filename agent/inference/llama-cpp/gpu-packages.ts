import { existsSync } from 'node:fs';
import { registerHooks } from 'node:module';
import path from 'node:path';
import { pathToFileURL } from 'node:url';

import { engineFolder } from '#agent/engines/engines.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';
import { loadKoffi } from '#runtime/os/koffi.ts';

/** node-llama-cpp's binaries for GPUs. They are larger than everything else together, so they are installed only where a GPU needs them. */

/** The binary for macOS is small, and part of the `cpu` engine. */
export function isInstalled(engine: ModelEngine): boolean {
  return engine === 'metal' || existsSync(binaryOf(engine));
}

/** Whether node-llama-cpp publishes this binary for this machine. */
export function isPublished(engine: ModelEngine): boolean {
  return process.platform === 'darwin' ? engine === 'metal' && process.arch === 'arm64' : engine !== 'metal' && process.arch === 'x64';
}

/** Apple silicon has only the binary with Metal, which computes on the CPU if it gets no layers. */
export function binaryFor(gpu: ModelEngine | false): ModelEngine | false {
  return isPublished('metal') ? 'metal' : gpu;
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
  const base = path.join(path.dirname(binaryOf(engine)), 'libggml-base.so');
  // Load ggml's base library first, because the build for the older CUDA runtime has no copy of it in its folder.
  if (existsSync(base)) loadKoffi().load(base);
  const missing = backEndFiles(engine).map((file) => {
    try {
      process.dlopen({ exports: {} }, file);
    } catch (error) {
      return /^[^:]*: cannot open shared object file/.exec(error instanceof Error ? error.message : '')?.[0] ?? null;
    }
    return null;
  });
  // CUDA has builds for two runtimes, and it is enough if one of them loads.
  return missing.includes(null) ? null : (missing.find((text) => !text?.startsWith('libcudart')) ?? missing[0] ?? null);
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
