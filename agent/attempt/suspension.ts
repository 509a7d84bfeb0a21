import { HANDLER_MS, type RunningProcess } from '#agent/drivers/driver.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { Context, Timer } from '#runtime/actor/actor.ts';

import type { AttemptProtocol } from './attempt.protocol.ts';

/** The time for a last checkpoint without a signal. A user must get the machine back within a second; a stopping agent can wait. */
const LAST_STEPS_MS = { usual: 500, stopping: 5_000 };

export interface SuspensionArgs {
  readonly command: AttemptSpec;
  readonly isStopping?: () => boolean;
  /** The attempt will be released for other work, which can wait for its last checkpoint. */
  readonly isUnhurried?: () => boolean;
  /** Called when the attempt is suspended, and the grid has all checkpoints that it could make. It may be called repeatedly. */
  readonly onSaved?: (problem?: string) => void;
}

/**
 * Pauses an attempt's process when the attempt is suspended, also a process that starts later.
 *
 *   running ──suspend──▶ saving ──the checkpoint is made──▶ taken ──it is uploaded──▶ `onSaved`
 *
 * A process whose time for saving is over is paused. The files of a command are still saved then.
 */
export class AttemptSuspension {
  makeCheckpoint = (): void => undefined;
  readonly #context: Context<typeof AttemptProtocol>;
  readonly #args: SuspensionArgs;
  readonly #isUploaded: () => boolean;
  #process: RunningProcess | null = null;
  #current: { readonly timer: Timer; isTaken?: true; problem?: string | undefined; samples: number } | null = null;

  constructor(context: Context<typeof AttemptProtocol>, args: SuspensionArgs, isUploaded: () => boolean) {
    this.#context = context;
    this.#args = args;
    this.#isUploaded = isUploaded;
  }

  started(process: RunningProcess): void {
    this.#process = process;
    this.#taken();
  }

  suspend(): void {
    const { command, isStopping, isUnhurried } = this.#args;
    const process = this.#process;
    this.#current?.timer.cancel();
    const stepsMs = isUnhurried?.() === true ? HANDLER_MS : LAST_STEPS_MS[isStopping?.() === true ? 'stopping' : 'usual'];
    const ms = command.checkpoint === undefined || process === null ? 0 : command.checkpoint.signal === undefined ? stepsMs : HANDLER_MS;
    const timer = this.#context.after(ms, () => (process?.save === undefined ? this.#taken() : process.pause()));
    this.#current = { timer, samples: 0 };
    if (process?.save === undefined) return this.makeCheckpoint();
    this.#context.pipe(process.save(), (saved) => {
      if (this.#current?.timer === timer) this.#taken(saved.ok ? saved.value : 'its checkpoint failed');
    });
  }

  checkpointMade(): void {
    if (this.#process?.save === undefined) this.#taken();
  }

  reportIfSaved(): void {
    if (this.#current?.isTaken === true && this.#isUploaded()) this.#args.onSaved?.(this.#current.problem);
  }

  /**
   * Whether a sample that is due should be taken. Two samples show that a paused process uses no CPU, and its memory changes only by
   * paging.
   */
  needsSample(): boolean {
    return this.#current?.isTaken !== true || this.#current.samples++ % 60 < 2;
  }

  /** A new session does not know the attempt's memory. */
  sampleAgain(): void {
    if (this.#current !== null) this.#current.samples = 0;
  }

  resume(): void {
    this.#current?.timer.cancel();
    this.#current = null;
    this.#process?.resume();
  }

  #taken(problem?: string): void {
    if (this.#current === null) return;
    this.#current = { ...this.#current, isTaken: true, problem };
    this.#process?.pause();
    this.reportIfSaved();
  }
}
