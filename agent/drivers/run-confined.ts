import type { ChildProcess } from 'node:child_process';

import { type ConfinedProgram, signalIn } from '#agent/sandbox/sandbox.ts';
import { lowerSessionPriority } from '#runtime/os/priority.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

import type { PreparedAttempt, DriverSetup } from './driver.ts';
import { memoryReason, timeReason } from './limit-reasons.ts';
import { pausing } from './pausing.ts';

const STDERR_BYTES = 16 * 1024;
/** The signals with which a person, a service manager or the OOM killer ends a process. A crash has other signals. */
const FROM_OUTSIDE: ReadonlySet<NodeJS.Signals | null> = new Set<NodeJS.Signals>(['SIGHUP', 'SIGINT', 'SIGKILL', 'SIGTERM']);
/**
 * The extra memory for Node and its compilers. It is above the allowance that these processes enforce themselves, so the cgroup is only the
 * backstop.
 */
export const RUNTIME_ALLOWANCE_MIB = 1024;

/** How a process ended. Nothing of it is still running. */
export interface ConfinedExit {
  /** Why the agent or the sandbox ended the process; undefined if it ended by itself. */
  readonly because: string | undefined;
  /** The limit that `because` names. */
  readonly limit?: 'timeoutSeconds' | 'memoryMiB' | undefined;
  /** The exit code; null if a signal ended the process. */
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  /** The exit code or signal as text, or why the process never started. */
  readonly how: string;
  /** A fault of the machine, not of the job. */
  readonly machineFailed: boolean;
  /** The end of its standard error. */
  readonly stderr: string;
  /** Wall time in which the process ran. */
  readonly seconds: number;
}

/**
 * Runs one of the agent's own programs in the sandbox, until it exits, exceeds the time limit or is stopped. `request.started` receives a
 * handle that suspends it.
 *
 * @param began receives the process as soon as it exists
 */
export function runConfined(
  { host, sandbox }: DriverSetup,
  program: ConfinedProgram,
  { limits, signal, started }: Pick<PreparedAttempt, 'limits' | 'signal' | 'started'>,
  began: (child: ChildProcess) => void = () => undefined,
): Promise<ConfinedExit> {
  const child = sandbox.spawn({ memoryMiB: limits.memoryMiB + RUNTIME_ALLOWANCE_MIB, ...program });
  let why: Pick<ConfinedExit, 'because' | 'limit'> | undefined;
  const end = (because: string, limit?: ConfinedExit['limit']): void => {
    why ??= { because, limit };
    // The whole group: if only the outer bubblewrap dies during its start, the inner one waits for it for ever.
    signalGroup(child, 'SIGKILL');
  };
  const stop = (): void => end('stopped');
  const yielding = child.pid === undefined ? undefined : lowerSessionPriority(host.scheduler, child.pid);
  const running = pausing(host, child, limits.timeoutSeconds * 1000, () => end(timeReason(limits), 'timeoutSeconds'));
  signal.addEventListener('abort', stop);
  if (signal.aborted) stop();
  const stderr = keepLast(child.stderr, STDERR_BYTES);
  // A child that dies early breaks this pipe; its end is reported below.
  child.stdin?.on('error', () => undefined);
  began(child);
  started?.(running);
  return new Promise((resolve) => {
    const settle = (by: Pick<ConfinedExit, 'code' | 'signal' | 'how'>, fromOutside: boolean): void => {
      running.end();
      yielding?.cancel();
      signal.removeEventListener('abort', stop);
      child.stdin?.destroy();
      if (sandbox.exceededMemory(child)) why ??= { because: memoryReason(limits), limit: 'memoryMiB' };
      const words = stderr();
      resolve({
        because: undefined,
        ...why,
        ...by,
        machineFailed: fromOutside || sandbox.refused(words),
        stderr: words,
        seconds: running.seconds(),
      });
    };
    // A process that could not be started has no exit, only this error.
    child.on('error', (error) => {
      if (child.pid === undefined) settle({ code: null, signal: null, how: error.message }, true);
    });
    child.on('close', (code, name) => {
      const by = name ?? signalIn(code);
      settle({ code: by === null ? code : null, signal: by, how: by ?? `exit code ${code}` }, FROM_OUTSIDE.has(by));
    });
  });
}

/** Keeps the last `limit` bytes of a stream. */
export function keepLast(stream: ChildProcess['stdout'], limit: number): () => string {
  let kept = Buffer.alloc(0);
  stream?.on('data', (chunk: Buffer) => {
    kept = Buffer.concat([kept, chunk.subarray(-limit)]).subarray(-limit);
  });
  return () => kept.toString('utf8');
}
