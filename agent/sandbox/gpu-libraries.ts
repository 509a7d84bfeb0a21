import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';

/** Finds the libraries of NVIDIA's driver, and NVRTC. Everything else, such as the CUDA runtime, comes with a job. */

type Environment = Readonly<Record<string, string | undefined>>;

const LINUX_NAME = /^lib(cuda|cudadebugger|nvcuvid|nvoptix|nvidia-[\w-]+|nvrtc|nvrtc-builtins|dxcore)\.so[\d.]*$/;
const WINDOWS_NAME = /^nvrtc(-builtins)?64_[\d_]+\.dll$/i;

/** The first file of each name, in the order in which the loader searches. */
export function findGpuLibraries(environment: Environment, hasNvidia: boolean): string[] {
  const files = process.platform === 'win32' ? windowsLibraries(environment) : linuxLibraries(environment, hasNvidia);
  const existing = files.filter((file) => path.isAbsolute(file) && existsSync(file));
  return existing.filter((file, n) => existing.findIndex((other) => path.basename(other) === path.basename(file)) === n);
}

/** The driver itself is in the system's folder. */
function windowsLibraries({ CUDA_PATH: toolkit }: Environment): string[] {
  if (toolkit === undefined) return [];
  return [path.join(toolkit, 'bin'), path.join(toolkit, 'bin', 'x64')].flatMap((folder) => filesIn(folder, WINDOWS_NAME));
}

function linuxLibraries({ LD_LIBRARY_PATH: folders = '' }: Environment, hasNvidia: boolean): string[] {
  const own = folders.split(':').flatMap((folder) => filesIn(folder, LINUX_NAME));
  if (!hasNvidia) return own;
  const listing = spawnSync('/sbin/ldconfig', ['-p'], { encoding: 'utf8', timeout: 5000 });
  return [...own, ...parseLoaderCache(listing.stdout ?? ''), ...filesIn('/usr/local/cuda/lib64', LINUX_NAME)];
}

/** The 64-bit GPU libraries in the output of `ldconfig -p`. */
export function parseLoaderCache(listing: string): string[] {
  const entries = listing.matchAll(/^\s*(\S+) \(libc6,(?:x86-64|AArch64)[^)]*\) => (.+)$/gm);
  return Array.from(entries).flatMap(([, name = '', file = '']) => (LINUX_NAME.test(name) ? [file] : []));
}

/** Empty if the folder is missing, or if a security policy forbids listing it. */
export function filesIn(folder: string, name: RegExp): string[] {
  return ifPossible(() => readdirSync(folder).flatMap((each) => (name.test(each) ? [path.join(folder, each)] : []))) ?? [];
}
