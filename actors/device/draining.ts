import { MAX_GRACE_SECONDS, type ToAgent } from '#contract/agent/agent-link.ts';

/** The default grace period of a drained machine, in seconds. */
export const GRACE_SECONDS = 120;
/** The grace period of an outdated agent: the time that an agent allows for a last checkpoint, with its handler and its upload. */
export const OUTDATED_GRACE_SECONDS = 50;

/** The drain state of one session. */
export class Draining {
  #on: boolean;
  #answered = false;

  constructor(on: boolean) {
    this.#on = on;
  }

  get on(): boolean {
    return this.#on;
  }

  /** The agent has reported that it is drained. */
  answered(): void {
    this.#answered = this.#on;
  }

  /** Starts or ends the drain, and returns the order for the agent. Without a grace period, the agent only logs it and gets no new work. */
  set(on: boolean, graceSeconds: number | undefined): ToAgent {
    this.#on = on;
    this.#answered = graceSeconds === undefined;
    return { type: 'drain', on, ...(on && graceSeconds !== undefined ? { graceSeconds } : {}) };
  }

  /** Whether the drain is complete. `left` is the number of attempts and completions that the coordinator still counts. */
  isDrained(left: number): boolean {
    return this.#on && left === 0 && this.#answered;
  }
}

interface DrainOrder {
  readonly device: string;
  /** The epoch of the session that received the order. */
  readonly sessionEpoch: number;
  /** Null ends the drain. */
  readonly graceSeconds: number | null;
}

/**
 * The ends of the grace periods that this coordinator has ordered. An order can be lost with the connection, so the next session receives
 * the remaining time. `now` is monotonic, in ms.
 */
export class DrainOrders {
  readonly #orders = new Map<string, { sessionEpoch: number; readonly endsAt: number }>();

  given({ device, sessionEpoch, graceSeconds }: DrainOrder, now: number): void {
    if (graceSeconds === null) this.#orders.delete(device);
    else this.#orders.set(device, { sessionEpoch, endsAt: now + graceSeconds * 1_000 });
  }

  /**
   * The seconds of grace that remain for a new session. Returns the maximum if the order is unknown, or may have been replaced on another
   * coordinator in between; the agent applies the earlier of this end and its own.
   */
  left(device: string, sessionEpoch: number, now: number): number {
    const order = this.#orders.get(device);
    if (order === undefined) return MAX_GRACE_SECONDS;
    if (order.sessionEpoch !== sessionEpoch - 1) {
      this.#orders.delete(device);
      return MAX_GRACE_SECONDS;
    }
    order.sessionEpoch = sessionEpoch;
    return Math.max(0, Math.ceil((order.endsAt - now) / 1_000));
  }
}
