import { tmpdir } from 'node:os';
import path from 'node:path';

import type { CommandObstacle } from '#contract/agent/command-obstacle.ts';
import { messageOf } from '#runtime/errors.ts';

import type { ListenerProblem } from './calls/supervisor-text.ts';
import type { Sandbox } from './sandbox.ts';
import { ProbeFailed, ProbeTimedOut, TIMEOUT_FIX, type Violations } from './self-test.ts';

export interface SandboxProblem {
  readonly reason: string;
  readonly fix?: string;
  /** For a problem that keeps commands from running. Default: `selfTest`. */
  readonly obstacle?: CommandObstacle;
}

export interface FoundSandbox {
  readonly sandbox: Sandbox;
  /** What does not work on this machine, and what would help. */
  readonly problem?: SandboxProblem;
  /** Why commands run here, but not in container images. */
  readonly imageProblem?: SandboxProblem;
  /** Why commands on Linux run without seccomp notifications. */
  readonly watchProblem?: ListenerProblem | undefined;
}

export const UNWATCHED = 'commands are not watched for missing files, and cannot use inotify or overlays';
export const FOLDER_FIX = 'choose a folder of this user on a local disk with --state, or for `up` with --data';

export interface SelfTest {
  /** The name of the sandbox. */
  readonly name: string;
  readonly subject: 'process' | 'command';
  /** The advice to give if the self-test's program fails to run. */
  readonly fix?: string;
}

/** Null if the self-test passes. Never rejects. */
export async function problemOf(result: Promise<Violations>, { name, subject, fix }: SelfTest): Promise<SandboxProblem | null> {
  try {
    const violations = await result;
    return violations.length === 0 ? null : { reason: `a program in ${name} here ${violations.join(', ')}` };
  } catch (error) {
    if (error instanceof ProbeTimedOut) return { reason: `in ${name}, ${error.message}`, fix: TIMEOUT_FIX };
    const prefix = error instanceof ProbeFailed ? `${subject === 'process' ? 'nothing' : 'no command'} runs in ${name} here: ` : '';
    return { reason: prefix + messageOf(error), ...(fix !== undefined && { fix }) };
  }
}

/** Runs a self-test in the folder of commands. If it fails, a second run in the temporary folder shows whether the folder is the cause. */
export async function problemIn(
  folder: string | undefined,
  run: (folder: string) => Promise<Violations>,
  test: SelfTest,
): Promise<SandboxProblem | null> {
  const problem = await problemOf(run(path.resolve(folder ?? tmpdir())), test);
  if (problem === null || folder === undefined || problem.fix === TIMEOUT_FIX) return problem;
  if ((await problemOf(run(tmpdir()), test)) !== null) return problem;
  // The agent reports a full disk by itself, and takes commands again when there is room.
  if (/no space left|quota exceeded|EDQUOT/i.test(problem.reason)) return null;
  return { reason: `the sandbox does not work in ${path.resolve(folder)}: ${problem.reason}`, fix: FOLDER_FIX };
}

/** Undefined if commands run. */
export function obstacleOf({ sandbox, problem }: FoundSandbox): CommandObstacle | undefined {
  return sandbox.takesPrograms ? undefined : (problem?.obstacle ?? 'selfTest');
}

export function withoutCommands(sandbox: Sandbox, problem: SandboxProblem | null): FoundSandbox {
  return problem === null ? { sandbox } : { sandbox: { ...sandbox, takesPrograms: false }, problem };
}
