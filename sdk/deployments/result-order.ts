import { FORCE } from '#contract/deployments/limits.ts';
import type { Host } from '#runtime/actor/host.ts';

import { hashOf } from './exact-values.ts';
import { type Wait, WaitHistory } from './wait-history.ts';

/**
 * Lets the concurrent branches of a retry interleave as in its earlier tries, so that a race has the same winner.
 *
 * A wait does not end before those that ended before it. If one of these has not begun yet, the retry may have left it out or may ask in
 * another order. So it counts only if it is no read, if the two waits overlapped, and while something could still lead to it.
 */

const POLL_MS = 20;
/** Further timers of a turn fire in their own order. */
const MAX_TIMERS = 2_000;

interface OwnWait extends Wait {
  /** For error messages. */
  readonly name: string;
  /** It cannot end by itself: a timer that was cleared, or an ask that the coordinator holds. */
  readonly isBlocked: () => boolean;
  /** It is a step that is being computed, so its earlier end does not count. The number of the turn's ends before that. */
  computesAfter?: number;
  deliver?: () => void;
}

/** An ask or a step. */
export interface OrderedRequest {
  readonly hasFailedBefore: () => boolean;
  /** Call it when the outcome is known. It resolves when the handler may get that. */
  readonly inOrder: () => Promise<void>;
  /** Call it when a step begins to compute. The result tells whether another wait has ended since. */
  readonly computes: () => () => boolean;
  /** @param digests of a step's state and inputs, if an outside service may know its request by the turn's id */
  readonly failed: (digests?: string) => void;
  readonly wasRead: () => void;
  /** The first such digests of an earlier try. */
  readonly keyedBefore: () => string | undefined;
}

interface OrderHost {
  readonly scheduler: Host['scheduler'];
  readonly hasPendingWork: () => boolean;
  /** No further result can be delivered for now. */
  readonly onPause: () => void;
  readonly fail: (error: unknown) => void;
}

export class ResultOrder {
  readonly history = new WaitHistory();
  /** Results are being delivered, so the turn may yet make requests. */
  isDelivering = false;
  readonly #host: OrderHost;
  #begun = new Map<string, OwnWait>();
  readonly #open = new Set<OwnWait>();
  /** The open waits that have an outcome, in the order of their earlier ends. */
  readonly #ready: OwnWait[] = [];
  #timers = 0;
  #ends = 0;
  #lastTimerEnd = 0;
  #cause = '';
  /** The position in the earlier events after the last end that was repeated. */
  #next = 0;
  #isEnding = false;
  #isClosed = false;
  #hasRepeatedTimeout = false;
  /** The earlier wait that has not begun, and for which the first result is kept back. */
  #missing: string | undefined;
  /** That wait, if a new timer has overtaken the result meanwhile. */
  #overtaken: string | undefined;
  #poll: { cancel(): void } | undefined;

  constructor(host: OrderHost) {
    this.#host = host;
  }

  get isIdle(): boolean {
    return !this.isDelivering && this.#ready.length === 0;
  }

  get hasOpenRequests(): boolean {
    return [...this.#open].some(({ isTimer }) => !isTimer);
  }

  /** What the turn waits for, if that is not its handler. */
  get obstacle(): Error | undefined {
    const open = this.#isEnding ? [...this.#open].find(({ isTimer }) => !isTimer) : undefined;
    if (open !== undefined)
      return new Error(`its handler has ended, but the turn waits for ${open.name}: give that a time limit of its own`);
    return this.#missing === undefined ? undefined : this.#errorOfOrder();
  }

  #errorOfOrder(): Error {
    const cause = `the retried turn has not repeated an ask or a step that ended before ${this.#ready[0]?.name} in an earlier try`;
    return new Error(`${cause}: make each decision in \`entity.once\`, or ${FORCE}`);
  }

  /** Takes the history of the earlier tries. Only the first call counts. */
  load(history: string): void {
    if (this.history.earlier !== undefined) return;
    const begun = [...this.#begun.values()];
    this.history.load(history, begun);
    this.#begun = new Map(begun.map((wait) => [wait.id, wait]));
  }

  /** Returns undefined if the try is tentative, and this request would make it differ from the earlier ones. */
  begin(key: string, name: string, isHeld: () => boolean): OrderedRequest | undefined {
    const wait: OwnWait = { id: hashOf(key).slice(0, 12), name, isTimer: false, isBlocked: isHeld };
    if (!this.#begin(wait)) return undefined;
    return {
      hasFailedBefore: () => this.history.hasFailedBefore(wait.id),
      inOrder: () => new Promise((resolve) => this.#add(wait, resolve)),
      computes: () => {
        wait.computesAfter = this.#ends;
        return () => this.#ends !== wait.computesAfter;
      },
      failed: (digests) => {
        this.history.add('x', wait);
        if (digests !== undefined) this.history.addKeyed(wait, digests);
      },
      wasRead: () => this.history.add('r', wait),
      keyedBefore: () => this.history.keyedBefore(wait),
    };
  }

  /** Begins a timer. When that is due, give its callback to the result. */
  beginTimer(ms: number, isCleared: () => boolean): (callback: () => void) => void {
    if ((this.#timers += 1) > MAX_TIMERS) return (callback) => callback();
    const id = this.history.timerId(this.#cause, Math.round(ms));
    const wait: OwnWait = { id, name: `a timer of ${ms} ms`, isTimer: true, isBlocked: isCleared };
    this.#begin(wait);
    return (callback) => {
      // An unknown timer may be the one that leads to the missing wait.
      if (this.history.positionOf('+', wait) !== undefined && !this.#isEnding) return this.#add(wait, () => isCleared() || callback());
      this.#overtaken ??= this.#missing;
      this.#end(wait);
      callback();
    };
  }

  /** The handler has ended, so the waits that it has not begun are left out. */
  finish(): void {
    this.#isEnding = true;
    if (!this.isDelivering && this.#ready.length > 0) this.#resume();
  }

  /** The turn has ended or crashed, so nothing waits any more. */
  close(): void {
    this.#isClosed = true;
    this.finish();
  }

  /** The last events of a turn that has crashed. A step that has outlasted a timer and the turn counts as timed out. */
  historyAfterCrash(): string {
    for (const wait of this.#open)
      if (wait.deliver === undefined && (wait.computesAfter ?? Infinity) < this.#lastTimerEnd) this.history.add('x', wait);
    if (this.#hasRepeatedTimeout) this.history.suggestTentative();
    return this.history.take(true);
  }

  #begin(wait: OwnWait): boolean {
    if (!this.history.begin(wait, this.#open.size > 0)) return false;
    this.#begun.set(wait.id, wait);
    this.#open.add(wait);
    return true;
  }

  #end(wait: OwnWait): void {
    this.#open.delete(wait);
    if (this.#isClosed) return;
    this.history.add('-', wait);
    this.#ends += 1;
    if (wait.isTimer) this.#lastTimerEnd = this.#ends;
    else this.#cause = wait.id.slice(0, 6);
  }

  /** A new wait has no place in the earlier order, and is not kept back. */
  #endOf(wait: Wait): number {
    return this.history.positionOf('-', wait) ?? (this.history.positionOf('+', wait) === undefined ? -1 : Infinity);
  }

  #add(wait: OwnWait, deliver: () => void): void {
    wait.deliver = deliver;
    this.#ready.splice(this.#ready.findLastIndex((one) => this.#endOf(one) <= this.#endOf(wait)) + 1, 0, wait);
    if (!this.isDelivering) this.#resume();
  }

  /** Each result gets a task of its own, in which its branch runs until it waits. */
  #resume(): void {
    const { scheduler, onPause, fail } = this.#host;
    this.#poll?.cancel();
    this.isDelivering = true;
    scheduler.yieldThen(() => {
      const [first] = this.#ready;
      this.#missing = undefined;
      if (first === undefined || (!this.#isClosed && this.#mustWait(first))) {
        this.isDelivering = false;
        if (first !== undefined) this.#poll = scheduler.after(POLL_MS, () => this.#resume());
        return onPause();
      }
      this.#ready.shift();
      this.#end(first);
      if (this.#endOf(first) < Infinity) this.#next = Math.max(this.#next, this.#endOf(first) + 1);
      try {
        first.deliver?.();
      } catch (error) {
        fail(error);
      }
      this.#resume();
    });
  }

  /** Whether `wait` must not end before this one, which has begun. */
  #precedes(other: OwnWait, wait: OwnWait): boolean {
    if (!this.#open.has(other) || other.isBlocked()) return false;
    if (other.isTimer) return !this.#isEnding;
    // What runs again may take longer this time.
    return other.computesAfter === undefined && !(wait.isTimer && this.history.hasFailedBefore(other.id));
  }

  #mustWait(wait: OwnWait): boolean {
    const { earlier = [] } = this.history;
    const begin = this.history.positionOf('+', wait) ?? Infinity;
    let missing: string | undefined;
    for (let at = this.#next; at < Math.min(earlier.length, this.#endOf(wait)); at++) {
      const id = earlier[at]?.startsWith('-') ? earlier[at]?.slice(1) : undefined;
      if (id === undefined) continue;
      const other = this.#begun.get(id);
      if (other !== undefined && this.#precedes(other, wait)) {
        this.#hasRepeatedTimeout ||= other.isTimer && !wait.isTimer;
        return true;
      }
      if (other === undefined && at > begin && !id.startsWith('t') && this.history.positionOf('r', { id }) === undefined) missing ??= id;
    }
    // What followed this timer in the earlier try has come without it, so now the timer may belong to the branch of the missing wait.
    const isReplaced = wait.isTimer && this.#ready.some((one) => (this.history.positionOf('+', one) ?? 0) > this.#endOf(wait));
    if (missing === undefined || isReplaced) return false;
    this.#missing = missing;
    const mayEnd = (one: OwnWait): boolean => !one.isTimer && one.deliver === undefined && !one.isBlocked();
    if (!this.#isEnding && ([...this.#open].some(mayEnd) || this.#host.hasPendingWork())) return true;
    // The handler may have taken the wait for a timeout.
    if (this.#overtaken === missing) this.#host.fail(this.#errorOfOrder());
    this.#missing = undefined;
    return false;
  }
}
