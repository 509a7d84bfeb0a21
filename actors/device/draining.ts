import { MAX_GRACE_SECONDS, type ToAgent } from '#contract/agent/agent-link.ts';

/** The default grace period of a drained machine, in seconds. */
export const GRACE_SECONDS = 120;
/** The grace period of an outdated agent: the time that an agent allows for a last checkpoint, with its handler and its upload. */
export const OUTDATED_GRACE_SECONDS = 50;

/** The seconds that remain of an admin's grace period, or undefined without a drain. Times are in ms since 1970. */
export function graceLeft(endsAt: number | undefined, now: number): number | undefined {
  return endsAt === undefined ? undefined : Math.min(MAX_GRACE_SECONDS, Math.max(0, Math.ceil((endsAt - now) / 1_000)));
}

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
