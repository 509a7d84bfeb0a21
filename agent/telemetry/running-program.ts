import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

import type { Clock } from '#runtime/actor/host.ts';

/** The delay before a program that died or fell silent is restarted. */
const RESTART_DELAY_MS = 60_000;

export interface RunningProgramOptions {
  readonly clock: Clock;
  readonly program: string;
  readonly args: readonly string[];
  readonly onLine: (line: string) => void;
}

/**
 * A long-running program that prints readings periodically, because starting it for each reading would be too expensive. `keepRunning`
 * restarts one that died or fell silent, at most once a minute.
 */
export class RunningProgram {
  readonly #options: RunningProgramOptions;
  #child: ChildProcess | undefined;
  #startedAt = Number.NEGATIVE_INFINITY;
  #lastLineAt = Number.NEGATIVE_INFINITY;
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
    if (this.#stopped || now - this.#startedAt < RESTART_DELAY_MS) return;
    if (this.#child !== undefined) {
      if (now - Math.max(this.#startedAt, this.#lastLineAt) >= RESTART_DELAY_MS) this.#child.kill('SIGKILL');
      return;
    }
    this.#startedAt = now;
    let child: ChildProcess;
    try {
      child = spawn(program, [...args], { stdio: ['pipe', 'pipe', 'ignore'], windowsHide: true });
    } catch {
      // The machine has no memory for the process. It is retried after the delay.
      return;
    }
    this.#child = child;
    const gone = (): void => void (this.#child = undefined);
    child.once('exit', gone).once('error', gone);
    // Without a free file descriptor there is no pipe, and the 'error' event reports that.
    if (child.stdout === null || child.stdout === undefined) return;
    createInterface({ input: child.stdout }).on('line', (line) => {
      this.#lastLineAt = clock.now();
      onLine(line);
    });
  }
}
