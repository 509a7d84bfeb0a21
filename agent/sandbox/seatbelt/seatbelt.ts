import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';

import { MIB } from '#contract/primitives.ts';
import { librariesOfNode } from '#runtime/os/node-libraries.ts';
import { lowerPriority } from '#runtime/os/priority.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

import { DEFAULT_MEMORY_MIB, type Sandbox } from '../sandbox.ts';
import { openSingleUseTree, type TreeFolders, type TreeSystem } from '../single-use-tree.ts';
import { startCommand } from './command.ts';
import { runAtAgentDeath } from './guard.ts';
import type { LibSystem } from './libsystem.ts';
import { sandboxArguments } from './profile.ts';
import { linkOrCopy } from '../provided-files.ts';
import { programFolder, writePrograms } from './own-programs.ts';
import { selectedXcode } from './selected-xcode.ts';

export const SANDBOX_EXEC = '/usr/bin/sandbox-exec';
const WATCH_MS = 100;

export interface SeatbeltTools {
  readonly sandboxExec: string;
  /** The path of libSystem. */
  readonly library: string;
  /** Without this library there is no watchdog, and there are no commands. */
  readonly system: LibSystem | undefined;
}

/** The system's own libraries exist only in dyld's cache. */
const realPaths = (files: readonly string[]): string[] => files.filter((file) => existsSync(file)).map((file) => realpathSync(file));

function environmentOf({ root, work, tmp }: TreeFolders): Record<string, string> {
  const PATH = `${programFolder(root)}:/usr/bin:/bin:/usr/local/bin:/opt/homebrew/bin`;
  // zsh writes its here-documents to TMPPREFIX.
  return { PATH, LANG: 'en_US.UTF-8', TZ: 'UTC', HOME: tmp, TMPDIR: tmp, TMPPREFIX: `${tmp}/zsh`, PWD: work };
}

/** Isolates programs on macOS with a Seatbelt profile that denies everything by default. */
export function createSeatbelt({ sandboxExec, library, system }: SeatbeltTools): Sandbox {
  const libraries = realPaths(librariesOfNode()).filter((file) => !/^\/(?:System|usr\/lib)\//.test(file));
  const outOfMemory = new WeakSet<ChildProcess>();

  function watch(child: ChildProcess, pid: number, maxBytes: number): void {
    const kill = (): void => signalGroup(child, 'SIGKILL');
    const dismissGuard = runAtAgentDeath(['kill', '-s', 'KILL', String(pid)], kill);
    const watchdog = setInterval(() => {
      if (system === undefined || system.footprint(pid) <= maxBytes) return;
      outOfMemory.add(child);
      kill();
    }, WATCH_MS);
    child.once('exit', () => {
      clearInterval(watchdog);
      dismissGuard();
    });
  }

  return {
    grade: 'limited',
    takesPrograms: system !== undefined,
    bindsInPlace: true,
    layouts: ['prefix'],
    spawn({ file, args, cwd, reads, writes, memoryMiB = DEFAULT_MEMORY_MIB, gpus, hasNormalPriority }) {
      const [program = file] = realPaths([file]);
      const readable = [...libraries, ...realPaths([...reads, ...(gpus?.libraries ?? [])])];
      const sandbox = sandboxArguments({ program, reads: readable, writes: realPaths(writes), hasGpus: gpus !== undefined });
      // Node does not start if OpenSSL is refused its configuration file, which Homebrew keeps among private files.
      const env = { OPENSSL_CONF: '/dev/null', ...gpus?.environment };
      const child = spawn(sandboxExec, [...sandbox, program, ...args], { env, cwd, stdio: 'pipe', detached: true });
      if (hasNormalPriority !== true) lowerPriority(child.pid);
      if (child.pid !== undefined) watch(child, child.pid, memoryMiB * MIB);
      return child;
    },
    refused: (stderr) => /^sandbox-exec: /m.test(stderr),
    exceededMemory: (child) => outOfMemory.has(child),
    async openTree(options) {
      if (system === undefined) throw new Error('commands need koffi on macOS');
      const xcode = await selectedXcode();
      const start: TreeSystem['start'] = async (folders, command, grants) =>
        startCommand({ sandboxExec, library, system }, options, folders, command, {
          ...grants,
          reads: [...grants.reads, ...xcode, await writePrograms(folders.root)],
        });
      const reads = [...(options.reads ?? []), ...(options.environment === undefined ? [] : [options.environment.folder])];
      return openSingleUseTree({ provideFile: linkOrCopy, environment: environmentOf, start }, { ...options, reads });
    },
  };
}
