import { MAX_GRACE_SECONDS, type ToAgent } from '#contract/agent/agent-link.ts';

/** The feature of an agent that empties itself within a grace and says when nothing is left. */
const DRAIN = 'drain';

/** The default grace period of a drained machine, in seconds. */
export const GRACE_SECONDS = 120;

/** Where one session stands with its drain. */
export class Draining {
  readonly #answers: boolean;
  #on: boolean;
  #answered = false;

  constructor(features: ReadonlySet<string>, on: boolean) {
    this.#answers = features.has(DRAIN);
    this.#on = on;
  }

  get on(): boolean {
    return this.#on;
  }

  /** The agent's word. */
  answered(): void {
    this.#answered = this.#on;
  }

  /** The order for the agent; one of an older version only writes it down, and gets nothing new from here. */
  turn(on: boolean, graceSeconds: number): ToAgent {
    this.#on = on;
    this.#answered = false;
    return { type: 'drain', on, ...(on && this.#answers ? { graceSeconds } : {}) };
  }

  /** Nothing is left there, also of what only the grid counts. */
  isDrained(left: number): boolean {
    return this.#on && left === 0 && (this.#answered || !this.#answers);
  }
}

interface DrainOrder {
  readonly device: string;
  /** Of the session that the order was given to. */
  readonly sessionEpoch: number;
  /** Null: it takes work again. */
  readonly graceSeconds: number | null;
}

/**
 * When the graces end that were given here. An order may get lost with the line to its machine: the next session is told what is left.
 * `now` is monotonic, ms.
 */
export class DrainOrders {
  readonly #orders = new Map<string, { sessionEpoch: number; readonly endsAt: number }>();

  given({ device, sessionEpoch, graceSeconds }: DrainOrder, now: number): void {
    if (graceSeconds === null) this.#orders.delete(device);
    else this.#orders.set(device, { sessionEpoch, endsAt: now + graceSeconds * 1_000 });
  }

  /**
   * Seconds that a new session of the device has left. The maximum where nothing is known, for its agent may know more, and the nearer end
   * counts there: after a session elsewhere the order may be another one.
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
