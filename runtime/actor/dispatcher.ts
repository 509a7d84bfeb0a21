import type { Host } from './host.ts';

const SLICE_MS = 2;
/** A bound for a clock that does not advance. */
const MESSAGES_PER_SLICE = 65_536;
/** The clock is read about this often, because one read costs more than a small message. */
const STRETCH_MS = 0.05;
/** The maximum number of messages between two reads of the clock. */
const MAX_STRETCH = 1_024;
/** How long an actor may continue a burst that the end of a stretch has interrupted. */
const BURST_MS = 0.25;
/** Code that blocks the thread for longer is reported as slow. */
const SLOW_MS = 50;
/**
 * For this long after a slow stretch, each message is timed separately to find the slow one. A count of messages would not work: under
 * load, thousands pass before it recurs.
 */
const SUSPICION_MS = 300_000;

/** An entry of the run queue. */
export interface Runnable {
  /** For the dispatcher only: the next entry of the run queue. */
  nextReady: Runnable | null;
  /**
   * Handles at most this many messages and returns how many it handled, at least 1. Must not throw. If its burst is unfinished, it
   * calls `Dispatcher.interrupted`.
   */
  run(budget: number): number;
}

/** Receives timing events while actors run. Must not throw. */
export interface Timekeeper {
  /** Called after each yield, before the next burst. */
  resumed(now: number): void;
  /** Called after a slow stretch. `last` had the last burst, but if there were several messages, any of them may have been slow. */
  slow(messages: number, ms: number, last: Runnable): void;
}

/**
 * Gives actors their bursts, in the order in which they became ready.
 *
 * The first ready actor schedules (kicks) a drain of the run queue as a microtask. The drain continues until the queue is empty, but yields
 * to the event loop after a slice of 2 ms or 65,536 messages. Only a full yield serves sockets and timers; microtasks and message ports
 * would starve them. A slice lasts until the event loop has turned, however many drains it contains: async handlers and asks in a loop end
 * one drain and kick the next, all in microtasks.
 *
 * A stretch is the messages between two reads of the clock. The first stretch of a drain is one message. Each later one has as many as
 * should take 50 µs, at most twice as many as the last and at most 1,024. Slow handlers therefore overrun a slice by at most one stretch,
 * which is short if they take a microsecond or more. For five minutes after a slow stretch, each stretch is one message, so that the next
 * slow handler can be named.
 *
 * A burst that the end of a stretch interrupts continues in the next one, for up to 0.25 ms. Otherwise a consumer could handle fewer
 * messages per burst than its producer sends, and its mailbox would grow.
 */
export class Dispatcher {
  private readonly host: Host;
  private readonly timekeeper: Timekeeper;
  /** The run queue is an intrusive linked list. */
  private first: Runnable | null = null;
  private last: Runnable | null = null;
  /** The runnable whose burst the end of the stretch interrupted, and since when consecutive stretches have ended that way. */
  private unfinished: Runnable | null = null;
  private interruptedSince = 0;
  private draining = false;
  /** Until this time, each stretch is one message. */
  private suspiciousUntil = -Infinity;
  /** True while the event loop has not turned since the slice began. */
  private inSlice = false;
  /** The deadline of the current slice, and its number of messages before this stretch. */
  private sliceEnd = 0;
  private messages = 0;
  /** The start time of the current stretch, and its message budget. */
  private before = 0;
  private stretch = 1;

  constructor(host: Host, timekeeper: Timekeeper) {
    this.host = host;
    this.timekeeper = timekeeper;
  }

  /** Removes and returns the front of the run queue. */
  private next(): Runnable | null {
    const runnable = this.first;
    if (runnable === null) return null;
    const next = runnable.nextReady;
    this.first = next;
    if (next === null) this.last = null;
    else runnable.nextReady = null;
    return runnable;
  }

  /** Appends to the run queue. The caller ensures that no runnable is queued twice. */
  ready(runnable: Runnable): void {
    const { last } = this;
    this.last = runnable;
    if (last !== null) last.nextReady = runnable;
    else {
      this.first = runnable;
      if (!this.draining) this.kick();
    }
  }

  /** For the running runnable: its budget is used up but its burst is not over. The dispatcher queues it again. */
  interrupted(runnable: Runnable): void {
    this.unfinished = runnable;
  }

  private kick(): void {
    this.draining = true;
    this.host.scheduler.microtask(this.kicked);
  }

  private readonly kicked = (): void => {
    const now = this.host.clock.now();
    if (!this.inSlice) this.beginSlice(now);
    if (this.isSpent(now)) this.host.scheduler.yieldThen(this.resumed);
    else this.drain(now);
  };

  private readonly resumed = (): void => {
    const now = this.host.clock.now();
    this.timekeeper.resumed(now);
    this.beginSlice(now);
    this.drain(now);
  };

  private beginSlice(now: number): void {
    this.inSlice = true;
    this.sliceEnd = now + SLICE_MS;
    this.messages = 0;
    this.host.scheduler.yieldThen(this.endSlice);
  }

  private readonly endSlice = (): void => {
    this.inSlice = false;
  };

  private isSpent(now: number): boolean {
    return this.messages >= MESSAGES_PER_SLICE || now > this.sliceEnd;
  }

  private drain(now: number): void {
    this.before = now;
    this.interruptedSince = now;
    this.stretch = 1;
    let left = 1;
    for (let runnable = this.next(); runnable !== null; runnable = this.next()) {
      left -= runnable.run(left);
      if (left <= 0 || this.first === null) {
        left = this.nextStretch(left, runnable);
        if (left === 0) return;
      }
    }
    this.draining = false;
  }

  /** Puts the interrupted runnable at the front of the queue, or at the back if its burst has used up its time. */
  private requeue(now: number): void {
    const { unfinished } = this;
    if (unfinished !== null && now - this.interruptedSince <= BURST_MS) {
      unfinished.nextReady = this.first;
      this.first = unfinished;
      this.last ??= unfinished;
    } else {
      this.interruptedSince = now;
      if (unfinished !== null) this.ready(unfinished);
    }
    this.unfinished = null;
  }

  /** Called after a stretch with the unused budget. Returns the length of the next stretch, or 0 to yield to the event loop. */
  private nextStretch(left: number, latest: Runnable): number {
    const now = this.host.clock.now();
    const took = now - this.before;
    const ran = this.stretch - left;
    this.messages += ran;
    this.requeue(now);
    if (took > SLOW_MS) {
      this.suspiciousUntil = now + SUSPICION_MS;
      this.timekeeper.slow(ran, took, latest);
    }
    if (this.isSpent(now) && this.first !== null) {
      this.host.scheduler.yieldThen(this.resumed);
      return 0;
    }
    this.before = now;
    const alike = now < this.suspiciousUntil ? 1 : Math.max(Math.floor((ran * STRETCH_MS) / took), 1);
    this.stretch = Math.min(alike, this.stretch * 2, MAX_STRETCH);
    return this.stretch;
  }
}
