import { readFileSync } from 'node:fs';
import path from 'node:path';

import { isOlder } from '#contract/environments/system-version.ts';
import { librariesOfNode, systemVersion } from '#runtime/os/node-libraries.ts';
import { visualCppProblem } from '#runtime/os/windows/visual-cpp.ts';

import { type EngineName, installCommand, isEngineInstalled } from './engines.ts';

/** What the prebuilt engines need from the operating system. */

/** The newest symbol versions that the engines import on Linux. A test compares these with the binaries. */
export const NEEDED_VERSIONS = { GLIBC: '2.34', GLIBCXX: '3.4.30' } as const;

let hasOldCxxLibrary: boolean | undefined;

/** The package with a newer C++ library, if the engines `cpu` and `webgpu` cannot use the one that Node has loaded, as on RHEL 9. */
export function cxxRuntime(): EngineName[] {
  if (process.platform !== 'linux') return [];
  hasOldCxxLibrary ??= librariesOfNode()
    .filter((file) => path.basename(file).startsWith('libstdc++.so'))
    .some((file) => !readFileSync(file).includes(`GLIBCXX_${NEEDED_VERSIONS.GLIBCXX}\0`));
  return hasOldCxxLibrary ? ['libstdcxx'] : [];
}

/** What this system lacks for the built-in engine, and an agent cannot install. */
export function systemProblem(): { readonly reason: string; readonly fix: string } | undefined {
  if (process.platform === 'win32') return visualCppProblem();
  const fix = 'upgrade the system, or serve models with --upstream; jobs do not need the engine';
  if (process.platform === 'darwin')
    return isOlder(systemVersion() ?? '', '14') ? { reason: 'the model engine needs macOS 14 or newer', fix } : undefined;
  const glibc = systemVersion();
  if (glibc !== undefined && !isOlder(glibc, NEEDED_VERSIONS.GLIBC)) return undefined;
  return { reason: `the model engine needs glibc ${NEEDED_VERSIONS.GLIBC}, and this system has ${glibc ?? 'another C library'}`, fix };
}

/** Adds the cause and its fix, if they are known, to the message with which the system's loader has refused an engine. */
export function explainLoaderError(message: string): string {
  const problem = systemProblem();
  if (problem !== undefined) return `${problem.reason}: ${problem.fix} (${message})`;
  return cxxRuntime().every(isEngineInstalled)
    ? message
    : `the C++ library is too old: run \`${installCommand('libstdcxx')}\` (${message})`;
}
