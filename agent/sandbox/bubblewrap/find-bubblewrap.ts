import { execFile } from 'node:child_process';
import { access, constants, realpath } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { messageOf } from '#runtime/errors.ts';

import { type Cgroups, claimCgroups, hasDelegationMark, isDelegatedService } from '../cgroup.ts';
import { type FoundSandbox, problemIn, problemOf, type SandboxProblem, withoutCommands } from '../sandbox-problem.ts';
import { bareProcess } from '../sandbox.ts';
import { testImage, testLinuxProcess, testLinuxTree, TIMEOUT_FIX } from '../self-test.ts';
import { createBubblewrap } from './bubblewrap.ts';
import { findHostPerl, type HostPerl, type Perl, perlCommand } from './host-perl.ts';
import { switchesUser } from './job-user.ts';
import type { FilteredArch } from '../calls/filter-program.ts';
import { listenerProblem } from '../calls/supervisor-text.ts';
import { coveredProcFix, userNamespaceFix } from './user-namespaces.ts';

/** Installs a program that the machine lacks, and returns its executable; undefined if that fails. */
export type InstallForSandbox = (name: 'bubblewrap' | 'perl') => string | undefined;

export interface LinuxMachine {
  /** The existing folder in which commands will run, and in which they are tested. Default: the temporary folder. */
  readonly workFolder?: string | undefined;
  /** Where bubblewrap is searched. Default: PATH. */
  readonly path?: string | undefined;
  /** Where the system's Perl is searched. Default: /usr/bin, which sandboxes see. */
  readonly perlFolder?: string;
  readonly installForSandbox?: InstallForSandbox | undefined;
  /** Leaves a delegated cgroup to the agent that starts later. */
  readonly leavesCgroup?: boolean;
  /** Allows the grade `own` where bubblewrap runs no commands. `fallback`: only with Landlock. `always`: also without it. */
  readonly own?: 'fallback' | 'always' | undefined;
}

const INSTALL = 'run `sudo apt-get install bubblewrap`, or on Fedora `sudo dnf install bubblewrap`';
const NOT_AS_ROOT = 'if AppArmor confines bubblewrap, as on Ubuntu 25.04 and later, run the agent as another user than root';
const INSTALL_PERL = 'run `sudo apt-get install perl-base`, or on Fedora `sudo dnf install perl-interpreter`';
const DELEGATE = 'run the agent as a service of its own with Delegate=yes, as docs/reference/sandbox.md describes';

/** Tries every bubblewrap on the PATH, because a security policy may cover one of them and not another. */
export async function findBubblewrap(arch: FilteredArch, machine: LinuxMachine): Promise<FoundSandbox> {
  const { path: folders = process.env['PATH'], installForSandbox, workFolder, leavesCgroup = false } = machine;
  const onPath = await findPrograms('bwrap', folders);
  const first = onPath[0] ?? installForSandbox?.('bubblewrap');
  if (first === undefined)
    return { sandbox: bareProcess, problem: { reason: 'bubblewrap is not installed', fix: INSTALL, obstacle: 'bubblewrap' } };
  const perl = await findPerl(machine);
  const host = { arch, perl, workFolder, ...(!leavesCgroup && delegatedCgroups(typeof perl === 'string' ? perl : undefined, arch)) };

  let best = await testWithCgroups(first, host);
  const tryAlso = async (bubblewrap: string | undefined): Promise<void> => {
    const found = bubblewrap === undefined ? best : await testWithCgroups(bubblewrap, host);
    if (rankOf(found) > rankOf(best)) best = found;
  };
  for (const other of onPath.slice(1)) if (rankOf(best) < RUNS_COMMANDS) await tryAlso(other);
  // Ubuntu's profile for /usr/bin/bwrap denies the capabilities that the supervisor of a root agent needs, and covers no other copy.
  if (rankOf(best) === RUNS_PROCESSES && perl !== undefined && onPath.length > 0) await tryAlso(installForSandbox?.('bubblewrap'));
  if (perl === undefined || !best.sandbox.takesPrograms) return best;
  const watchProblem = await listenerProblem(perlCommand(perl), arch);
  return { ...best, ...(watchProblem && { sandbox: { ...best.sandbox, cannotWatch: true } }), watchProblem };
}

export async function findPerl({ perlFolder = '/usr/bin', installForSandbox }: LinuxMachine): Promise<Perl | undefined> {
  const [systemPerl] = await findPrograms('perl', perlFolder);
  const ownPerl = systemPerl === undefined ? installForSandbox?.('perl') : undefined;
  return systemPerl ?? (ownPerl === undefined ? undefined : findHostPerl(ownPerl));
}

const RUNS_NOTHING = 0;
const RUNS_PROCESSES = 1;
const RUNS_COMMANDS = 2;

function rankOf({ sandbox }: FoundSandbox): number {
  return sandbox.takesPrograms ? RUNS_COMMANDS : sandbox === bareProcess ? RUNS_NOTHING : RUNS_PROCESSES;
}

interface Host extends Pick<LinuxMachine, 'workFolder'> {
  readonly arch: FilteredArch;
  readonly perl: Perl | undefined;
  readonly cgroups?: Cgroups | undefined;
  /** Why a delegated cgroup could not be taken over. */
  readonly cgroupFailure?: string;
}

function delegatedCgroups(perl: string | undefined, arch: FilteredArch): Pick<Host, 'cgroups' | 'cgroupFailure'> {
  try {
    return {
      cgroups:
        claimCgroups({
          isMarked: (folder) => (perl !== undefined && hasDelegationMark(folder, perl, arch)) || isDelegatedService(folder),
        }) ?? undefined,
    };
  } catch (error) {
    return { cgroupFailure: messageOf(error) };
  }
}

async function testWithCgroups(bubblewrap: string, host: Host): Promise<FoundSandbox> {
  const found = await test(bubblewrap, host);
  const hasFailedInCgroup = host.cgroups !== undefined && host.perl !== undefined && found.problem !== undefined;
  const failure = hasFailedInCgroup ? found.problem?.reason : host.cgroupFailure;
  if (failure === undefined) return found;
  const without = hasFailedInCgroup ? await test(bubblewrap, { ...host, cgroups: undefined }) : found;
  const fix = found.problem?.fix === TIMEOUT_FIX ? TIMEOUT_FIX : DELEGATE;
  return { problem: { reason: `the delegated cgroup cannot be used: ${failure}`, fix }, ...without };
}

async function test(bubblewrap: string, { arch, perl, cgroups, workFolder }: Host): Promise<FoundSandbox> {
  const { hostPerl, obstacle } = perl === undefined ? {} : await prepareImages(perl);
  const options = { perl, cgroups, sizesTmpfs: await sizesTmpfs(bubblewrap) };
  const sandbox = createBubblewrap(bubblewrap, arch, { ...options, hostPerl });
  const remedy = userNamespaceFix();
  const problem = await problemOf(testLinuxProcess(sandbox), { name: 'bubblewrap', subject: 'process', fix: remedy.fix });
  const procFix = /mount.* proc /i.test(problem?.reason ?? '') ? coveredProcFix() : undefined;
  if (problem !== null && procFix !== undefined)
    return { sandbox: bareProcess, problem: { ...problem, obstacle: 'forbidden', fix: procFix } };
  if (problem !== null) return { sandbox: bareProcess, problem: { ...problem, ...(problem.fix === remedy.fix && remedy) } };
  if (perl === undefined) return withoutCommands(sandbox, { reason: 'Perl is not installed', fix: INSTALL_PERL, obstacle: 'perl' });
  const [treeProblem, imageProblem] = await Promise.all([
    problemIn(workFolder, (folder) => testLinuxTree(sandbox, perl, folder), {
      name: 'bubblewrap',
      subject: 'command',
      ...(switchesUser() && { fix: NOT_AS_ROOT }),
    }),
    obstacle ?? problemIn(workFolder, (folder) => testImage(sandbox, folder), { name: 'an image', subject: 'command' }),
  ]);
  if (treeProblem !== null || imageProblem === null) return withoutCommands(sandbox, treeProblem);
  return { sandbox: createBubblewrap(bubblewrap, arch, options), imageProblem };
}

/** Version 0.7.0 added `--size`. An unknown version counts as the oldest. */
async function sizesTmpfs(bubblewrap: string): Promise<boolean> {
  const { stdout } = await promisify(execFile)(bubblewrap, ['--version'], { timeout: 30_000 }).catch(() => ({ stdout: '' }));
  const [, major, minor] = /(\d+)\.(\d+)/.exec(stdout) ?? [];
  return Number(major) > 0 || Number(minor) >= 7;
}

async function prepareImages(perl: Perl): Promise<{ readonly hostPerl?: HostPerl; readonly obstacle?: SandboxProblem }> {
  try {
    return { hostPerl: typeof perl === 'string' ? await findHostPerl(perl) : perl };
  } catch (error) {
    return { obstacle: { reason: messageOf(error) } };
  }
}

/** In the order of the folders, and each file once. */
async function findPrograms(name: string, folders = '/usr/bin:/bin'): Promise<string[]> {
  const found = new Map<string, string>();
  for (const folder of folders.split(path.delimiter)) {
    if (!path.isAbsolute(folder)) continue;
    const file = path.join(folder, name);
    const real = await access(file, constants.X_OK).then(
      () => realpath(file),
      () => undefined,
    );
    if (real !== undefined && !found.has(real)) found.set(real, file);
  }
  return [...found.values()];
}
