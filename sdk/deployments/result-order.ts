import type { Host } from '#runtime/actor/host.ts';

import { hashOf } from './exact-values.ts';

/**
 * Lets the concurrent branches of a retry interleave as in its earlier tries, so that a race has the same winner.
 *
 * The waits of a turn are its asks, steps and timers. Their history is a list of events: `+ID` when a wait begins, and `-ID` when the handler
 * gets its result or failure. Each report stores it, from the moment when two waits overlap.
 *
 * In a retry, a wait does not end before those that ended before it. If one of these has not begun yet, the retry may have left it out or
 * may ask in another order. So it counts only if the two waits overlapped, and only while something could still lead to it.
 */

const POLL_MS = 20;
/** Further timers of a turn fire in their own order. */
const MAX_TIMERS = 2_000;

interface Wait {
  readonly id: string;
  /** For error messages. */
  readonly name: string;
  readonly isTimer: boolean;
  /** It cannot end by itself: a timer that was cleared, or an ask that the coordinator holds. */
  readonly isBlocked: () => boolean;
  deliver?: () => void;
}

/** Call it when an ask or a step has its outcome. It resolves when the handler may get that. */
export type InOrder = () => Promise<void>;

interface OrderHost {
  readonly scheduler: Host['scheduler'];
  readonly hasPendingWork: () => boolean;
  /** No further result can be delivered for now. */
  readonly onPause: () => void;
  readonly fail: (error: unknown) => void;
}

const timerId = (ms: number, count: number): string => `t${Math.round(ms)}.${count}`;

export class ResultOrder {
  /** Results are being delivered, so the turn may yet make requests. */
  isDelivering = false;
  readonly #host: OrderHost;
  /** The waits that have begun and not ended, by their ids. */
  readonly #open = new Map<string, Wait>();
  /** Those of them that have a result, in the order of their earlier ends. */
  readonly #ready: Wait[] = [];
  readonly #timerCounts = new Map<number, number>();
  #timers = 0;
  #unstored: string[] = [];
  /** How many of them precede an ask or a step. */
  #kept = 0;
  #hasOverlap = false;
  #earlier: readonly string[] | undefined;
  readonly #endedEarly = new Set<string>();
  #positions = new Map<string, number>();
  /** The position in `#earlier` after the last end that was repeated. */
  #next = 0;
  #isEnding = false;
  #isClosed = false;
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
    return [...this.#open.values()].some(({ isTimer }) => !isTimer);
  }

  /** Why the turn cannot continue, if that is its order. */
  get obstacle(): Error | undefined {
    if (this.#missing === undefined) return undefined;
    return new Error(
      `the retried turn has not repeated an ask or a step that ended before ${this.#ready[0]?.name} in an earlier try: ` +
        'make each decision in `entity.once`, or accept another order with `corpgrid deployments retry NAME NUMBER --force`',
    );
  }

  /** Takes the history of the earlier tries. Only the first call counts. */
  load(history: string): void {
    if (this.#earlier !== undefined) return;
    // Only timers and asks that have timed out can have ended by now.
    this.#earlier = history.split(' ').filter((event) => !this.#endedEarly.has(event));
    this.#positions = new Map(this.#earlier.map((event, at) => [event, at] as const).toReversed());
  }

  /** Call it when an ask or a step is about to take effect, which may follow from any event so far. */
  keepEvents(): void {
    this.#kept = this.#unstored.length;
  }

  /** The events to store. A timer's end is left out until an effect follows it, so that a retry can succeed where a try has timed out. */
  takeHistory(): string {
    if (!this.#hasOverlap) return '';
    const timerAt = this.#unstored.findIndex((event, at) => at >= this.#kept && event.startsWith('-t'));
    const lastEnd = this.#unstored.findLastIndex((event, at) => event.startsWith('-') && (timerAt < 0 || at < timerAt));
    const events = this.#unstored.splice(0, lastEnd + 1).filter((event) => !this.#positions.has(event));
    this.#kept = 0;
    return events.map((event) => `${event} `).join('');
  }

  /** Begins an ask or a step. */
  begin(key: string, name: string, isHeld: () => boolean): InOrder {
    const wait = this.#begin({ id: hashOf(key).slice(0, 12), name, isTimer: false, isBlocked: isHeld });
    return () => new Promise((resolve) => this.#add(wait, resolve));
  }

  /** Begins a timer. When that is due, give its callback to the result. */
  beginTimer(ms: number, isCleared: () => boolean): (callback: () => void) => void {
    if ((this.#timers += 1) > MAX_TIMERS) return (callback) => callback();
    const count = (this.#timerCounts.get(Math.round(ms)) ?? 0) + 1;
    this.#timerCounts.set(Math.round(ms), count);
    const wait = this.#begin({ id: timerId(ms, count), name: `a timer of ${ms} ms`, isTimer: true, isBlocked: isCleared });
    return (callback) => {
      // An unknown timer may be the one that leads to the missing wait.
      if (this.#positions.has(`+${wait.id}`) && !this.#isEnding) return this.#add(wait, () => isCleared() || callback());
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

  /** The turn has ended, so nothing waits any more. */
  close(): void {
    this.#isClosed = true;
    this.finish();
  }

  #begin(wait: Wait): Wait {
    this.#hasOverlap ||= this.#open.size > 0;
    if (!this.#hasOverlap) this.#kept = this.#unstored.length = 0;
    this.#open.set(wait.id, wait);
    this.#unstored.push(`+${wait.id}`);
    return wait;
  }

  #end({ id }: Wait): void {
    this.#open.delete(id);
    if (this.#earlier === undefined) this.#endedEarly.add(`-${id}`);
    if (!this.#isClosed) this.#unstored.push(`-${id}`);
  }

  #endOf({ id }: Wait): number {
    return this.#positions.get(`-${id}`) ?? Infinity;
  }

  #add(wait: Wait, deliver: () => void): void {
    wait.deliver = deliver;
    const isBefore = (one: Wait): boolean => this.#endOf(one) <= this.#endOf(wait);
    this.#ready.splice(this.#ready.findLastIndex(isBefore) + 1, 0, wait);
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

  #mustWait(wait: Wait): boolean {
    const earlier = this.#earlier ?? [];
    const begin = this.#positions.get(`+${wait.id}`) ?? Infinity;
    let missing: string | undefined;
    for (let at = this.#next; at < Math.min(earlier.length, this.#endOf(wait)); at++) {
      const id = earlier[at]?.startsWith('-') ? earlier[at]?.slice(1) : undefined;
      if (id === undefined) continue;
      const other = this.#open.get(id);
      if (other?.isBlocked() === false && !(other.isTimer && this.#isEnding)) return true;
      if (other === undefined && at > begin && !id.startsWith('t')) missing ??= id;
    }
    // What followed this timer in the earlier try has come without it, so now the timer may belong to the branch of the missing wait.
    const isReplaced = wait.isTimer && this.#ready.some(({ id }) => (this.#positions.get(`+${id}`) ?? 0) > this.#endOf(wait));
    if (missing === undefined || isReplaced) return false;
    this.#missing = missing;
    const mayEnd = (one: Wait): boolean => !one.isTimer && one.deliver === undefined && !one.isBlocked();
    if (!this.#isEnding && ([...this.#open.values()].some(mayEnd) || this.#host.hasPendingWork())) return true;
    // The handler may have taken the wait for a timeout.
    if (this.#overtaken === missing) this.#host.fail(this.obstacle);
    this.#missing = undefined;
    return false;
  }
}
