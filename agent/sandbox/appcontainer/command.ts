import { once } from 'node:events';
import { statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import path from 'node:path';

import { CMD_HAS_SPECIAL } from '#contract/jobs/cmd-line.ts';
import { ifPossible } from '#runtime/errors.ts';
import { WIN } from '#runtime/os/windows/declarations.ts';
import { suspendChild } from '#runtime/os/windows/suspend.ts';

import { type CommandEnd, type CommandExit, graceOf, type TreeCommand, type TreeOptions } from '../process-tree.ts';
import { type Grants, relayOutput, type RunningCommand, type TreeFolders, workerPipes } from '../single-use-tree.ts';
import type { JobUsage } from './job-process.ts';
import { launch, type LaunchTools } from './launch.ts';
import { type LaunchReport, LINK } from './serve-launch.ts';

/** Runs a command in an AppContainer. Windows has no signals. */

const NOT_STARTED: CommandExit = { kind: 'exit', code: 127, signal: null, startError: 'ENOENT', maxResidentBytes: 0, leftovers: 0 };
/** From the Windows SDK's winerror.h. mingw-w64's headers lack them, so they are not in `WIN`. */
const ERROR_VIRUS_INFECTED = 225;
const ERROR_ELEVATION_REQUIRED = 740;
/** The errors of `CreateProcessW` that the job has caused. */
const START_ERRORS: ReadonlyMap<number | null, string> = new Map([
  [WIN.ERROR_FILE_NOT_FOUND, 'ENOENT'],
  [WIN.ERROR_PATH_NOT_FOUND, 'ENOENT'],
  [WIN.ERROR_BAD_FORMAT, 'ENOEXEC'],
  [WIN.ERROR_CHILD_NOT_COMPLETE, 'ENOEXEC'],
  [WIN.ERROR_BAD_EXE_FORMAT, 'ENOEXEC'],
  [WIN.ERROR_EXE_MACHINE_TYPE_MISMATCH, 'ENOEXEC'],
  [WIN.ERROR_FILENAME_EXCED_RANGE, 'E2BIG'],
  [ERROR_VIRUS_INFECTED, 'the virus scanner blocks it'],
  [ERROR_ELEVATION_REQUIRED, 'it requires an administrator'],
  [WIN.ERROR_SXS_CANT_GEN_ACTCTX, 'its manifest is invalid, or names a library that is not installed'],
]);

/**
 * Resolves a program as a shell would: a path against the working directory, and a name in PATH. Only executables count, because Windows
 * would pass a batch file to cmd.exe, which reads the arguments as commands.
 */
export function findExecutable(name: string, cwd: string, env: TreeCommand['env'], extension = '.exe'): string | undefined {
  const searchPath = Object.entries(env).findLast(([variable]) => variable.toUpperCase() === 'PATH')?.[1] ?? '';
  const folders = /[\\/]/.test(name) ? [''] : searchPath.split(path.delimiter);
  const fileName = extension === '.exe' && /\.(?:exe|com)$/i.test(name) ? name : name + extension;
  const files = folders.map((folder) => path.resolve(cwd, folder, fileName));
  // Opening a network path would send the user's credentials to its host.
  return files.find((file) => !file.startsWith('\\\\') && isFile(file));
}

/**
 * Why cmd.exe must not get the command's values, or undefined. It finds a batch file without its extension, first in the working directory.
 */
function batchFileProblem({ argv, env }: TreeCommand, cwd: string): string | undefined {
  if (env[CMD_HAS_SPECIAL] === undefined) return undefined;
  const words = [...argv, ...(argv.join(' ').match(/(?:"[^"]*"|[^\s"&|()<>@])+/g) ?? [])].map((word) => word.replaceAll('"', ''));
  const names = words.flatMap((word) => [`./${word}`, word]);
  const file = names.flatMap((name) => ['.bat', '.cmd'].flatMap((extension) => findExecutable(name, cwd, env, extension) ?? []))[0];
  return file && `the batch file ${path.basename(file)} could run a value with one of %!^&|<>: read the value from its variable`;
}

function isFile(file: string): boolean {
  return ifPossible(() => statSync(file).isFile()) ?? false;
}

/**
 * How a command ended, from the launcher's last report. A crash ends a process with an NTSTATUS, which is no exit code of the program's
 * own.
 */
export function endOf(last: LaunchReport | undefined, { peakBytes, exceeded }: JobUsage): CommandEnd {
  if (last?.type === 'exit') {
    const status = last.code > 255 ? { code: null, signal: `status 0x${last.code.toString(16)}` } : { code: last.code, signal: null };
    return { kind: 'exit', ...status, startError: null, maxResidentBytes: peakBytes, leftovers: last.leftovers, exceeded };
  }
  if (last?.type !== 'failed') return { kind: 'lost', reason: 'its launcher was killed', exceeded };
  const startError = START_ERRORS.get(last.code);
  return startError === undefined ? { kind: 'lost', reason: last.reason, exceeded } : { ...NOT_STARTED, startError, exceeded };
}

export async function startCommand(
  tools: LaunchTools,
  { memoryBytes, tasks, hasChannel = false, environment }: TreeOptions,
  { work, tmp, checkpoint }: TreeFolders,
  command: TreeCommand,
  { reads, markReady }: Grants,
): Promise<RunningCommand> {
  let usage: JobUsage = { peakBytes: 0, exceeded: null };
  let resume: (() => void) | undefined;
  let last: LaunchReport | undefined;
  let grace: Promise<unknown> | undefined;
  const handle = {
    sample: async () => ({ memoryBytes: usage.peakBytes, exceeded: usage.exceeded }),
    activity: async () => ({ isRunning: false, cpuSeconds: last?.type === 'exit' ? last.cpuSeconds : 0 }),
    openFiles: async () => [],
    signalHandlers: async () => 0,
    setFrozen: () => undefined,
    isFrozen: async () => resume !== undefined,
  };
  const [name = '', ...args] = command.argv;
  const file = findExecutable(name, work, command.env);
  const problem = batchFileProblem(command, work);
  const notStarted = { ...NOT_STARTED, startError: problem ?? 'ENOENT', exceeded: null };
  if (file === undefined || problem !== undefined) return { ...handle, kill: () => undefined, ended: Promise.resolve(notStarted) };

  const descriptors = hasChannel ? [LINK + 1, LINK + 2] : undefined;
  const stdin = await open(command.stdinPath);
  try {
    const { child, closed } = launch(tools, {
      // The console is one more process.
      plan: {
        argv: [file, ...args],
        cwd: work,
        environment: command.env,
        memoryBytes,
        processes: tasks + 1,
        descriptors,
        waitsForOthers: true,
      },
      grants: {
        reads,
        writes: [work, tmp, ...(checkpoint === undefined ? [] : [checkpoint])],
        shared: environment?.store ?? environment?.folder,
        workdir: work,
      },
      granted: markReady,
      stdin: stdin.fd,
      receive(report) {
        if (report.type === 'started') command.started();
        else if (report.type === 'usage') usage = report;
        else last = report;
        if (report.type === 'exit' && report.leftovers > 0) grace ??= graceOf(command, report.code).then(() => child.kill());
      },
    });
    if (child.pid === undefined) await once(child, 'spawn');
    const relayed = [relayOutput(command, 'stdout', child.stdout), relayOutput(command, 'stderr', child.stderr)];
    const pipes = hasChannel ? workerPipes(child, LINK + 1) : undefined;
    function setFrozen(isFrozen: boolean): void {
      if (!isFrozen) resume?.();
      resume = isFrozen ? (resume ?? suspendChild(child)) : undefined;
    }
    // Resuming also closes the handles of the processes.
    const ended = Promise.all([closed.then(() => setFrozen(false)), ...relayed]).then(() => endOf(last, usage));
    return { ...handle, pipes, setFrozen, kill: () => void child.kill(), ended };
  } finally {
    // Not awaited: the caller must have the handle before the command is reported as started.
    stdin.close().catch(() => undefined);
  }
}
