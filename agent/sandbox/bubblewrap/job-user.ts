import { statSync, writeFileSync } from 'node:fs';

import { readKernelFile } from '#runtime/os/processes.ts';

/** The user and group id that jobs have inside a sandbox: `nobody`. */
export const JOB_USER = 65_534;

/**
 * Whether commands run as the machine's own `nobody` and not as the agent's user. That is so for an agent that is root, except in a user
 * namespace without that id, where root normally stands for an ordinary user.
 */
export function switchesUser(): boolean {
  return process.getuid?.() === 0 && isMapped('uid_map', JOB_USER) && isMapped('gid_map', JOB_USER);
}

function isMapped(map: 'uid_map' | 'gid_map', id: number): boolean {
  const ranges = readKernelFile(`/proc/self/${map}`).matchAll(/(\d+) +\d+ +(\d+)/g);
  return [...ranges].some(([, first, count]) => id >= Number(first) && id < Number(first) + Number(count));
}

/** The groups, such as `render`, through which an unprivileged user may open these devices. */
export function groupsOf(devices: readonly string[]): number[] {
  const groups = new Set(devices.map((device) => statSync(device).gid));
  return [...groups].filter((group) => group !== 0 && group !== JOB_USER && isMapped('gid_map', group));
}

/** Maps root, which mounts the agent's private folders, and the job's ids into the new user namespace of this process. */
export function mapUsers(pid: number, groups: readonly number[]): void {
  const identity = (ids: readonly number[]): string => ids.map((id) => `${id} ${id} 1\n`).join('');
  writeFileSync(`/proc/${pid}/uid_map`, identity([0, JOB_USER]));
  writeFileSync(`/proc/${pid}/gid_map`, identity([0, JOB_USER, ...groups]));
}
