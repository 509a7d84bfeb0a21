import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { KNOWN_SOURCES } from '#agent/drivers/kernel/known-kernel.ts';
import { ROOT } from '#runtime/programs/locations.js';

/** Builds the doubles of the CUDA driver and of the Objective-C runtime. They need gcc and g++. */

const run = promisify(execFile);
const HERE = import.meta.dirname;

/** The prefix of conda-forge's CUDA packages (docs/internals/testing.md). */
const TOOLKIT = process.env['CORPGRID_CUDA_TOOLKIT'] ?? '/usr/local/cuda';
const TARGET = path.join(TOOLKIT, 'targets', process.arch === 'x64' ? 'x86_64-linux' : 'sbsa-linux');
export const PTXAS = path.join(TOOLKIT, 'bin', 'ptxas');
export const NVRTC_FOLDER = path.join(TARGET, 'lib');

async function build(folder: string, language: 'cu' | 'metal', double: string, library: string, flags: string[]): Promise<string> {
  const [own, kernels, output] = [`${double}.o`, `${language}.o`, library].map((name) => path.join(folder, name)) as [
    string,
    string,
    string,
  ];
  await writeFile(path.join(folder, `known.${language}`), KNOWN_SOURCES[language]);
  const common = ['-c', '-fPIC', '-O1', ...flags, ...[HERE, folder, path.join(ROOT, 'examples')].map((each) => `-I${each}`)];
  await run('gcc', [...common, '-std=c23', '-Wall', '-Wextra', '-Werror', '-o', own, path.join(HERE, `${double}.c`)]);
  await run('g++', [...common, '-std=c++23', '-Wno-attributes', '-o', kernels, path.join(HERE, 'cpu-kernels.cpp')]);
  await run('gcc', ['-shared', '-Wl,-Bsymbolic', '-o', output, own, kernels, '-lm']);
  return output;
}

/** Puts libcuda.so.1 into the folder, for LD_LIBRARY_PATH. */
export function buildCudaDouble(folder: string): Promise<string> {
  return build(folder, 'cu', 'cuda-driver', 'libcuda.so.1', ['-isystem', path.join(TARGET, 'include')]);
}

/** Returns the library, which stands for both the runtime and the framework. */
export function buildMetalDouble(folder: string): Promise<string> {
  return build(folder, 'metal', 'objc-runtime', 'libobjc-double.so', ['-DMETAL']);
}
