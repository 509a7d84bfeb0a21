import { type ChildProcess, spawn } from 'node:child_process';
import { constants } from 'node:os';

import type { EnvironmentLayout } from '#contract/environments/built-environment.ts';
import type { SandboxGrade } from '#contract/jobs/requirements.ts';
import { withNodeLibraries } from '#runtime/os/node-libraries.ts';
import { lowerPriority } from '#runtime/os/priority.ts';

import type { GpuAccess, ProcessTree, TreeOptions } from './process-tree.ts';

export type { GpuAccess };

export const DEFAULT_MEMORY_MIB = 2048;

/** A single process of ours that runs untrusted code. All paths are absolute. */
export interface ConfinedProgram {
  readonly file: string;
  readonly args: readonly string[];
  readonly cwd: string;
  /** Files and folders that it may read and load native add-ons from, besides its executable and its libraries. */
  readonly reads: readonly string[];
  /** Existing files and folders that the program may write. */
  readonly writes: readonly string[];
  /** The memory of the whole process, which a sandbox of the grade `strong` enforces. */
  readonly memoryMiB?: number;
  /** For a program that computes on GPUs. It also sees the system's libraries. */
  readonly gpus?: GpuAccess;
  /**
   * The program loads NVIDIA's CUDA driver, which does not start without shared memory, a local socket and the right to name its threads.
   */
  readonly loadsCuda?: boolean;
  /** Runs it at normal instead of low priority. An AppContainer ignores this. */
  readonly hasNormalPriority?: boolean;
}

/**
 * Isolates jobs from the machine. The grades:
 *
 * - `weak`: a separate process with an empty environment, confined only by WebAssembly and Node's permission model.
 * - `limited`: the operating system confines it too. It sees only the files that it is given, no network and no other process.
 * - `strong`: in addition, the kernel enforces its memory limit, with a cgroup or a Job Object.
 */
export interface Sandbox {
  readonly grade: SandboxGrade;
  /** Present in the grade `own`, whose `grade` is `weak`: commands run without namespaces. `protectsFiles`: Landlock confines them. */
  readonly own?: { readonly protectsFiles: boolean } | undefined;
  /** Whether `openTree` works, and has passed its self-test. */
  readonly takesPrograms: boolean;
  /** The layouts of environments that `openTree` can mount. Default: none. */
  readonly layouts?: readonly EnvironmentLayout[];
  /** Commands find `TreeOptions.binds` at their sources, not at their targets. */
  readonly bindsInPlace?: boolean;
  /** Set if `TreeOptions.isWatched` has no effect on this machine. */
  readonly cannotWatch?: boolean;
  /** Present if the system may have overlays. */
  readonly overlays?: Overlays | undefined;
  /** Starts the program at low priority in a process group of its own, with pipes for its three standard streams. */
  spawn(program: ConfinedProgram): ChildProcess;
  /** Whether this text on the stderr of a spawned program comes from the sandbox, which then never started the program. */
  refused(stderr: string): boolean;
  /** Whether the sandbox killed this spawned program for exceeding `memoryMiB`. Valid once the program has exited. */
  exceededMemory(child: ChildProcess): boolean;
  /** Starts a sandbox for native commands. @throws if the machine cannot start one */
  openTree(options: TreeOptions): Promise<ProcessTree>;
}

export interface Overlays {
  /** The user and group that must own the files, so that commands can change them. Undefined: the agent's. */
  readonly owner: number | undefined;
  /** Why `TreeOptions.overlay` does not work with this `parentFolder`; null if it has passed its self-test there. */
  problemIn(parentFolder: string): Promise<string | null>;
}

/** Bubblewrap reports the signal that ended its program as the exit code 128 + N. */
export function signalIn(code: number | null): NodeJS.Signals | null {
  const number = (code ?? 0) - 128;
  return (Object.entries(constants.signals).find(([, each]) => each === number)?.[0] ?? null) as NodeJS.Signals | null;
}

/** No isolation by the operating system. */
export const bareProcess: Sandbox = {
  grade: 'weak',
  takesPrograms: false,
  spawn({ file, args, cwd, gpus, hasNormalPriority }) {
    // The child gets its own process group, so that Ctrl-C reaches only the agent, which then stops its attempts in order.
    const detached = process.platform !== 'win32';
    const env = withNodeLibraries(gpus?.environment);
    const child = spawn(file, args, { env, cwd, stdio: ['pipe', 'pipe', 'pipe'], detached, windowsHide: true });
    if (hasNormalPriority !== true) lowerPriority(child.pid);
    return child;
  },
  refused: () => false,
  exceededMemory: () => false,
  openTree: () => Promise.reject(new Error('this machine has no sandbox for native programs')),
};
