import type { ChildProcess } from 'node:child_process';

import type { ConfinedProgram } from '#agent/sandbox/sandbox.ts';
import type { Limits } from '#contract/jobs/spec/limits.ts';

import type { DriverSetup } from '../driver.ts';
import { type ConfinedExit, runConfined } from '../run-confined.ts';
import { frameDecoder } from './attempt-protocol.ts';
import { STDERR_BYTES } from './outbox.ts';

/** The agent's handle of a runner process (`child.ts`). */
export interface Runner {
  readonly child: ChildProcess;
  /** Receives the runner's frames and its exit. It is null between attempts, when any frame is a protocol violation. */
  listener: RunnerListener | null;
  /** False once the process was killed or has exited. */
  readonly isAlive: boolean;
  /** Kills the process, and resolves when nothing of it is left. */
  stop(): Promise<void>;
}

export interface RunnerListener {
  frame(type: number, payload: Buffer): void;
  /** The runner sent bytes that are not a valid frame. */
  invalid(): void;
  exited(ended: ConfinedExit): void;
}

/** Starts a runner in the sandbox. It has no time limit of its own; each attempt has one. */
export function startRunner(setup: DriverSetup, program: ConfinedProgram, limits: Limits): Runner {
  const abort = new AbortController();
  const lifetime = { limits: { ...limits, timeoutSeconds: Number.POSITIVE_INFINITY }, signal: abort.signal };
  let child: ChildProcess | undefined;
  let hasExited = false;
  const exited = runConfined(setup, program, lifetime, (started) => (child = started)).then((ended) => {
    hasExited = true;
    return runner.listener?.exited(ended);
  });
  if (child === undefined) throw new Error('the sandbox started no process');
  const { stdout } = child;
  const runner: Runner = {
    child,
    listener: null,
    get isAlive() {
      return !hasExited && !abort.signal.aborted;
    },
    stop() {
      if (!hasExited) abort.abort();
      // The process counts as ended only when its pipes are read to their end.
      stdout?.resume();
      return exited;
    },
  };
  const decode = frameDecoder(STDERR_BYTES, (type, payload) => {
    if (runner.listener === null) void runner.stop();
    else runner.listener.frame(type, payload);
  });
  stdout?.on('data', (chunk: Buffer) => {
    if (decode(chunk)) return;
    runner.listener?.invalid();
    void runner.stop();
  });
  return runner;
}
