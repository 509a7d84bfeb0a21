import { type ChildProcess, spawn } from 'node:child_process';

import type { SandboxGrade } from '#contract/jobs/requirements.ts';
import { giveWay } from '#runtime/os/priority.ts';

/** A program that runs code which nobody trusts. All paths are absolute. */
export interface ConfinedProgram {
  readonly file: string;
  readonly args: readonly string[];
  readonly cwd: string;
  /** Files that it may read, beyond its own program and what that is linked with. */
  readonly reads: readonly string[];
  /** Files and folders that it may write; all of them exist. */
  readonly writes: readonly string[];
  /** Open files in the place of the pipes to its standard input and from its standard output. */
  readonly files?: { readonly input: number; readonly output: number };
  /** Of a native program, which nothing else binds. It also sees the programs and libraries that came with this machine's system. */
  readonly bounds?: { readonly memoryMiB: number; readonly fileMiB: number };
  /** For a program that computes on GPUs, which needs the system's libraries, too. */
  readonly gpus?: GpuAccess;
}

/** What a driver's library needs beyond itself. */
export interface GpuAccess {
  /** Files in /dev. */
  readonly devices: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

/**
 * How well this machine shuts in what runs for others:
 *
 * - `weak`: a process of its own with an empty environment. What binds it is inside it: WebAssembly, and Node's permission model.
 * - `limited`: the operating system binds it too. It sees the files that it is given and no others, no network, and no other process.
 * - `strong`: and it takes no more memory than it may, whatever it does. Nothing here does that yet.
 */
export interface Sandbox {
  readonly grade: SandboxGrade;
  /** Whether it is good enough for native programs: those with `bounds`. */
  readonly takesPrograms: boolean;
  /** Starts the program in a process group of its own, with pipes for its three standard streams, and below the priority of others. */
  spawn(program: ConfinedProgram): ChildProcess;
  /** Whether it is the sandbox that says this on the standard error: the program never began. */
  refused(stderr: string): boolean;
}

/** Shuts nothing in by itself. */
export const bareProcess: Sandbox = {
  grade: 'weak',
  takesPrograms: false,
  spawn({ file, args, cwd, gpus }) {
    // A process group of its own: Ctrl-C is for the agent, which ends its attempts in its own order.
    const detached = process.platform !== 'win32';
    const child = spawn(file, args, { env: { ...gpus?.environment }, cwd, stdio: ['pipe', 'pipe', 'pipe'], detached, windowsHide: true });
    giveWay(child.pid);
    return child;
  },
  refused: () => false,
};
