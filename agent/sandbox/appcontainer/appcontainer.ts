import type { ChildProcess } from 'node:child_process';
import path from 'node:path';
import { copyFile } from 'node:fs/promises';

import { MIB } from '#contract/primitives.ts';

import { DEFAULT_MEMORY_MIB, type Sandbox } from '../sandbox.ts';
import { openSingleUseTree, type TreeFolders } from '../single-use-tree.ts';
import { startCommand } from './command.ts';
import { launch, type LaunchTools } from './launch.ts';
import { REFUSAL } from './serve-launch.ts';

/** Node would resolve the path of each module, for which a container may not read the folders above it. */
const NODE_OPTIONS = '--preserve-symlinks --preserve-symlinks-main';

const systemRoot = (): string => process.env['SystemRoot'] ?? 'C:\\Windows';

/** Windows starts no container without these two variables. It points LOCALAPPDATA to the container's own folder. */
function requiredVariables(): Record<string, string> {
  return { SystemRoot: systemRoot(), LOCALAPPDATA: process.env['LOCALAPPDATA'] ?? systemRoot() };
}

/** The PATH has Windows' own programs, and those folders of the agent's PATH that are below Program Files. */
export function environmentOf({ tmp }: TreeFolders): Record<string, string> {
  const system = path.join(systemRoot(), 'System32');
  const programs = process.env['ProgramFiles'] ?? 'C:\\Program Files';
  const programFiles = `${programs}\\`.toLowerCase();
  const installed = (process.env['PATH'] ?? '').split(path.delimiter).filter((folder) => folder.toLowerCase().startsWith(programFiles));
  return {
    ...requiredVariables(),
    PATH: [system, systemRoot(), path.join(system, 'WindowsPowerShell', 'v1.0'), ...installed].join(path.delimiter),
    PATHEXT: '.COM;.EXE;.BAT;.CMD',
    ComSpec: path.join(system, 'cmd.exe'),
    // nvidia-smi fails without these two.
    ProgramFiles: programs,
    ProgramW6432: programs,
    // Windows points TEMP and TMP to the container's own folder.
    TEMP: tmp,
    TMP: tmp,
    USERPROFILE: tmp,
    NODE_OPTIONS,
  };
}

/** Isolates programs on Windows: an AppContainer restricts what they can open, and a Job Object limits their memory and processes. */
export function createAppContainer(tools: LaunchTools): Sandbox {
  const outOfMemory = new WeakSet<ChildProcess>();
  return {
    grade: 'strong',
    takesPrograms: true,
    layouts: ['prefix'],
    spawn({ file, args, cwd, reads, writes, memoryMiB = DEFAULT_MEMORY_MIB, gpus }) {
      const plan = {
        argv: [file, ...args],
        // A container may not open the root of a drive.
        cwd: cwd === path.parse(cwd).root ? systemRoot() : cwd,
        environment: { ...requiredVariables(), NODE_OPTIONS, ...gpus?.environment },
        memoryBytes: memoryMiB * MIB,
        processes: 1,
      };
      const { child } = launch(tools, {
        plan,
        grants: { reads: [file, ...reads, ...(gpus?.libraries ?? [])], writes },
        stdin: 'pipe',
        receive(report) {
          if (report.type === 'usage' && report.exceeded === 'memory') outOfMemory.add(child);
        },
      });
      return child;
    },
    refused: (stderr) => stderr.startsWith(REFUSAL),
    exceededMemory: (child) => outOfMemory.has(child),
    openTree(options) {
      const environment = options.environment && { ...options.environment, folder: tools.containers.shortPath(options.environment.folder) };
      // A hard link would not inherit the container's access to the folder.
      const system = { provideFile: copyFile, environment: environmentOf, start: startCommand.bind(null, tools, options) };
      return openSingleUseTree(system, { ...options, environment });
    },
  };
}
