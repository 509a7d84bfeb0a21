import { access, constants } from 'node:fs/promises';
import path from 'node:path';

import { createBubblewrap } from './bubblewrap/bubblewrap.ts';
import { type Cgroups, claimCgroups, hasDelegationMark } from './cgroup.ts';
import { bareProcess, type Sandbox } from './sandbox.ts';
import { holesOf, treeHolesOf } from './self-test.ts';

interface Problem {
  readonly reason: string;
  readonly fix?: string;
}

export interface FoundSandbox {
  readonly sandbox: Sandbox;
  /** What does not work on this machine, and what would help. */
  readonly problem?: Problem;
}

/** Everything but `bring` defaults to the values of this process. */
export interface Machine {
  readonly platform?: NodeJS.Platform;
  readonly arch?: string;
  /** Where bubblewrap is looked for, as in PATH. */
  readonly path?: string | undefined;
  /** Installs bubblewrap on a machine that has none, and returns its executable. */
  readonly bring?: (() => string | undefined) | undefined;
}

const INSTALL = 'install bubblewrap: `apt-get install bubblewrap`, or the equivalent of your distribution';
/** Ubuntu 24.04 and others allow user namespaces only to programs with an AppArmor profile. */
const ALLOW = 'allow bubblewrap to create user namespaces; where AppArmor forbids it, load its profile bwrap-userns-restrict';
const INSTALL_PERL = 'install Perl: `apt-get install perl-base`, or the equivalent of your distribution';
const DELEGATE = 'run the agent as a service of its own with Delegate=yes, as docs/sandbox.md describes';

/**
 * Returns the best sandbox of this machine that passes its self-test, and takes over the process's cgroup if that was delegated. Never
 * rejects: the last resort is the grade `weak`.
 */
export async function findSandbox(machine: Machine = {}): Promise<FoundSandbox> {
  const { platform = process.platform, arch = process.arch, path: folders = process.env['PATH'], bring } = machine;
  const bare = (problem: Problem): FoundSandbox => ({ sandbox: bareProcess, problem });
  if (platform !== 'linux' || (arch !== 'x64' && arch !== 'arm64')) {
    return bare({ reason: `CorpGrid has no sandbox for ${platform} on ${arch} yet` });
  }
  const bubblewrap = (await findProgram('bwrap', folders)) ?? bring?.();
  if (bubblewrap === undefined) return bare({ reason: 'bubblewrap is not installed', fix: INSTALL });
  // Only the system's own Perl is visible inside the sandbox.
  const perl = await findProgram('perl', '/usr/bin');

  const test = async (cgroups?: Cgroups): Promise<FoundSandbox> => {
    const sandbox = createBubblewrap(bubblewrap, arch, { perl, cgroups });
    const problem = await problemOf(holesOf(sandbox), ALLOW);
    if (problem !== null) return bare(problem);
    const forTrees =
      perl === undefined ? { reason: 'Perl is not installed', fix: INSTALL_PERL } : await problemOf(treeHolesOf(sandbox, perl));
    return forTrees === null ? { sandbox } : { sandbox: { ...sandbox, takesPrograms: false }, problem: forTrees };
  };

  let cgroupFailure: string;
  try {
    const cgroups = claimCgroups({ isMarked: (folder) => perl !== undefined && hasDelegationMark(folder, perl, arch) });
    const found = await test(cgroups ?? undefined);
    if (cgroups === null || found.problem === undefined || perl === undefined) return found;
    cgroupFailure = found.problem.reason;
  } catch (error) {
    cgroupFailure = messageOf(error);
  }
  const found = await test();
  return { problem: { reason: `the delegated cgroup cannot be used: ${cgroupFailure}`, fix: DELEGATE }, ...found };
}

async function problemOf(selfTest: Promise<readonly string[]>, fix?: string): Promise<Problem | null> {
  try {
    const holes = await selfTest;
    return holes.length === 0 ? null : { reason: `a program in bubblewrap here ${holes.join(', ')}` };
  } catch (error) {
    return { reason: messageOf(error), ...(fix !== undefined && { fix }) };
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

async function findProgram(name: string, folders = '/usr/bin:/bin'): Promise<string | undefined> {
  for (const folder of folders.split(path.delimiter)) {
    if (!path.isAbsolute(folder)) continue;
    const file = path.join(folder, name);
    const isThere = await access(file, constants.X_OK).then(
      () => true,
      () => false,
    );
    if (isThere) return file;
  }
  return undefined;
}
