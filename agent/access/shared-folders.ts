import { type ChildProcess, spawn } from 'node:child_process';

import type { Scheduler } from '#runtime/actor/host.ts';

/**
 * Checks shared folders in a child process. On a network file system whose server is gone, every call on a path blocks, and would take one
 * of the agent's few I/O threads for ever. So the agent itself never touches these paths.
 */

export const CHECK_SECONDS = 10;

export interface SharedFolder {
  /** Jobs find the folder at /data/NAME. */
  readonly name: string;
  readonly path: string;
  readonly tenants: readonly string[];
}

/** `path` is without symbolic links. */
export type FolderState = { readonly state: 'ready'; readonly path: string } | { readonly state: 'missing' | 'hanging' };

export const FOLDER_PROBLEMS = {
  missing: 'is not a folder that the agent can read',
  hanging: `does not respond within ${CHECK_SECONDS} s`,
} as const;

function startCheck(folder: string): ChildProcess {
  const script = 'cd -P -- "$1" && test -r . && pwd -P';
  return spawn('/bin/sh', ['-c', script, 'sh', folder], { env: {}, cwd: '/', stdio: ['ignore', 'pipe', 'ignore'] });
}

/** A folder has at most one check in progress. A check that cannot be killed keeps reporting `hanging` until it has ended. */
export function createFolderCheck(scheduler: Pick<Scheduler, 'after'>, start = startCheck): (folder: string) => Promise<FolderState> {
  const running = new Map<string, Promise<FolderState>>();

  function check(folder: string, resolve: (state: FolderState) => void): void {
    const child = start(folder);
    const chunks: Buffer[] = [];
    child.stdout?.on('data', (chunk: Buffer) => chunks.push(chunk));
    const timer = scheduler.after(CHECK_SECONDS * 1000, () => {
      resolve({ state: 'hanging' });
      child.kill('SIGKILL');
      child.stdout?.destroy();
      child.unref();
    });
    const finish = (code: unknown): void => {
      timer.cancel();
      running.delete(folder);
      resolve(code === 0 ? { state: 'ready', path: Buffer.concat(chunks).toString().slice(0, -1) } : { state: 'missing' });
    };
    child.once('error', finish).once('close', finish);
  }

  return (folder) => {
    const state = running.get(folder) ?? new Promise<FolderState>((resolve) => check(folder, resolve));
    running.set(folder, state);
    return state;
  };
}

/** These folders contain devices, the sockets of services, or other processes. */
const SYSTEM_FOLDERS = ['/proc', '/sys', '/dev', '/run/user'];

/** Whether `inner` is `outer` or lies below it. */
export function contains(outer: string, inner: string): boolean {
  return `${inner}/`.startsWith(outer === '/' ? outer : `${outer}/`);
}

/** Why this folder must not be shared; null if it may. Both paths are without symbolic links. */
export function sharingProblem(folder: string, stateFolder: string): string | null {
  const overlaps = (other: string): boolean => contains(folder, other) || contains(other, folder);
  if (overlaps(stateFolder)) return 'overlaps the agent’s state folder, which holds its key and the files of other tenants';
  const system = SYSTEM_FOLDERS.find(overlaps);
  return system === undefined ? null : `overlaps ${system}`;
}
