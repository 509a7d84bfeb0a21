import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

import type { Clock } from '#runtime/actor/host.ts';

/** How long a program that died or fell silent is left alone. */
const PAUSE_MS = 60_000;

export interface RunningProgramOptions {
  readonly clock: Clock;
  readonly program: string;
  readonly args: readonly string[];
  readonly onLine: (line: string) => void;
}

/**
 * A program that goes on running and prints a reading now and then: to start it for each reading would cost more than all else that is
 * read. One that died or fell silent is started again, at most once a minute, when `keepRunning` is called.
 */
export class RunningProgram {
  readonly #options: RunningProgramOptions;
  #child: ChildProcess | undefined;
  #startedAt = Number.NEGATIVE_INFINITY;
  #heardAt = Number.NEGATIVE_INFINITY;
  #stopped = false;

  constructor(options: RunningProgramOptions) {
    this.#options = options;
    this.keepRunning();
  }

  stop(): void {
    this.#stopped = true;
    this.#child?.kill('SIGKILL');
  }

  keepRunning(): void {
    const { clock, program, args, onLine } = this.#options;
    const now = clock.now();
    if (this.#stopped || now - this.#startedAt < PAUSE_MS) return;
    if (this.#child !== undefined) {
      if (now - Math.max(this.#startedAt, this.#heardAt) >= PAUSE_MS) this.#child.kill('SIGKILL');
      return;
    }
    this.#startedAt = now;
    let child: ChildProcess;
    try {
      child = spawn(program, [...args], { stdio: ['ignore', 'pipe', 'ignore'], windowsHide: true });
    } catch {
      // A machine without memory for it. It is tried again after a pause.
      return;
    }
    this.#child = child;
    const gone = (): void => void (this.#child = undefined);
    child.once('exit', gone).once('error', gone);
    // A machine without a file to spare has made no pipe, and says so by the error.
    if (child.stdout === null || child.stdout === undefined) return;
    createInterface({ input: child.stdout }).on('line', (line) => {
      this.#heardAt = clock.now();
      onLine(line);
    });
  }
}
