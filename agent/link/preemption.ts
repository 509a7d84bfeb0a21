import type { Timer } from '#runtime/actor/actor.ts';
import { MAX_SUSPENSION_MS } from '#contract/agent/agent-link.ts';

/** The most time for a last checkpoint, with its handler and its upload. systemd and launchd kill a stopping agent after 60 s. */
export const LAST_CHECKPOINT_MS = 50_000;

/** Why an attempt is suspended: the machine is needed by its user or is on battery, it has to cool down, or the grid has ordered it. */
type Cause = 'wanted' | 'hot' | 'displaced';

export const RELEASE_REASONS: Readonly<Record<Cause, string>> = {
  wanted: 'its machine was reclaimed by its user',
  hot: 'its machine was too hot',
  displaced: 'it made room for other work',
};

export interface PreemptionOptions {
  /** Monotonic, ms. */
  readonly now: () => number;
  readonly after: (ms: number, run: () => void) => Timer;
  /** Suspends the attempt. */
  readonly suspend: () => void;
  /** Resumes the attempt. */
  readonly resume: () => void;
  /** Whether the attempt makes a checkpoint when it is suspended. */
  readonly leavesCheckpoint: boolean;
  /** Releases the attempt, so that its shard continues elsewhere. */
  readonly release: (reason: string) => void;
}

/**
 * Suspends, resumes and releases one attempt, because the machine's user or other work has priority.
 *
 *   running ──the user returns──▶ suspended ──the user leaves──▶ running
 *   running ──the grid displaces it──▶ suspended ──the grid ends the displacement──▶ running
 *   running, suspended ──a pause, or its memory is needed──▶ leaving ──a last checkpoint has reached the grid──▶ released
 *   suspended ──its time is used up──▶ released
 *
 * The coordinator ends long suspensions; the agent's own bound covers a lost connection.
 */
export class Preemption {
  readonly #options: PreemptionOptions;
  #ranMs = 0;
  /** Set once the checkpoint of this suspension needs no more time. */
  #saved: { readonly problem: string | undefined } | undefined;
  /** When the attempt started, or when its cause last changed. */
  #since: number;
  #suspension: { readonly cause: Cause; timer: Timer | null; releaseReason?: string } | null = null;

  constructor(options: PreemptionOptions) {
    this.#options = options;
    this.#since = options.now();
  }

  get isSuspended(): boolean {
    return this.#suspension !== null;
  }

  get isLeaving(): boolean {
    return this.#suspension?.releaseReason !== undefined;
  }

  /** The attempt is leaving, and the machine can wait for its last checkpoint. */
  get isUnhurried(): boolean {
    return this.isLeaving && this.#suspension?.cause === 'displaced';
  }

  /** The times of an attempt that is suspended for the machine's user; null for any other. */
  get userSuspensionTimes(): { readonly ranMs: number; readonly suspendedMs: number } | null {
    return this.#suspension?.cause === 'wanted' ? { ranMs: this.#ranMs, suspendedMs: this.#options.now() - this.#since } : null;
  }

  /** Call it when the grid has every checkpoint that the suspended attempt could make. A leaving attempt is then released. */
  saved(problem?: string): void {
    this.#saved = { problem };
    const reason = this.#suspension?.releaseReason;
    if (reason !== undefined) this.#options.release(problem === undefined ? reason : `${reason}; ${problem}`);
  }

  /** Suspends or resumes the attempt. @param cause null if it may run */
  update(cause: Cause | null): void {
    const { now, after, suspend, resume, release } = this.#options;
    const before = this.#suspension;
    if (cause === (before?.cause ?? null)) return;
    before?.timer?.cancel();
    if (before === null) {
      this.#saved = undefined;
      this.#ranMs += now() - this.#since;
    }
    this.#since = now();
    const wasUnhurried = this.isUnhurried;
    // A job may be paused for any time.
    this.#suspension = cause && {
      cause,
      timer: cause === 'displaced' ? null : after(MAX_SUSPENSION_MS, () => release(RELEASE_REASONS[cause])),
    };
    if (cause === null) resume();
    else if (before === null || wasUnhurried) suspend();
  }

  /** Releases the attempt after a last checkpoint. */
  leave(reason: string, cause: Cause = 'wanted'): void {
    const { after, leavesCheckpoint } = this.#options;
    // The earlier suspension may have left too little time for a checkpoint.
    if (cause === 'displaced' && leavesCheckpoint && !this.isLeaving) this.update(null);
    this.update(cause);
    if (this.#suspension === null || this.#suspension.releaseReason !== undefined) return;
    this.#suspension.timer?.cancel();
    this.#suspension.timer =
      leavesCheckpoint && this.#saved === undefined
        ? after(LAST_CHECKPOINT_MS, () => this.saved('its last checkpoint was not stored in time'))
        : after(0, () => this.saved(this.#saved?.problem));
    this.#suspension.releaseReason = reason;
  }

  /** Cancels the timer when the attempt has ended. */
  end(): void {
    this.#suspension?.timer?.cancel();
  }
}
