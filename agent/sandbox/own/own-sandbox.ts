import { existsSync } from 'node:fs';
import { readFile, symlink, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { ENVIRONMENT_PATH, PROJECT_FOLDER } from '#contract/environments/built-environment.ts';

import { findPerl, type LinuxMachine } from '../bubblewrap/find-bubblewrap.ts';
import type { FilteredArch } from '../calls/filter-program.ts';
import { listenerProblem } from '../calls/supervisor-text.ts';
import { perlCommand } from '../bubblewrap/host-perl.ts';
import { ENVIRONMENT } from '../bubblewrap/tree.ts';
import { PROGRAM_PATH, type ProcessTree, secondsOf, type TreeOptions } from '../process-tree.ts';
import { linkOrCopy } from '../provided-files.ts';
import { FOLDER_FIX, type FoundSandbox, problemIn } from '../sandbox-problem.ts';
import type { Sandbox } from '../sandbox.ts';
import { testOwnTree } from '../self-test.ts';
import { openSingleUseTree, type TreeFolders, type TreeSystem } from '../single-use-tree.ts';
import { killOrphans, type OwnTools, startCommand, tmpOf } from './command.ts';
import { landlockAbi } from './landlock.ts';

/** The grade `own`: commands without namespaces, confined as far as Landlock and seccomp can (docs/reference/sandbox.md). */

function unsupportedIn({ environment, sharedFolders = [], hasNetwork, binds }: TreeOptions): string | undefined {
  if (environment?.layout === 'root') return 'a container image';
  if (sharedFolders.length > 0) return 'a shared folder';
  // Here only builds have binds, and their tools work with a proxy on any port.
  return hasNetwork === true && binds === undefined ? 'a network' : undefined;
}

/**
 * Replaces ENVIRONMENT_PATH with `prefix` in the entry scripts of a job's own Python projects. No result has them, because their
 * folder counts as a cache.
 */
async function relocateCommands(work: string, prefix: string, { entries }: TreeOptions): Promise<void> {
  for (const entry of entries) {
    if (entry.kind !== 'file' || !entry.path.startsWith(`${PROJECT_FOLDER}/bin/`)) continue;
    const file = path.join(work, entry.path);
    await writeFile(file, (await readFile(file, 'latin1')).replace(ENVIRONMENT_PATH, prefix), 'latin1');
    await utimes(file, secondsOf(entry.time), secondsOf(entry.time));
  }
}

function environmentOf(folders: TreeFolders): Record<string, string> {
  const tmp = tmpOf(folders);
  return {
    ...ENVIRONMENT,
    TZ: 'UTC',
    HOME: tmp,
    TMPDIR: tmp,
    PWD: folders.work,
    // Git must not find a repository around the agent's state folder, and fails if it cannot read /etc/gitconfig.
    GIT_CEILING_DIRECTORIES: folders.root,
    GIT_CONFIG_NOSYSTEM: '1',
    GIT_ATTR_NOSYSTEM: '1',
    // Java reads neither TMPDIR nor HOME.
    JAVA_TOOL_OPTIONS: `"-Djava.io.tmpdir=${tmp}" "-Duser.home=${tmp}"`,
  };
}

async function openTree(tools: OwnTools, { program, ...options }: TreeOptions): Promise<ProcessTree> {
  const unsupported = unsupportedIn(options);
  if (unsupported !== undefined)
    throw new Error(
      `a command with ${unsupported} needs the full sandbox, and this machine has the grade "own": run \`corpgrid doctor\` there`,
    );
  const prefix = options.environment?.folder;
  const system: TreeSystem = {
    provideFile: linkOrCopy,
    environment: environmentOf,
    async start(folders, command, grants) {
      // Node looks for package.json and node_modules in the folders above a script, and must not find those around the agent's state
      // folder.
      const manifest = path.join(folders.root, 'package.json');
      const packages = `${prefix}/node_modules`;
      await writeFile(manifest, '{}');
      if (prefix !== undefined && existsSync(packages)) await symlink(packages, path.join(folders.root, 'node_modules'));
      if (prefix !== undefined) await relocateCommands(folders.work, prefix, options);
      const argv = program !== undefined && command.argv[0] === PROGRAM_PATH ? command.argv.with(0, program) : command.argv;
      const software = (options.software ?? []).map(({ source }) => source);
      const reads = [...grants.reads, ...software, folders.root, program, prefix].filter((file) => file !== undefined);
      return startCommand(tools, options, folders, { ...command, argv }, { ...grants, reads });
    },
  };
  return openSingleUseTree(system, options);
}

/** @param others runs WebAssembly, kernels and stages, as it would without this grade */
export function createOwnSandbox(others: Sandbox, tools: OwnTools): Sandbox {
  const commands = { takesPrograms: true, layouts: ['prefix'], overlays: undefined, openTree: openTree.bind(null, tools) } as const;
  return { ...others, ...commands, grade: 'weak', bindsInPlace: true, own: { protectsFiles: tools.abi > 0 } };
}

/** Adds commands to a sandbox that runs none, if the machine allows that and the self-test passes. */
export async function withOwnGrade(found: FoundSandbox, arch: FilteredArch, machine: LinuxMachine): Promise<FoundSandbox> {
  if (machine.own === undefined || found.sandbox.takesPrograms) return found;
  const installed = await findPerl(machine);
  if (installed === undefined) return found;
  const perl = perlCommand(installed);
  const tools = { perl, arch, abi: await landlockAbi(perl) };
  if (tools.abi === 0 && machine.own === 'fallback') return found;
  await killOrphans();
  const sandbox = createOwnSandbox(found.sandbox, tools);
  const failure = await problemIn(machine.workFolder, (folder) => testOwnTree(sandbox, perl, tools.abi, folder), {
    name: 'the grade "own"',
    subject: 'command',
  });
  const watchProblem = await listenerProblem(perl, arch);
  if (failure === null) return { ...found, sandbox: { ...sandbox, cannotWatch: watchProblem !== undefined }, watchProblem };
  if (failure.fix === FOLDER_FIX) return { ...found, problem: failure };
  return { ...found, problem: { ...found.problem, reason: `${found.problem?.reason}; ${failure.reason}` } };
}
