import { existsSync, lstatSync, readlinkSync } from 'node:fs';

import { MIB } from '#contract/primitives.ts';

import type { ConfinedProgram } from '../sandbox.ts';

/** Of util-linux, which every distribution has. It is seen inside the sandbox too. */
export const PRLIMIT = '/usr/bin/prlimit';

/** Counted inside the sandbox alone, from Linux 5.14 on; before, with all that its user runs. Not of root. */
export const MOST_THREADS = 4096;

/** Most of it is only reserved, and a table of pages for all of it takes 128 MiB. */
const ADDRESSES = 64 * 1024 * MIB;
const STACK = 8 * MIB;
const OPEN_FILES = 256;

/**
 * What the system lets one process take. It may start no other, so this bounds all of them. `data` counts all private memory that may be written to; other
 * memory the filter for system calls and the missing /dev/zero keep from it. What it wrote and then locked is not counted: `watch-program.ts`.
 */
export function limitsOf({ memoryMiB, fileMiB }: NonNullable<ConfinedProgram['bounds']>): readonly string[] {
  // One byte more tells an output that is too large from one that just fits.
  const limits = {
    core: 0,
    nofile: OPEN_FILES,
    stack: STACK,
    as: Math.max(ADDRESSES, 2 * memoryMiB * MIB),
    data: memoryMiB * MIB,
    fsize: fileMiB * MIB + 1,
  };
  return Object.entries(limits).map(([name, most]) => `--${name}=${most}`);
}

const LINKED = ['/bin', '/sbin', '/lib', '/lib32', '/lib64'];
const SETTINGS = ['/etc/ld.so.cache', '/etc/alternatives'];
/** People keep things of their own there. */
const LOCAL = '/usr/local';

/** Whether native programs see the file without being given it. */
export function isOfSystem(file: string): boolean {
  return ['/usr', ...LINKED].some((folder) => file.startsWith(`${folder}/`)) && !file.startsWith(`${LOCAL}/`);
}

/**
 * The programs and libraries of this machine's system, which are the same for whoever has the same system. `first` is for bubblewrap before all other
 * files, `last` behind them.
 */
export function systemForPrograms(): { readonly first: readonly string[]; readonly last: readonly string[] } {
  const folders = LINKED.filter((folder) => existsSync(folder)).flatMap((folder) =>
    lstatSync(folder).isSymbolicLink() ? ['--symlink', readlinkSync(folder), folder] : ['--ro-bind', folder, folder],
  );
  const settings = SETTINGS.filter((file) => existsSync(file)).flatMap((file) => ['--ro-bind', file, file]);
  const hasLocal = existsSync(LOCAL);
  // Memory that is mapped from it belongs to nobody's limit.
  const withoutZero = ['--ro-bind', '/dev/null', '/dev/zero'];
  const environment = ['--setenv', 'PATH', '/usr/bin:/bin', '--setenv', 'LANG', 'C.UTF-8', '--setenv', 'HOME', '/'];
  return {
    first: ['--ro-bind', '/usr', '/usr', ...(hasLocal ? ['--tmpfs', LOCAL] : []), ...folders, ...settings, ...withoutZero, ...environment],
    last: hasLocal ? ['--remount-ro', LOCAL] : [],
  };
}
