import { execFile } from 'node:child_process';
import { access, constants } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { messageOf } from '#runtime/errors.ts';

import { type Cgroups, claimCgroups, hasDelegationMark } from '../cgroup.ts';
import { type FoundSandbox, problemOf, type SandboxProblem, withoutCommands } from '../sandbox-problem.ts';
import { bareProcess } from '../sandbox.ts';
import { testImage, testLinuxProcess, testLinuxTree } from '../self-test.ts';
import { createBubblewrap } from './bubblewrap.ts';
import { findHostPerl, type HostPerl } from './host-perl.ts';
import type { FilteredArch } from './seccomp.ts';

export interface LinuxMachine {
  /** Where bubblewrap is searched. Default: PATH. */
  readonly path?: string | undefined;
  /** Installs bubblewrap on a machine that has none, and returns its executable. */
  readonly installBubblewrap?: (() => string | undefined) | undefined;
}

const INSTALL = 'install bubblewrap: `apt-get install bubblewrap`, or the equivalent of your distribution';
/** Ubuntu 24.04 and others allow user namespaces only to programs with an AppArmor profile. */
const ALLOW = 'allow bubblewrap to create user namespaces; where AppArmor forbids it, load its profile bwrap-userns-restrict';
const INSTALL_PERL = 'install Perl: `apt-get install perl-base`, or the equivalent of your distribution';
const UPGRADE = 'install bubblewrap 0.12.0 or newer, from your distribution or from conda-forge, first on the PATH of the agent';
const DELEGATE = 'run the agent as a service of its own with Delegate=yes, as docs/sandbox.md describes';

export async function findBubblewrap(
  arch: FilteredArch,
  { path: folders = process.env['PATH'], installBubblewrap }: LinuxMachine,
): Promise<FoundSandbox> {
  const bubblewrap = (await findProgram('bwrap', folders)) ?? installBubblewrap?.();
  if (bubblewrap === undefined) return { sandbox: bareProcess, problem: { reason: 'bubblewrap is not installed', fix: INSTALL } };
  // Only the system's own Perl is visible inside the sandbox.
  const perl = await findProgram('perl', '/usr/bin');
  const preparing = perl === undefined ? undefined : prepareImages(bubblewrap, perl);

  const test = async (cgroups?: Cgroups): Promise<FoundSandbox> => {
    const { hostPerl, obstacle } = (await preparing) ?? {};
    const sandbox = createBubblewrap(bubblewrap, arch, { perl, hostPerl, cgroups });
    const problem = await problemOf(testLinuxProcess(sandbox), { name: 'bubblewrap', subject: 'process', fix: ALLOW });
    if (problem !== null) return { sandbox: bareProcess, problem };
    if (perl === undefined) return withoutCommands(sandbox, { reason: 'Perl is not installed', fix: INSTALL_PERL });
    const [treeProblem, imageProblem] = await Promise.all([
      problemOf(testLinuxTree(sandbox, perl), { name: 'bubblewrap', subject: 'command' }),
      obstacle ?? problemOf(testImage(sandbox), { name: 'an image', subject: 'command' }),
    ]);
    if (treeProblem !== null || imageProblem === null) return withoutCommands(sandbox, treeProblem);
    return { sandbox: createBubblewrap(bubblewrap, arch, { perl, cgroups }), imageProblem };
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

/** Before 0.12.0, bubblewrap follows the links of an image out of the sandbox while it creates mount points (CVE-2026-87766). */
async function prepareImages(
  bubblewrap: string,
  perl: string,
): Promise<{ readonly hostPerl?: HostPerl; readonly obstacle?: SandboxProblem }> {
  try {
    const { stdout } = await promisify(execFile)(bubblewrap, ['--version'], { timeout: 30_000 });
    const [version = 'of an unknown version', major = 0, minor = 0] = /(\d+)\.(\d+)[.\d]*/.exec(stdout) ?? [];
    if (Number(major) > 0 || Number(minor) >= 12) return { hostPerl: await findHostPerl(perl) };
    return { obstacle: { reason: `bubblewrap ${version} does not mount an image safely`, fix: UPGRADE } };
  } catch (error) {
    return { obstacle: { reason: messageOf(error) } };
  }
}

async function findProgram(name: string, folders = '/usr/bin:/bin'): Promise<string | undefined> {
  for (const folder of folders.split(path.delimiter)) {
    if (!path.isAbsolute(folder)) continue;
    const file = path.join(folder, name);
    const isExecutable = await access(file, constants.X_OK).then(
      () => true,
      () => false,
    );
    if (isExecutable) return file;
  }
  return undefined;
}
