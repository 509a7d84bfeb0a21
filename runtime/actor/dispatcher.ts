import type { Host } from './host.ts';

const SLICE_MS = 2;
/** Against a clock that stands still: at 15 ns for each message it is half of a slice. */
const MESSAGES_PER_SLICE = 65_536;
/** The clock is read about this often: to read it amid messages costs as much as to handle ten small ones. */
const STRETCH_MS = 0.05;
/** And after so many messages at most, however quick the last ones were. */
const LONGEST_STRETCH = 1_024;
/** So long an actor may go on when a stretch ends in the middle of its turn. */
const TURN_MS = 0.25;
/** Code that holds the thread for longer is slow, and told of. */
const SLOW_MS = 50;
/**
 * So long after a slow stretch each message is timed by itself, as only that tells whose it was. A number of messages would not do: under load
 * thousands pass before the slow one comes again.
 */
const SUSPICION_MS = 300_000;

/** Something that takes its turn when it is its turn. */
export interface Runnable {
  /** For the dispatcher only: who stands behind it in the run queue. */
  nextReady: Runnable | null;
  /**
   * Handles so many messages at most; answers how many it did, at least 1. Must not throw. As long as there are some left it may go on
   * with `Dispatcher.next`, and names the last one that had a turn in `Dispatcher.latest`. If that one had more to do in its turn, it says
   * so by `Dispatcher.interrupted`.
   */
  run(most: number): number;
}

/** Told how time passes while actors run. Must not throw. */
export interface Timekeeper {
  /** Before the first turn after a kick or a yield, and after the last one. */
  began(): void;
  ended(): void;
  /** After each yield, before the next turn. */
  resumed(now: number): void;
  /**
   * After a stretch that was slow: so many messages and turns took so long. `last` was the last one that had a turn; of several messages
   * the slow one may have been anybody's.
   */
  slow(messages: number, ms: number, last: Runnable): void;
}

/**
 * Gives actors their turns, in the order in which they became ready.
 *
 * The first one that becomes ready kicks the drain as a microtask. The drain goes on until nobody is ready, but yields to the event
 * loop after 2 ms or 65,536 messages, whichever comes first. Only a full yield lets sockets and timers through; microtasks and message ports
 * would starve them. A slice lasts until the event loop has gone round, however many drains there are in it: async handlers and whoever
 * asks in a loop end one drain and kick the next, all in microtasks.
 *
 * The clock is read between stretches. The first stretch of a drain is one message. The next one has as many as take 50 µs if they are like
 * those before, at most twice as many, and never more than 1,024. So slow handlers cannot overrun the slice by more than one stretch, and where they
 * take a microsecond or more that is short. For five minutes after a slow one a stretch is one message, so that the next slow one has a name.
 *
 * Whose turn a stretch interrupts goes on in the next one, for a quarter of a millisecond. Otherwise an actor could take fewer messages in
 * a turn than another one sends it in one, and its mailbox would grow until the other is done: to handle a message that has waited so long
 * costs five times as much, as no cache holds it any more (docs/actor-runtime.md).
 */
export class Dispatcher<Shared = unknown> {
  /** So many messages have come into the mailboxes. One count for all: a word less that each message touches of its actor. */
  admitted = 0;
  /**
   * What all who stand in this run queue share; the system sets it before there is any. They come to it by way of the dispatcher, and not the
   * other way round, as each message needs this object.
   */
  kernel!: Shared;
  private readonly host: Host;
  private readonly timekeeper: Timekeeper;
  /** The run queue is a list through those who stand in it. */
  private first: Runnable | null = null;
  private last: Runnable | null = null;
  /** Who had a turn last. */
  latest: Runnable | null = null;
  /** Whose turn the end of the stretch interrupts, and since when turns were interrupted in one stretch after the other. */
  private unfinished: Runnable | null = null;
  private interruptedSince = 0;
  private draining = false;
  /** Until then each stretch is one message. */
  private suspiciousUntil = -Infinity;
  /** The event loop has not gone round since the slice began. */
  private inSlice = false;
  /** Of the slice that runs: when it is over, and how many messages it had before this stretch. */
  private sliceEnd = 0;
  private messages = 0;
  /** Of the stretch that runs: when it began, and how many messages it may have. */
  private before = 0;
  private stretch = 1;

  constructor(host: Host, timekeeper: Timekeeper) {
    this.host = host;
    this.timekeeper = timekeeper;
  }

  /** Whose turn is next. */
  get front(): Runnable | null {
    return this.first;
  }

  /** For whoever runs: takes the next one out of the run queue. */
  next(): Runnable | null {
    const runnable = this.first;
    if (runnable === null) return null;
    const next = runnable.nextReady;
    this.first = next;
    if (next === null) this.last = null;
    else runnable.nextReady = null;
    return runnable;
  }

  /** Puts it at the end of the run queue. The caller sees to it that nobody stands there twice. */
  ready(runnable: Runnable): void {
    const { last } = this;
    this.last = runnable;
    if (last !== null) last.nextReady = runnable;
    else {
      this.first = runnable;
      if (!this.draining) this.kick();
    }
  }

  /** For whoever runs, when it has handled as many messages as it may: its turn is not over. The run queue has it again from now on. */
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
    else this.work(now);
  };

  private readonly resumed = (): void => {
    const now = this.host.clock.now();
    this.timekeeper.resumed(now);
    this.beginSlice(now);
    this.work(now);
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

  private work(now: number): void {
    this.before = now;
    this.interruptedSince = now;
    this.stretch = 1;
    this.timekeeper.began();
    this.drain();
    this.timekeeper.ended();
  }

  private drain(): void {
    let left = 1;
    for (let runnable = this.next(); runnable !== null; runnable = this.next()) {
      this.latest = runnable;
      left -= runnable.run(left);
      if (left <= 0 || this.first === null) {
        left = this.nextStretch(left);
        if (left === 0) return;
      }
    }
    this.latest = null;
    this.draining = false;
  }

  /** Puts the one whose turn was interrupted in front of all others, or behind them when it has had its time. */
  private requeue(now: number): void {
    const { unfinished } = this;
    if (unfinished !== null && now - this.interruptedSince <= TURN_MS) {
      unfinished.nextReady = this.first;
      this.first = unfinished;
      this.last ??= unfinished;
    } else {
      this.interruptedSince = now;
      if (unfinished !== null) this.ready(unfinished);
    }
    this.unfinished = null;
  }

  /** After a stretch, of which so many messages are left over. Answers how long the next one is; 0 when others have their turn first. */
  private nextStretch(left: number): number {
    const now = this.host.clock.now();
    const took = now - this.before;
    const ran = this.stretch - left;
    this.messages += ran;
    this.requeue(now);
    if (took > SLOW_MS && this.latest !== null) {
      this.suspiciousUntil = now + SUSPICION_MS;
      this.timekeeper.slow(ran, took, this.latest);
    }
    if (this.isSpent(now) && this.first !== null) {
      this.host.scheduler.yieldThen(this.resumed);
      return 0;
    }
    this.before = now;
    const alike = now < this.suspiciousUntil ? 1 : Math.max(Math.floor((ran * STRETCH_MS) / took), 1);
    this.stretch = Math.min(alike, this.stretch * 2, LONGEST_STRETCH);
    return this.stretch;
  }
}
