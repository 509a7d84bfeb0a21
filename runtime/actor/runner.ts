import type { Activity } from './crash-report.ts';
import type { Runnable } from './dispatcher.ts';
import { Refusal, SetAside } from './errors.ts';
import { FLOODED, NONE, QUEUED } from './hot-state.ts';
import type { PendingAsk } from './pending-ask.ts';
import { Receiver } from './receiver.ts';
import type { Admission } from './ref.ts';

/** The actor is in the run queue. */
const SCHEDULED = 1;
/** The actor handles nothing, because its code has not settled or it has no incarnation. */
const BUSY = 2;
/** The actor admits no further messages. */
const CLOSED = 4;
/** The system lane has work, which goes before the messages. */
const SYSTEM = 8;
/** Pending work of the system lane: begin a new incarnation. */
const BEGIN = 16;
/** Pending work of the system lane: end the incarnation. */
const HALT = 32;
/** The message in the slot is being handled. */
const IN_HAND = 64;
/** The actor's code is on the stack, outside a message handler. */
const IN_LANE = 128;
/** The message in the slot is the oldest queued one. */
const IN_SLOT = 256;
/** The current handler sent a message to its own actor, which ends the burst after that handler. */
const SENT_TO_ITSELF = 2048;
/** Shifts `IN_HAND` to `SENT_TO_ITSELF`. */
const TO_ITSELF = 5;
const WAITING = IN_SLOT | QUEUED | FLOODED;

/** The last message of a stretch of at most this length sets its actor's usual kind. Each slice begins with such stretches. */
const SAMPLED = 16;

/** A previously idle actor has one message and no other work. */
const READY = SCHEDULED | IN_SLOT;
/** A burst begins with the message in the slot if, of these flags, only `IN_SLOT` is set. */
const BEFORE_TURN = BUSY | SYSTEM | IN_SLOT;
/** A burst continues with the ring's next message if, of these flags, only `QUEUED` is set. */
const BEFORE_NEXT = SYSTEM | SENT_TO_ITSELF | QUEUED;
/** The actor is handling a message, and none is queued. */
const HANDLING = SCHEDULED | IN_HAND;
const TAKE_UP = IN_SLOT | IN_HAND;

/** A callback that runs in an actor's turn, before its messages: a timer, a termination or a settled promise. */
export interface Turn {
  readonly activity: Activity;
  run(): unknown;
}

/** Identifies one incarnation, so that leftovers of an old one can be recognized. */
export interface Life {
  /** What its code is doing, when it is not handling a message. */
  activity: Activity;
}

/**
 * The half of an actor that takes turns: it admits messages, passes them to the handlers one at a time, and yields.
 *
 * The system lane (begin, halt, then callbacks in order) has priority over messages and is checked between any two of them. When a handler
 * or a callback returns a promise, the runner is busy until that settles, provided that the incarnation is still current; both lanes queue
 * meanwhile. The other half (`Cell`) handles starts, failures and ends through the abstract methods.
 *
 * This is the hot path: a tell allocates nothing and reads no clock, and a burst has one `try`.
 */
export abstract class Runner extends Receiver implements Runnable {
  /** The callbacks queued in the system lane, apart from begin and halt. */
  protected abstract lane: Turn[] | null;
  /** The current incarnation. */
  protected abstract get life(): Life | null;
  /** Calls the actor's `start`, and returns its handlers or a promise of them. */
  protected abstract begin(): unknown;
  protected abstract began(handlers: unknown): void;
  /** Called when a halt was requested and no handler is running. */
  protected abstract halted(): void;
  /** Called when the actor's code threw anything but a refusal of an ask. */
  protected abstract crashed(error: unknown, activity: Activity): void;
  /** Stashes the message. */
  protected abstract setAside(code: number, body: unknown): void;
  protected abstract refuse(code: number, body: unknown, reason: 'full' | 'closed'): void;

  /** Whether the actor's own code is on the stack. */
  protected get isRunning(): boolean {
    return (this.flags & (IN_HAND | IN_LANE)) !== 0 && (this.flags & BUSY) === 0;
  }

  /** Whether the actor is waiting for its own code to settle. */
  protected get isSuspended(): boolean {
    return (this.flags & BUSY) !== 0;
  }

  protected get isHalting(): boolean {
    return (this.flags & HALT) !== 0;
  }

  /** The number of queued messages. */
  override get depth(): number {
    return super.depth + ((this.flags & IN_SLOT) === 0 ? 0 : 1);
  }

  protected get isInHand(): boolean {
    return (this.flags & IN_HAND) !== 0;
  }

  /** The current message, if it is an ask. */
  get askInHand(): PendingAsk | null {
    return this.isInHand && this.slotCode < 0 ? (this.slotBody as PendingAsk) : null;
  }

  /** The code of the current message, or `NONE`. */
  protected get codeInHand(): number {
    return (this.flags & IN_HAND) === 0 ? NONE : this.slotCode;
  }

  /** Puts a message into the mailbox; see `Mailbox` for its representation. */
  tell(code: number, body: unknown): Admission {
    if (this.flags !== 0) return this.enqueue(code, body);
    // Idle: the mailbox is empty.
    this.slotCode = code;
    this.slotBody = body;
    const { dispatcher } = this;
    dispatcher.admitted++;
    this.flags = READY;
    dispatcher.ready(this);
    return 'accepted';
  }

  /** Runs it in this actor's turn, before the messages. Dropped when the incarnation ends first. */
  post(turn: Turn): void {
    if (this.lane === null) this.lane = [turn];
    else this.lane.push(turn);
    this.demand(0);
  }

  run(budget: number): number {
    if (!this.isPlain && !this.prepare(budget)) return 1;
    const handled = Runner.takeTurns(this, budget);
    if (budget <= SAMPLED) (this.dispatcher.latest as Runner).sample();
    return handled;
  }

  /**
   * Runs the burst of one runner and then those of the runners queued after it. The whole path from queue to handler is in this
   * function, so that V8 compiles it as one unit. Rare cases are in other functions, and the system lane is left to `run`, because V8
   * limits the inlined bytecode.
   */
  private static takeTurns(first: Runner, budget: number): number {
    const { dispatcher } = first;
    let left = budget;
    let runner = first;
    for (;;) {
      runner.flags ^= TAKE_UP;
      try {
        do {
          const { slotCode: code, slotBody: body } = runner;
          const result = code === runner.usualKind ? runner.handleUsual(code, body) : runner.handleOther(code, body);
          left--;
          if (result !== undefined && runner.waitsFor(result)) break;
          runner.handled++;
        } while (
          runner.flags !== HANDLING &&
          left > 0 &&
          ((runner.flags & BEFORE_NEXT) === QUEUED ? runner.takeFromRing() : runner.nextOfFlood())
        );
        if (runner.flags === HANDLING) {
          runner.flags = 0;
          runner.slotBody = undefined;
        } else if ((runner.flags & SCHEDULED) !== 0) runner.endTurn(left <= 0);
      } catch (error) {
        runner.trip(error);
        left--;
      }
      // The run queue of an actor system contains only runners.
      const next = dispatcher.front as Runner | null;
      if (left <= 0 || next === null || !next.isPlain) break;
      dispatcher.next();
      runner = next;
    }
    dispatcher.latest = runner;
    return budget - left;
  }

  /** Whether its burst begins with the message in its slot. */
  private get isPlain(): boolean {
    return (this.flags & BEFORE_TURN) === IN_SLOT;
  }

  /** Does any other work at the start of a burst. Returns whether the slot then has a message. */
  private prepare(budget = 0): boolean {
    if ((this.flags & BUSY) !== 0) {
      this.flags &= ~SCHEDULED;
      return false;
    }
    if ((this.flags & SYSTEM) !== 0) {
      try {
        if (!this.runSystemLane()) return false;
      } catch (error) {
        this.flags &= ~SCHEDULED;
        this.threw(error);
        return false;
      }
      if (budget === 1) {
        // End the burst so that this work is timed separately. Otherwise the next message would be blamed for a slow timer.
        this.endTurn(true);
        return false;
      }
    }
    if ((this.flags & IN_SLOT) !== 0) return true;
    if (this.take()) {
      this.flags |= IN_SLOT;
      return true;
    }
    this.endTurn(false);
    return false;
  }

  /**
   * Takes the burst's next message from the overflow queue, unless other work has priority. A burst ends with the ring and with
   * each block of the overflow queue, so that other actors get their bursts however long the queue is.
   */
  private nextOfFlood(): boolean {
    return (this.flags & (BEFORE_NEXT | FLOODED)) === FLOODED && this.flood?.isAtBlock === false && this.takeFromFlood();
  }

  /** Whether the handler returned a promise. The actor then runs nothing else until it settles. */
  private waitsFor(result: unknown): boolean {
    if (!isThenable(result)) return false;
    this.suspend(result);
    return true;
  }

  /** Handles an exception from a handler. */
  private trip(error: unknown): void {
    this.flags &= ~SCHEDULED;
    this.threw(error);
  }

  /** Begins an incarnation in the next burst. */
  protected beginNext(): void {
    this.flags &= ~BUSY;
    this.demand(BEGIN);
  }

  /** Calls `halted` as soon as no handler is running: in the next burst, or after the current handler. */
  protected haltNext(): void {
    this.demand(HALT);
  }

  /** Ends the incarnation. Its queued callbacks are dropped and its unsettled promises are ignored. Messages keep queueing. */
  protected disconnect(): void {
    this.lane = null;
    if (this.isInHand) this.letGo();
    this.uninstall();
    this.flags = (this.flags & (SCHEDULED | CLOSED | WAITING)) | BUSY;
  }

  /** Refuses all further messages. */
  protected close(): void {
    this.flags |= CLOSED;
  }

  protected get isClosed(): boolean {
    return (this.flags & CLOSED) !== 0;
  }

  private enqueue(code: number, body: unknown): Admission {
    const { flags } = this;
    // Most busy actors have a ring with free space.
    if ((flags & (CLOSED | FLOODED)) !== 0 || !this.pushToRing(code, body)) return this.joinFlood(code, body);
    this.flags = flags | QUEUED | ((flags & IN_HAND) << TO_ITSELF);
    this.dispatcher.admitted++;
    return 'accepted';
  }

  /** Separate from `admit`, so that V8 can inline it into a fast producer. */
  private joinFlood(code: number, body: unknown): Admission {
    if ((this.flags & (CLOSED | FLOODED | IN_HAND)) !== FLOODED || this.flood?.push(code, body) !== true) return this.admit(code, body);
    this.dispatcher.admitted++;
    return 'accepted';
  }

  private admit(code: number, body: unknown): Admission {
    const { flags } = this;
    if ((flags & CLOSED) !== 0) return this.turnAway(code, body, 'closed');
    if ((flags & (WAITING | IN_HAND)) === 0) {
      this.slotCode = code;
      this.slotBody = body;
      this.flags = flags | IN_SLOT;
    } else if (this.push(code, body)) this.flags |= (flags & IN_HAND) << TO_ITSELF;
    else return this.turnAway(code, body, 'full');
    this.dispatcher.admitted++;
    return 'accepted';
  }

  private turnAway(code: number, body: unknown, reason: 'full' | 'closed'): Admission {
    this.refuse(code, body, reason);
    return reason;
  }

  /** Puts a message at the front, regardless of the capacity, because it was admitted before. */
  protected putBack(code: number, body: unknown): void {
    if ((this.flags & IN_SLOT) !== 0) {
      this.flags &= ~IN_SLOT;
      this.pushFirst(this.slotCode, this.slotBody);
      this.letGo();
    }
    this.pushFirst(code, body);
  }

  /** Dequeues the oldest message, if any, of an actor that has ended. */
  protected takeOut(): boolean {
    if ((this.flags & IN_SLOT) === 0) return this.take();
    this.flags &= ~IN_SLOT;
    return true;
  }

  /** Whether the actor is not busy and has no queued work. */
  protected get isIdle(): boolean {
    return this.flags === 0;
  }

  /** Handles an ask, or a message that is not of the usual kind. */
  private handleOther(code: number, body: unknown): unknown {
    return code < 0 ? this.answer(~code, body as PendingAsk) : this.handle(code, body);
  }

  /** Handles an ask and sends the reply. If the handler returns a promise, this returns a promise too. */
  private answer(kind: number, pending: PendingAsk): unknown {
    const result = this.handle(kind, pending.payload);
    if (isThenable(result)) return result;
    pending.resolve(result);
    return undefined;
  }

  /** Ends the burst, which may be unfinished (`isInterrupted`), and queues the actor again if it has more work. */
  private endTurn(isInterrupted: boolean): void {
    if (this.isInHand) this.slotBody = undefined;
    const isOver = !isInterrupted || (this.flags & SENT_TO_ITSELF) !== 0;
    this.flags &= ~(IN_HAND | SENT_TO_ITSELF);
    if (this.isHalting) this.haltNow();
    else if (!isOver && (this.flags & WAITING) !== 0) this.dispatcher.interrupted(this);
    else {
      this.flags &= ~SCHEDULED;
      this.scheduleIfWanted();
    }
  }

  /**
   * Halts at once because the last message stopped the actor. Most short-lived actors end this way in their first burst, while they
   * are still in the CPU cache.
   */
  private haltNow(): void {
    const { slotCode } = this;
    this.prepare();
    // If this burst was slow, the message is to blame.
    this.kernel.inLane.cell = null;
    if ((this.flags & IN_SLOT) === 0) this.slotCode = slotCode;
  }

  private scheduleIfWanted(): void {
    if ((this.flags & (SYSTEM | WAITING)) !== 0) this.schedule();
  }

  private demand(what: number): void {
    this.flags |= SYSTEM | what;
    this.schedule();
  }

  private schedule(): void {
    if ((this.flags & (SCHEDULED | BUSY)) !== 0) return;
    this.flags |= SCHEDULED;
    this.dispatcher.ready(this);
  }

  /** Returns whether the burst continues. */
  private runSystemLane(): boolean {
    const { inLane } = this.kernel;
    inLane.cell = this;
    inLane.handled = this.handled;
    this.flags |= IN_LANE;
    if ((this.flags & (HALT | BEGIN)) === BEGIN) {
      this.flags &= ~BEGIN;
      const handlers = this.begin();
      if (isThenable(handlers)) {
        this.suspend(handlers);
        return false;
      }
      this.began(handlers);
    }
    const { lane } = this;
    if (lane !== null && !this.runTurns(lane)) return false;
    this.flags &= ~IN_LANE;
    if (this.isHalting) {
      this.flags &= ~SCHEDULED;
      this.halted();
      return false;
    }
    if (this.lane === null) this.flags &= ~SYSTEM;
    return true;
  }

  /** Returns whether all queued callbacks have completed. */
  private runTurns(turns: readonly Turn[]): boolean {
    const { life } = this;
    this.lane = null;
    let started = 0;
    for (const turn of turns) {
      if (this.isHalting) break;
      started++;
      if (life !== null) life.activity = turn.activity;
      const result = turn.run();
      if (isThenable(result)) {
        const rest = turns.slice(started);
        if (rest.length > 0) this.lane = this.lane === null ? rest : rest.concat(this.lane);
        this.suspend(result);
        return false;
      }
    }
    return true;
  }

  private suspend(promise: PromiseLike<unknown>): void {
    this.flags = (this.flags & ~SCHEDULED) | BUSY;
    const { life } = this;
    Promise.resolve(promise).then(
      (value) => {
        if (this.life === life) this.settled(value);
      },
      (error: unknown) => {
        if (this.life === life) this.threw(error);
      },
    );
  }

  private settled(value: unknown): void {
    if (this.isInHand) {
      if (this.slotCode < 0) (this.slotBody as PendingAsk).resolve(value);
      this.doneWithMessage();
    } else if (this.life?.activity === 'start') {
      try {
        this.began(value);
      } catch (error) {
        this.threw(error);
        return;
      }
    }
    this.continueAfterHandler();
  }

  private threw(error: unknown): void {
    if (error === SetAside.now && this.isInHand) {
      this.setAside(this.slotCode, this.slotBody);
      this.letGo();
      this.continueAfterHandler();
      return;
    }
    if (this.isInHand && this.slotCode < 0 && Refusal.is(error)) {
      (this.slotBody as PendingAsk).reject(error);
      this.doneWithMessage();
      this.continueAfterHandler();
    } else this.crashed(error, this.isInHand ? 'message' : (this.life?.activity ?? 'start'));
  }

  private doneWithMessage(): void {
    this.handled++;
    this.letGo();
  }

  private continueAfterHandler(): void {
    this.flags &= ~(BUSY | IN_HAND | IN_LANE | SENT_TO_ITSELF);
    this.scheduleIfWanted();
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function';
}
