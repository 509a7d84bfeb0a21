import { execFile } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import { promisify } from 'node:util';

import { systemFiles } from '../bubblewrap/system-view.ts';
import type { TreeOptions } from '../process-tree.ts';

/** The Landlock ruleset of a command. The bits are those of linux/landlock.h. */

const EXECUTE = 0x1;
const WRITE_FILE = 0x2;
const READ_FILE = 0x4;
const READ_DIR = 0x8;
const REMOVE_FILE = 0x20;
const MAKE_REG = 0x100;
const TRUNCATE = 0x4000;
const ALL_OF_ABI_2 = 0x3fff;
const RESOLVE_UNIX = 0x10000;
const BIND_AND_CONNECT = 3;
const SOCKETS_AND_SIGNALS = 3;
const CHANGE = READ_FILE | WRITE_FILE | TRUNCATE;

/**
 * The first ABI that restricts each of these. ABI 1 is not used: it forbids every move of a file to another folder, which many programs
 * need.
 */
export const SINCE = { files: 2, truncation: 3, ports: 4, signals: 6, socketFiles: 9 } as const;

/** Landlock keeps a command from the memory, variables and descriptors of other processes in /proc. */
const MACHINE = ['/proc', '/sys/devices/system', '/sys/fs/cgroup', '/sys/kernel/mm'];
/** Landlock cannot hide a file, and programs that tolerate missing settings files fail if access to them is denied. */
const SETTINGS = 'passwd group hosts nsswitch.conf localtime timezone debian_version lsb-release crypto-policies'
  .split(' ')
  .map((name) => `/etc/${name}`);
const DEVICES = ['null', 'zero', 'full', 'random', 'urandom', 'tty'].map((name) => `/dev/${name}`);

/** The version of this kernel's Landlock, or 0 if it has none that is usable. */
export async function landlockAbi([perl = '', ...args]: readonly string[]): Promise<number> {
  // Call 444 is landlock_create_ruleset, which returns the version for the flag 1.
  // A container's filter may kill a process for this call.
  const { stdout } = await promisify(execFile)(perl, [...args, '-e', 'print syscall 444, 0, 0, 1'], { env: {} }).catch(() => ({
    stdout: '',
  }));
  return Number(stdout) >= SINCE.files ? Number(stdout) : 0;
}

/** The arguments of `apply_landlock` in supervisor.pl. */
export function rulesetOf(
  abi: number,
  reads: readonly string[],
  writes: readonly string[],
  port = 0,
  { settings, gpus }: Pick<TreeOptions, 'settings' | 'gpus'> = {},
): (string | number)[] {
  if (abi === 0) return [];
  const handled = ALL_OF_ABI_2 | (abi >= SINCE.truncation ? TRUNCATE : 0) | (abi >= SINCE.socketFiles ? RESOLVE_UNIX : 0);
  const allow = (rights: number, files: readonly string[]): (string | number)[] =>
    files
      .filter((file) => existsSync(file))
      .flatMap((file) => [file, rights & handled & (statSync(file).isDirectory() ? handled : EXECUTE | CHANGE)]);
  return [
    handled,
    abi >= SINCE.ports ? BIND_AND_CONNECT : 0,
    abi >= SINCE.signals ? SOCKETS_AND_SIGNALS : 0,
    port,
    ...allow(EXECUTE | READ_FILE | READ_DIR, [...systemFiles(), ...MACHINE, ...SETTINGS, ...reads]),
    ...(settings?.files ?? []).flatMap((file) => [file, EXECUTE | READ_FILE]),
    ...(settings?.folders ?? []).flatMap((folder) => [folder, READ_DIR]),
    ...allow(CHANGE, [...DEVICES, ...(gpus?.devices ?? [])]),
    ...allow(READ_FILE | READ_DIR, gpus === undefined ? [] : ['/sys']),
    ...allow(READ_DIR, gpus === undefined ? [] : ['/dev/dri']),
    // CUDA does not start unless it can name its threads in /proc/self, and a rule cannot name the folders of future processes.
    ...allow(CHANGE, gpus?.devices.some((file) => /\/(nvidiactl|dxg)$/.test(file)) === true ? ['/proc'] : []),
    // The C library keeps semaphores there, which Python's multiprocessing needs. A command cannot list the folder.
    ...allow(CHANGE | MAKE_REG | REMOVE_FILE, ['/dev/shm']),
    ...allow(handled, writes),
  ];
}
