import { realpath } from 'node:fs/promises';
import { homedir } from 'node:os';

import { type Bind, SHARED_FOLDERS_PATH } from '#agent/sandbox/process-tree.ts';
import { GridError } from '#runtime/errors.ts';

import type { AccessContext } from './job-access.ts';
import { contains, createFolderCheck, FOLDER_PROBLEMS, sharingProblem } from './shared-folders.ts';

/** The folders of `agent --software`, which commands read at their own paths. */

const SANDBOX_FOLDERS = ['/work', '/tmp', '/corpgrid'];
/** The sandbox assembles these folders from parts, so only folders below them can be added. */
const COMPOSED_FOLDERS = ['/etc', '/usr', '/var/lib', '/var/cache', SHARED_FOLDERS_PATH];

function problemOf(folder: string, stateFolder: string): string | null {
  const own = SANDBOX_FOLDERS.find((each) => contains(each, folder)) ?? COMPOSED_FOLDERS.find((each) => contains(folder, each));
  const home = contains(folder, homedir()) ? 'would expose the home folder of the agent’s user' : null;
  return sharingProblem(folder, stateFolder) ?? (own === undefined ? home : `conflicts with the sandbox’s own ${own}`);
}

/**
 * Returns a function that lists the mounts for a new sandbox. It leaves out a folder that has become unusable, so that other programs still
 * run.
 *
 * @throws GridError BAD_CONFIGURATION for a folder that does not exist or must not be exposed. One that hangs is only logged.
 */
export async function openSoftware(folders: readonly string[], context: AccessContext): Promise<() => Promise<Bind[]>> {
  const refuse = (problem: string, fix: string): GridError => new GridError('BAD_CONFIGURATION', problem, { path: '--software', fix });
  if (folders.length > 0 && (context.platform ?? process.platform) !== 'linux')
    throw refuse('only Linux agents expose further software', 'leave --software out');
  // The state folder may not exist yet, because `up` runs this check first.
  const stateFolder = await realpath(context.stateFolder).catch(() => context.stateFolder);
  const check = createFolderCheck(context.scheduler);
  const logged = new Map<string, string | null>();

  async function locate(target: string): Promise<Bind & { readonly problem: string | null }> {
    const found = await check(target);
    if (found.state !== 'ready') return { source: target, target, problem: FOLDER_PROBLEMS[found.state] };
    return { source: found.path, target, problem: problemOf(found.path, stateFolder) ?? problemOf(target, stateFolder) };
  }

  for (const { target, problem } of await Promise.all(folders.map(locate))) {
    if (problem !== null && problem !== FOLDER_PROBLEMS.hanging)
      throw refuse(`${target} ${problem}`, 'give the folder in which the program is installed, such as /opt/solver');
  }

  return async () => {
    const mounts = new Map<string, string>();
    for (const { source, target, problem } of await Promise.all(folders.map(locate))) {
      // The scripts of a program behind a link, such as /opt/solver to /opt/solver-2.1, name either path.
      if (problem === null) mounts.set(source, source).set(target, source);
      else if (logged.get(target) !== problem)
        context.log.warn({ path: target }, `a software folder ${problem}, so commands do not see it`);
      logged.set(target, problem);
    }
    const isNested = (target: string): boolean => [...mounts.keys()].some((other) => other !== target && contains(other, target));
    return [...mounts].flatMap(([target, source]) => (isNested(target) ? [] : [{ source, target }]));
  };
}
