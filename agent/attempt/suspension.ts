import { HANDLER_MS, type RunningProcess } from '#agent/drivers/driver.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { Context, Timer } from '#runtime/actor/actor.ts';

import type { AttemptProtocol } from './attempt.protocol.ts';

/**
 * How long a job without a checkpoint signal has for its last checkpoint. A returning user must get the machine back within a second,
 * whereas a stopping agent can wait.
 */
const CHECKPOINT_GRACE_MS = { usual: 500, stopping: 5_000 };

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
  #current: { readonly timer: Timer; isCheckpointTaken?: true; problem?: string | undefined; samples: number } | null = null;

  constructor(context: Context<typeof AttemptProtocol>, args: SuspensionArgs, isUploaded: () => boolean) {
    this.#context = context;
    this.#args = args;
    this.#isUploaded = isUploaded;
  }

  started(process: RunningProcess): void {
    this.#process = process;
    this.#finishSaving();
  }

  suspend(): void {
    const { command, isStopping, isUnhurried } = this.#args;
    const process = this.#process;
    this.#current?.timer.cancel();
    const checkpointMs = isUnhurried?.() === true ? HANDLER_MS : CHECKPOINT_GRACE_MS[isStopping?.() === true ? 'stopping' : 'usual'];
    const ms =
      command.checkpoint === undefined || process === null ? 0 : command.checkpoint.signal === undefined ? checkpointMs : HANDLER_MS;
    const timer = this.#context.after(ms, () => (process?.save === undefined ? this.#finishSaving() : process.pause()));
    this.#current = { timer, samples: 0 };
    if (process?.save === undefined) return this.makeCheckpoint();
    this.#context.pipe(process.save(), (saved) => {
      if (this.#current?.timer === timer) this.#finishSaving(saved.ok ? saved.value : 'its checkpoint failed');
    });
  }

  checkpointMade(): void {
    if (this.#process?.save === undefined) this.#finishSaving();
  }

  reportIfSaved(): void {
    if (this.#current?.isCheckpointTaken === true && this.#isUploaded()) this.#args.onSaved?.(this.#current.problem);
  }

  /**
   * Whether a due resource sample should be taken. A paused process gets 2 of every 60: two show that it uses no CPU, and its memory
   * changes only by paging.
   */
  needsSample(): boolean {
    return this.#current?.isCheckpointTaken !== true || this.#current.samples++ % 60 < 2;
  }

  /** Takes samples again when the link has a new session, in which the coordinator does not know the attempt's memory. */
  sampleAgain(): void {
    if (this.#current !== null) this.#current.samples = 0;
  }

  resume(): void {
    this.#current?.timer.cancel();
    this.#current = null;
    this.#process?.resume();
  }

  #finishSaving(problem?: string): void {
    if (this.#current === null) return;
    this.#current = { ...this.#current, isCheckpointTaken: true, problem };
    this.#process?.pause();
    this.reportIfSaved();
  }
}
