import type { LeasedCalls } from '#agent/drivers/driver.ts';
import type { CallMessage, LeaseReport, LeaseTerms } from '#contract/agent/lease-link.ts';
import type { Fence } from '#contract/primitives.ts';
import type { Cancellable } from '#runtime/actor/host.ts';

export interface WorkerLeaseOptions {
  readonly fence: Fence;
  readonly terms: LeaseTerms;
  /** Monotonic, ms. */
  readonly now: () => number;
  readonly after: (ms: number, run: () => void) => Cancellable;
  readonly send: (message: LeaseReport) => void;
  /** Resolves to false if a shutdown of the machine may have spoiled the reply (host-signal.ts). It usually takes at most `maxMs`. */
  readonly confirm?: ((maxMs: number) => Promise<boolean>) | undefined;
}

/** `confirm` delays the next call, so it may take only as long as the confirmed call did, plus this time. */
const MIN_CONFIRM_MS = 10;

/** The lease of a worker, between the session and the driver. contract/agent/lease-link.ts describes its states. */
export class WorkerLease implements LeasedCalls {
  readonly #options: WorkerLeaseOptions;
  /** Set while the lease is idle. */
  #idle: { readonly resolve: (input: Uint8Array | null) => void; readonly timer: Cancellable } | null = null;
  #openedAt: number | null = null;
  /** The number of the current call, or of the last one. */
  #call: number | null = null;
  #confirming: Promise<void> | undefined;
  #isRecalled = false;
  #isClosed = false;

  constructor(options: WorkerLeaseOptions) {
    this.#options = options;
  }

  next(): Promise<Uint8Array | null> {
    const { fence, terms, now, after, send } = this.#options;
    if (this.#confirming !== undefined) return this.#confirming.then(() => this.next());
    if (this.#isClosed) return Promise.resolve(null);
    if (this.#openedAt === null) send({ type: 'leaseOpened', fence });
    this.#openedAt ??= now();
    // Every lease waits for one call, so that jobs which take turns in a slot all progress.
    const leftMs = this.#call === null ? Infinity : this.#isRecalled ? 0 : this.#openedAt + terms.ms - now();
    if (leftMs <= 0) return Promise.resolve(null);
    return new Promise((resolve) => {
      this.#idle = { resolve, timer: after(Math.min(terms.idleMs, leftMs), () => this.close()) };
    });
  }

  reply(output: Uint8Array, seconds: number): void {
    const { confirm } = this.#options;
    if (confirm === undefined) return this.#send(output, seconds);
    this.#confirming = confirm(MIN_CONFIRM_MS + 1_000 * seconds).then((isValid) => {
      this.#confirming = undefined;
      return isValid ? this.#send(output, seconds) : this.close();
    });
  }

  #send(output: Uint8Array, seconds: number): void {
    const { fence, send } = this.#options;
    if (!this.#isClosed && this.#call !== null) send({ type: 'reply', fence, call: this.#call, output, seconds });
  }

  /** From now on the lease sends nothing, and takes no call. */
  close(): void {
    this.#isClosed = true;
    this.#wake(null);
  }

  call({ call, input }: Pick<CallMessage, 'call' | 'input'>): void {
    if (this.#idle === null) return;
    this.#call = call;
    this.#wake(input);
  }

  /** Ends the lease after its current call, or after its first. */
  recall(): void {
    this.#isRecalled = true;
    if (this.#call !== null) this.#wake(null);
  }

  #wake(input: Uint8Array | null): void {
    this.#idle?.timer.cancel();
    this.#idle?.resolve(input);
    this.#idle = null;
  }
}
