import { spawn } from 'node:child_process';
import { existsSync, openSync, readdirSync, readFileSync } from 'node:fs';
import { constants } from 'node:os';
import path from 'node:path';

import type { ConfinedProgram, GpuAccess, Sandbox } from '../sandbox.ts';
import { isOfSystem, limitsOf, MOST_THREADS, PRLIMIT, systemForPrograms } from './native-bounds.ts';
import { type FilteredArch, systemCallFilter } from './system-calls.ts';

/** Where bubblewrap finds the filter. */
const FILTER = 3;
/** Open as long as the agent lives and the program runs. */
const LIFE = 4;

/**
 * Bubblewrap ends with its agent, but not yet in its first milliseconds: what it had begun then would run for ever. So a shell in its process group waits for
 * the agent's end and kills the group.
 */
const WITH_AGENT = `(read -r _ <&${LIFE}; kill -s KILL 0) </dev/null >/dev/null 2>&1 ${FILTER}<&- & exec "$@" ${LIFE}<&-`;

/** Namespaces of its own for everything, no capability, and the end with its agent. */
const SHUT_IN = ['--unshare-user', '--unshare-all', '--cap-drop', 'ALL', '--die-with-parent'];
const NOBODY = ['--uid', '65534', '--gid', '65534', '--hostname', 'job'];

/** The first process inside. Through this folder, what runs for an agent that is root could get at bubblewrap's own file, and on Linux 6.11 write to it. */
const BUBBLEWRAP_ITSELF = '/proc/1';
/** What Node needs of a system besides its libraries. */
const SYSTEM = ['--proc', '/proc', '--tmpfs', BUBBLEWRAP_ITSELF, '--dev', '/dev'];
/** An agent that is root could change the kernel's settings. What may be written was mounted for itself, and stays as it is. */
const READ_ONLY = ['/dev', BUBBLEWRAP_ITSELF, '/proc', '/'].flatMap((folder) => ['--remount-ro', folder]);

const bind = (how: '--bind' | '--ro-bind', files: readonly string[]): string[] => files.flatMap((file) => [how, file, file]);

/** Drivers look in /sys for what their devices are. */
function gpuMounts({ devices, environment }: GpuAccess): readonly string[] {
  const settings = Object.entries(environment).flatMap(([name, value]) => ['--setenv', name, value]);
  return [...devices.flatMap((device) => ['--dev-bind', device, device]), '--ro-bind', '/sys', '/sys', ...settings];
}

/** All that bubblewrap is told of a program. `libraries`: the files that Node is linked with. */
function bubblewrapArguments(program: ConfinedProgram, libraries: readonly string[]): readonly string[] {
  const { file, args, cwd, reads, writes, bounds, gpus } = program;
  const system = bounds === undefined && gpus === undefined ? null : systemForPrograms();
  const given = [file, ...libraries, ...reads].filter((each) => system === null || !isOfSystem(each));
  const mounts = [
    ...SYSTEM,
    ...(system?.first ?? []),
    ...(gpus === undefined ? [] : gpuMounts(gpus)),
    ...bind('--ro-bind', given),
    ...bind('--bind', writes),
    ...(system?.last ?? []),
  ];
  const command = bounds === undefined ? [file, ...args] : [PRLIMIT, `--nproc=${MOST_THREADS}`, '--', file, ...args];
  return [...SHUT_IN, ...NOBODY, ...mounts, ...READ_ONLY, '--seccomp', String(FILTER), '--chdir', cwd, '--', ...command];
}

/**
 * Shuts programs in with bubblewrap (https://github.com/containers/bubblewrap), which needs no rights of its own: a file system of only the files that
 * are named, no network, no other process in sight, and a filter for system calls.
 *
 * @param bubblewrap its executable
 */
export function createBubblewrap(bubblewrap: string, arch: FilteredArch): Sandbox {
  const filter = systemCallFilter(arch);
  const libraries = librariesOfNode();
  const inherited = inheritedDescriptors();
  // It stays open as long as this process: each program gets it in the place of what it must not have.
  const nothing = inherited.length === 0 ? 'ignore' : openSync('/dev/null', 'r');
  const covered = Array.from({ length: Math.max(LIFE, ...inherited) - LIFE }, (_, n) =>
    inherited.includes(LIFE + 1 + n) ? nothing : 'ignore',
  );
  return {
    grade: 'limited',
    takesPrograms: existsSync(PRLIMIT),
    spawn(program) {
      const { files, bounds } = program;
      // Priority is inherited, and bubblewrap may have begun the program before anybody could lower its own.
      const command = [
        'nice',
        '-n',
        String(constants.priority.PRIORITY_BELOW_NORMAL),
        ...(bounds === undefined ? [] : [PRLIMIT, ...limitsOf(bounds), '--']),
        bubblewrap,
        ...bubblewrapArguments(program, libraries),
      ];
      const child = spawn('/bin/sh', ['-c', WITH_AGENT, 'sh', ...command], {
        // What bubblewrap has in its environment, the program could read in /proc.
        env: {},
        cwd: '/',
        stdio: [files?.input ?? 'pipe', files?.output ?? 'pipe', 'pipe', 'pipe', 'pipe', ...covered],
        detached: true,
      });
      const pipe = child.stdio[FILTER];
      // It ended before it read it: its exit tells.
      pipe?.on('error', () => undefined);
      if (pipe !== null && pipe !== undefined && 'end' in pipe) pipe.end(filter);
      const life = child.stdio[LIFE];
      life?.on('error', () => undefined);
      child.once('exit', () => life?.destroy());
      return child;
    },
    refused: (stderr) => /^(bwrap|nice|prlimit): /m.test(stderr),
  };
}

/** Where each of them is, as the loader found it. */
function librariesOfNode(): readonly string[] {
  const report = process.report as NodeJS.ProcessReport & { excludeNetwork: boolean };
  const { excludeNetwork } = report;
  // It would ask the name server for the names of this machine's addresses.
  report.excludeNetwork = true;
  const { sharedObjects } = report.getReport() as unknown as { readonly sharedObjects: readonly string[] };
  report.excludeNetwork = excludeNetwork;
  return sharedObjects.filter((file) => path.isAbsolute(file)).map((file) => path.resolve(file));
}

const CLOSED_ON_EXEC = 0o2000000;

/** What whoever started the agent left open for its children, too. Node keeps only the lowest of them to itself. */
function inheritedDescriptors(): readonly number[] {
  return readdirSync('/proc/self/fd')
    .map(Number)
    .filter((descriptor) => {
      if (descriptor <= LIFE) return false;
      try {
        const [, flags = '0'] = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${descriptor}`, 'utf8')) ?? [];
        return (Number.parseInt(flags, 8) & CLOSED_ON_EXEC) === 0;
      } catch {
        // The one with which the folder was read.
        return false;
      }
    });
}
