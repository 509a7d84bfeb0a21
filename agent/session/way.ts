import type { Timer } from '#runtime/actor/actor.ts';

/**
 * So long an attempt may stand still in all because somebody wants the machine, and at a time because it is too hot. Windows lets nobody hold
 * a process: there the time is for a last checkpoint only.
 */
export const PATIENCE_MS = process.platform === 'win32' ? 5_000 : 120_000;
/** For a last checkpoint, when it is known that the owner stays. */
const LAST_CHECKPOINT_MS = 5_000;
/** So long before the patience of the grid ends a last checkpoint is made. */
const ENDING_MS = 30_000;

/** Why an attempt stands still: the machine is wanted back, or has to cool down. */
type Cause = 'wanted' | 'hot';

export interface WayOptions {
  /** Monotonic, ms. */
  readonly now: () => number;
  readonly after: (ms: number, run: () => void) => Timer;
  readonly stand: () => void;
  readonly goOn: () => void;
  /** It leaves a checkpoint when it is told to stand still. */
  readonly leavesCheckpoint: boolean;
  readonly checkpointNow: () => void;
  /** So long from now on the grid waits for a result, ms. It is not told when the attempt stands still. */
  readonly resultPatienceMs: number;
  /** Its shard goes on elsewhere. */
  readonly giveBack: () => void;
}

/**
 * One attempt on a machine whose owner comes first.
 *
 * running ──he is back──▶ standing still ──he leaves──▶ running
 * standing still ──its patience is at an end──▶ given back, with the checkpoint that it made when he came
 *
 * A machine that its work makes hot stands still again and again, and gets its work done all the same: that uses up no patience. One that
 * does not cool down is heated by others.
 *
 * All pauses together may outlast the patience of the grid, which then leases the shard again. This attempt goes on beside the new one and may
 * be the first to end. Where it leaves checkpoints it makes one shortly before, so that the new one need not do again what is done.
 *
 * When he has paused the machine nothing waits for him: its patience ends as soon as a last checkpoint can be with the grid.
 */
export class Way {
  readonly #options: WayOptions;
  #left = PATIENCE_MS;
  readonly #ending: Timer | null;
  #standing: { readonly cause: Cause; readonly since: number; timer: Timer; leaving: boolean } | null = null;

  constructor(options: WayOptions) {
    this.#options = options;
    const { after, leavesCheckpoint, checkpointNow, resultPatienceMs } = options;
    this.#ending = leavesCheckpoint ? after(resultPatienceMs - ENDING_MS, checkpointNow) : null;
  }

  /** @param cause null: it may run */
  heed(cause: Cause | null): void {
    const { now, after, stand, goOn, giveBack } = this.#options;
    const before = this.#standing;
    if (cause === (before?.cause ?? null)) return;
    before?.timer.cancel();
    if (before?.cause === 'wanted') this.#left = Math.max(0, this.#left - (now() - before.since));
    const patience = cause === 'hot' ? PATIENCE_MS : this.#left;
    this.#standing = cause === null ? null : { cause, since: now(), timer: after(patience, giveBack), leaving: false };
    if (before === null) stand();
    else if (cause === null) goOn();
  }

  /** The machine is paused. */
  leave(): void {
    const { after, giveBack, leavesCheckpoint } = this.#options;
    this.heed('wanted');
    if (this.#standing === null || this.#standing.leaving) return;
    this.#standing.timer.cancel();
    this.#standing.timer = after(leavesCheckpoint ? LAST_CHECKPOINT_MS : 0, giveBack);
    this.#standing.leaving = true;
  }

  /** The attempt is over. */
  end(): void {
    this.#ending?.cancel();
    this.#standing?.timer.cancel();
  }
}
