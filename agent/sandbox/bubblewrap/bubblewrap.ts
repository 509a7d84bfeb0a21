import type { ChildProcess } from 'node:child_process';

import { MIB } from '#contract/primitives.ts';
import { librariesOfNode, withNodeLibraries } from '#runtime/os/node-libraries.ts';
import { messageOf } from '#runtime/errors.ts';

import type { FilteredArch } from '../calls/filter-program.ts';
import type { Cgroups } from '../cgroup.ts';
import { type ConfinedProgram, DEFAULT_MEMORY_MIB, type Sandbox } from '../sandbox.ts';
import type { HostPerl, Perl } from './host-perl.ts';
import { JOB_USER, switchesUser } from './job-user.ts';
import { createLauncher } from './launch.ts';
import { singleProcessFilter } from './seccomp.ts';
import { gpuMounts, isOfSystem, readOnlyKernelSettings, systemLibraries } from './system-view.ts';
import { openTree } from './tree.ts';
import { testOverlay } from '../self-test.ts';

const MAX_THREADS = 4096;

/** Bubblewrap's own process. Through it a program of a root agent could open bubblewrap's executable, and on Linux 6.11 write to it. */
const BUBBLEWRAP_ITSELF = '/proc/1';
/** What Node needs besides its libraries. */
const SYSTEM = ['--proc', '/proc', '--tmpfs', BUBBLEWRAP_ITSELF, '--dev', '/dev'];
/** Writable files are separate mounts and stay writable. */
const READ_ONLY = ['/dev', BUBBLEWRAP_ITSELF, '/'].flatMap((folder) => ['--remount-ro', folder]);
/** NVIDIA's installer registers its Vulkan driver here. */
const VULKAN_SETTINGS = ['--ro-bind-try', '/etc/vulkan', '/etc/vulkan'];

const bind = (how: '--bind' | '--ro-bind', files: readonly string[]): string[] => files.flatMap((file) => [how, file, file]);

/** `libraries`: the files that Node is linked with. */
function argumentsOf(
  { file, args, cwd, reads, writes, gpus, loadsCuda }: ConfinedProgram,
  libraries: readonly string[],
): readonly string[] {
  const system = gpus === undefined ? null : systemLibraries();
  const given = [file, ...libraries, ...reads].filter((each) => system === null || !isOfSystem(each));
  const environment = withNodeLibraries(gpus && { PATH: '/usr/bin:/bin', LANG: 'C.UTF-8', HOME: '/', ...gpus.environment });
  return [
    ...['--uid', '--gid'].flatMap((option) => [option, String(JOB_USER)]),
    ...SYSTEM,
    ...(system?.first ?? []),
    ...(gpus === undefined ? [] : [...gpuMounts(gpus), ...VULKAN_SETTINGS]),
    ...bind('--ro-bind', given),
    ...bind('--bind', writes),
    ...(system?.last ?? []),
    // Otherwise a program of a root agent could change kernel settings. CUDA names its threads through /proc/self.
    ...(loadsCuda === true ? readOnlyKernelSettings() : ['--remount-ro', '/proc']),
    ...READ_ONLY,
    ...Object.entries(environment).flatMap(([name, value]) => ['--setenv', name, value]),
    '--chdir',
    cwd,
    '--',
    file,
    ...args,
  ];
}

export interface BubblewrapOptions {
  /** Runs the supervisor. Without Perl the sandbox runs no commands, only single processes. */
  readonly perl?: Perl | undefined;
  /** The machine's Perl, prepared to start inside a container image. Without it no image can run. */
  readonly hostPerl?: HostPerl | undefined;
  readonly cgroups?: Cgroups | undefined;
  /** Whether bubblewrap can limit the size of a tmpfs. Version 0.7.0 added `--size`. */
  readonly sizesTmpfs?: boolean;
}

/**
 * Isolates programs with bubblewrap (https://github.com/containers/bubblewrap), which needs no privileges: a file system of only the named
 * files, no network, no other visible process, and a seccomp filter.
 *
 * @param bubblewrap its executable
 */
export function createBubblewrap(bubblewrap: string, arch: FilteredArch, given: BubblewrapOptions = {}): Sandbox {
  const { perl, hostPerl, cgroups, sizesTmpfs = true } = given;
  const launch = createLauncher(bubblewrap);
  const filters = { plain: singleProcessFilter(arch), cuda: singleProcessFilter(arch, { loadsCuda: true }) };
  const libraries = librariesOfNode();
  const outOfMemory = new WeakSet<ChildProcess>();
  const tested = new Map<string, Promise<string | null>>();
  const sandbox: Sandbox = {
    grade: cgroups === undefined ? 'limited' : 'strong',
    takesPrograms: perl !== undefined,
    layouts: hostPerl === undefined ? ['prefix'] : ['prefix', 'root'],
    overlays:
      perl === undefined
        ? undefined
        : {
            owner: switchesUser() ? JOB_USER : undefined,
            async problemIn(folder) {
              const test = tested.get(folder) ?? testOverlay(sandbox, perl, folder).catch(messageOf);
              tested.set(folder, test);
              // A failed test is repeated, because its cause may be temporary, and it costs less than copying the inputs without an
              // overlay.
              if ((await test) !== null) tested.delete(folder);
              return test;
            },
          },
    spawn(program) {
      const args = argumentsOf(program, libraries);
      const { memoryMiB = DEFAULT_MEMORY_MIB, hasNormalPriority = false } = program;
      const cgroup = cgroups?.create({ memoryBytes: Math.ceil(memoryMiB) * MIB, tasks: MAX_THREADS, hasNormalPriority });
      const child = launch({ args, filter: program.loadsCuda === true ? filters.cuda : filters.plain, cgroup, hasNormalPriority });
      child.once(child.pid === undefined ? 'error' : 'exit', () => {
        if (cgroup?.exceededMemory() === true) outOfMemory.add(child);
        void cgroup?.remove();
      });
      return child;
    },
    refused: (stderr) => /^(bwrap|nice|sh): /m.test(stderr),
    exceededMemory: (child) => outOfMemory.has(child),
    async openTree(options) {
      if (perl === undefined) throw new Error('Perl is not installed');
      return openTree({ launch, arch, perl, hostPerl, cgroups, sizesTmpfs }, options);
    },
  };
  return sandbox;
}
