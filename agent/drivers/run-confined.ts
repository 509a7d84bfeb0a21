import type { ChildProcess } from 'node:child_process';
import { constants } from 'node:os';

import type { ConfinedProgram } from '#agent/sandbox/sandbox.ts';
import { sessionGivesWay } from '#runtime/os/priority.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

import type { DriverRequest, Place } from './driver.ts';
import { pausing } from './pausing.ts';

const STDERR_BYTES = 16 * 1024;
/** How others end a process: a person, a service manager, a system without memory. What a process does wrong itself has other signals. */
const FROM_OUTSIDE: ReadonlySet<NodeJS.Signals | null> = new Set<NodeJS.Signals>(['SIGHUP', 'SIGINT', 'SIGKILL', 'SIGTERM']);

/** The end of a process, after which nothing of it is left. */
export interface Ended {
  /** Why we ended it; undefined: it ended by itself. */
  readonly because: string | undefined;
  /** Null when a signal has ended it. */
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  /** The same for people, or why it never began. */
  readonly how: string;
  /** The machine's own trouble: it says nothing against what ran. */
  readonly machineFailed: boolean;
  /** The last of its words. */
  readonly stderr: string;
  /** Wall time in which it ran. */
  readonly seconds: number;
}

/**
 * Runs a program for one attempt: no longer than the attempt may take, and not after it was stopped. Whoever keeps `request.started`'s argument may hold it.
 *
 * @param began is handed the process as soon as it is there, to talk to it
 */
export function runConfined(
  { host, sandbox }: Place,
  program: ConfinedProgram,
  { limits, signal, started }: Pick<DriverRequest, 'limits' | 'signal' | 'started'>,
  began: (child: ChildProcess) => void = () => undefined,
): Promise<Ended> {
  const child = sandbox.spawn(program);
  let because: string | undefined;
  const end = (why: string): void => {
    because ??= why;
    // All of its group: a sandbox that ends while it is being made leaves a half behind, which waits for the other for ever.
    signalGroup(child, 'SIGKILL');
  };
  const stop = (): void => end('stopped');
  const yielding = child.pid === undefined ? undefined : sessionGivesWay(host.scheduler, child.pid);
  const seconds = limits.timeoutSeconds;
  const running = pausing(host, child, seconds * 1000, () => end(`it ran longer than ${seconds} s (limits.timeoutSeconds)`));
  signal.addEventListener('abort', stop);
  const stderr = keepLast(child.stderr, STDERR_BYTES);
  // A child that dies early breaks this pipe; its end is reported below.
  child.stdin?.on('error', () => undefined);
  began(child);
  started?.(running);
  return new Promise((resolve) => {
    const settle = (by: Pick<Ended, 'code' | 'signal' | 'how'>, fromOutside: boolean): void => {
      running.end();
      yielding?.cancel();
      signal.removeEventListener('abort', stop);
      child.stdin?.destroy();
      const words = stderr();
      resolve({ because, ...by, machineFailed: fromOutside || sandbox.refused(words), stderr: words, seconds: running.seconds() });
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

/** A program that started another one says so of a signal that has ended it. */
function signalIn(code: number | null): NodeJS.Signals | null {
  const number = (code ?? 0) - 128;
  return (Object.entries(constants.signals).find(([, each]) => each === number)?.[0] ?? null) as NodeJS.Signals | null;
}

/** Keeps the last `limit` bytes of a stream: why something ended, it says at its end. */
function keepLast(stream: ChildProcess['stdout'], limit: number): () => string {
  let kept = Buffer.alloc(0);
  stream?.on('data', (chunk: Buffer) => {
    kept = Buffer.concat([kept, chunk.subarray(-limit)]).subarray(-limit);
  });
  return () => kept.toString('utf8');
}
