import type { Activity } from './crash-report.ts';
import type { Runnable } from './dispatcher.ts';
import { Refusal, SetAside } from './errors.ts';
import { FLOODED, NONE, QUEUED } from './hot-state.ts';
import type { PendingAsk } from './pending-ask.ts';
import { Receiver } from './receiver.ts';
import type { Admission } from './ref.ts';

/** It stands in the run queue. */
const SCHEDULED = 1;
/** It takes nothing: its code has not settled yet, or there is no incarnation. */
const BUSY = 2;
/** It admits nothing any more. */
const CLOSED = 4;
/** There is something to do that goes before the messages. */
const SYSTEM = 8;
/** System: begin a new incarnation. */
const BEGIN = 16;
/** System: end the incarnation. */
const HALT = 32;
/** What stands in the slot is in hand. */
const IN_HAND = 64;
/** Its code is on the stack, and it is not a message's handler. */
const IN_LANE = 128;
/** What stands in the slot waits, as the oldest of all. */
const IN_SLOT = 256;
/** It told itself something with a message in hand: its turn ends with that message. */
const TOLD_ITSELF = 2048;
/** Shifts `IN_HAND` to `TOLD_ITSELF`. */
const TO_ITSELF = 5;
const WAITING = IN_SLOT | QUEUED | FLOODED;

/** The message at the end of a stretch that is no longer than this tells its actor which kind is the usual one. Each slice begins with such. */
const SAMPLED = 16;

/** An actor that was idle has one message, and nothing else to do. */
const READY = SCHEDULED | IN_SLOT;
/** What tells at the beginning of a turn whether it begins with the message in the slot: that alone must be set. */
const BEFORE_TURN = BUSY | SYSTEM | IN_SLOT;
/** What tells whether the turn goes on with the next message of the ring: `QUEUED` alone must be set. */
const BEFORE_NEXT = SYSTEM | TOLD_ITSELF | QUEUED;
/** It handles a message, and nothing waits. */
const HANDLING = SCHEDULED | IN_HAND;
const TAKE_UP = IN_SLOT | IN_HAND;

/** Something that runs in an actor's turn, before its messages: a timer's callback, a termination, a settled promise. */
export interface Turn {
  readonly activity: Activity;
  run(): unknown;
}

/** Stands for one incarnation: what is left of an old one is recognised by it. */
export interface Life {
  /** What its code is doing, when it is not handling a message. */
  activity: Activity;
}

/**
 * The half of an actor that takes turns: it admits messages, hands them to the handlers one at a time, and gives way.
 *
 * Two lanes. The system lane (begin, halt, then callbacks in order) goes before the messages and is looked at between any two of them.
 * When a handler or a callback answers a promise the runner is busy until that settles, if it still belongs to the incarnation then;
 * both lanes queue meanwhile. What the other half (`Cell`) does with beginnings, failures and ends comes in through the abstract methods.
 *
 * This is the hot path: a tell costs no allocation, no clock, and one `try` per turn.
 */
export abstract class Runner extends Receiver implements Runnable {
  /** What waits in the system lane besides a beginning and an end. */
  protected abstract lane: Turn[] | null;
  /** The incarnation there is. */
  protected abstract get life(): Life | null;
  /** Calls the actor's `start`; answers its handlers, or a promise of them. */
  protected abstract begin(): unknown;
  protected abstract began(handlers: unknown): void;
  /** The time to end has come: nothing is in hand. */
  protected abstract halted(): void;
  /** Its code threw, and it was no refusal to an ask. */
  protected abstract crashed(error: unknown, activity: Activity): void;
  /** Keeps the message until it is put back. */
  protected abstract setAside(code: number, body: unknown): void;
  protected abstract refuse(code: number, body: unknown, reason: 'full' | 'closed'): void;

  /** Its own code is on the stack. */
  protected get isRunning(): boolean {
    return (this.flags & (IN_HAND | IN_LANE)) !== 0 && (this.flags & BUSY) === 0;
  }

  /** Waits for its own code to settle. */
  protected get isSuspended(): boolean {
    return (this.flags & BUSY) !== 0;
  }

  protected get isHalting(): boolean {
    return (this.flags & HALT) !== 0;
  }

  /** How many messages wait. */
  override get depth(): number {
    return super.depth + ((this.flags & IN_SLOT) === 0 ? 0 : 1);
  }

  protected get isInHand(): boolean {
    return (this.flags & IN_HAND) !== 0;
  }

  /** The ask in hand, if what is in hand is one. */
  get askInHand(): PendingAsk | null {
    return this.isInHand && this.slotCode < 0 ? (this.slotBody as PendingAsk) : null;
  }

  /** The code of the message in hand, or `NONE`. */
  protected get codeInHand(): number {
    return (this.flags & IN_HAND) === 0 ? NONE : this.slotCode;
  }

  /** Puts a message into the mailbox; see `Mailbox` for what it is made of. */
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

  run(most: number): number {
    if (!this.isPlain && !this.prepare(most)) return 1;
    const handled = Runner.takeTurns(this, most);
    if (most <= SAMPLED) (this.dispatcher.latest as Runner).sample();
    return handled;
  }

  /**
   * Gives a runner its turn, and then those who stand behind it theirs. All that a message goes through, from queue to handler, is in this
   * one function, so that V8 finds it in one piece. What is rare stands in others, and what goes before the messages of a turn is left to
   * `run`: V8 inlines only so much text.
   */
  private static takeTurns(first: Runner, most: number): number {
    const { dispatcher } = first;
    let left = most;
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
      // Only runners stand in the queue of a kernel.
      const next = dispatcher.front as Runner | null;
      if (left <= 0 || next === null || !next.isPlain) break;
      dispatcher.next();
      runner = next;
    }
    dispatcher.latest = runner;
    return most - left;
  }

  /** Whether its turn begins with the message in its slot. */
  private get isPlain(): boolean {
    return (this.flags & BEFORE_TURN) === IN_SLOT;
  }

  /** Whatever else there is to do at the beginning of a turn. Answers whether a message stands in the slot then. */
  private prepare(most = 0): boolean {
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
      if (most === 1) {
        // What ran is timed by itself: the next message would get the blame for a slow timer.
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
   * Takes the next message of this turn in hand where the ring has none, unless something goes before it. A turn ends where the ring does, and with
   * each block of a flood, for the others to have theirs however much waits.
   */
  private nextOfFlood(): boolean {
    return (this.flags & (BEFORE_NEXT | FLOODED)) === FLOODED && this.flood?.isAtBlock === false && this.takeFromFlood();
  }

  /** Whether the handler answered a promise: then nothing else runs until that settles. */
  private waitsFor(result: unknown): boolean {
    if (!isThenable(result)) return false;
    this.suspend(result);
    return true;
  }

  /** The handler threw. */
  private trip(error: unknown): void {
    this.flags &= ~SCHEDULED;
    this.threw(error);
  }

  /** Begins an incarnation in the next turn. */
  protected beginNext(): void {
    this.flags &= ~BUSY;
    this.demand(BEGIN);
  }

  /** Calls `halted` as soon as nothing is in hand: in the next turn, or after the handler in hand. */
  protected haltNext(): void {
    this.demand(HALT);
  }

  /** Ends the incarnation: what it left in the system lane is dropped, what it left unsettled is ignored. Messages keep queueing. */
  protected disconnect(): void {
    this.lane = null;
    if (this.isInHand) this.letGo();
    this.uninstall();
    this.flags = (this.flags & (SCHEDULED | CLOSED | WAITING)) | BUSY;
  }

  /** From now on it admits nothing. */
  protected close(): void {
    this.flags |= CLOSED;
  }

  protected get isClosed(): boolean {
    return (this.flags & CLOSED) !== 0;
  }

  private enqueue(code: number, body: unknown): Admission {
    const { flags } = this;
    // Most that are not idle have a ring, and room in it.
    if ((flags & (CLOSED | FLOODED)) !== 0 || !this.pushToRing(code, body)) return this.joinFlood(code, body);
    this.flags = flags | QUEUED | ((flags & IN_HAND) << TO_ITSELF);
    this.dispatcher.admitted++;
    return 'accepted';
  }

  /** Apart from `admit`, so that V8 inlines this much for who floods an actor. */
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

  /** Puts a message in front of all that wait, whatever the capacity: it was admitted before. */
  protected putBack(code: number, body: unknown): void {
    if ((this.flags & IN_SLOT) !== 0) {
      this.flags &= ~IN_SLOT;
      this.pushFirst(this.slotCode, this.slotBody);
      this.letGo();
    }
    this.pushFirst(code, body);
  }

  /** Takes out the oldest message that waits, if one does. For an actor that has ended. */
  protected takeOut(): boolean {
    if ((this.flags & IN_SLOT) === 0) return this.take();
    this.flags &= ~IN_SLOT;
    return true;
  }

  /** It waits for nothing, and nothing waits for it. */
  protected get isIdle(): boolean {
    return this.flags === 0;
  }

  /** A message whose kind is not the usual one, or an ask. */
  private handleOther(code: number, body: unknown): unknown {
    return code < 0 ? this.answer(~code, body as PendingAsk) : this.handle(code, body);
  }

  /** Handles an ask and gives the answer, unless that is a promise: then its own answer is that. */
  private answer(kind: number, pending: PendingAsk): unknown {
    const result = this.handle(kind, pending.payload);
    if (isThenable(result)) return result;
    pending.resolve(result);
    return undefined;
  }

  /** It has had its turn, or as much of it as it may have now (`isInterrupted`): it stands in line again if there is more. */
  private endTurn(isInterrupted: boolean): void {
    if (this.isInHand) this.slotBody = undefined;
    const isOver = !isInterrupted || (this.flags & TOLD_ITSELF) !== 0;
    this.flags &= ~(IN_HAND | TOLD_ITSELF);
    if (this.isHalting) this.haltNow();
    else if (!isOver && (this.flags & WAITING) !== 0) this.dispatcher.interrupted(this);
    else {
      this.flags &= ~SCHEDULED;
      this.scheduleIfWanted();
    }
  }

  /** The message that it handled last ended it. Most short-lived actors end so: in the turn in which they began, while they are at hand. */
  private haltNow(): void {
    const { slotCode } = this;
    this.prepare();
    // Should this turn have been slow, that was the message.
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

  /** Answers whether the turn goes on. */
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

  /** Answers whether all that were waiting have run to their end. */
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
    this.goOn();
  }

  private threw(error: unknown): void {
    if (error === SetAside.now && this.isInHand) {
      this.setAside(this.slotCode, this.slotBody);
      this.letGo();
      this.goOn();
      return;
    }
    if (this.isInHand && this.slotCode < 0 && Refusal.is(error)) {
      (this.slotBody as PendingAsk).reject(error);
      this.doneWithMessage();
      this.goOn();
    } else this.crashed(error, this.isInHand ? 'message' : (this.life?.activity ?? 'start'));
  }

  private doneWithMessage(): void {
    this.handled++;
    this.letGo();
  }

  private goOn(): void {
    this.flags &= ~(BUSY | IN_HAND | IN_LANE | TOLD_ITSELF);
    this.scheduleIfWanted();
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function';
}
