import type { Activity } from './crash-report.ts';
import type { Runnable } from './dispatcher.ts';
import { Refusal, Stashed } from './errors.ts';
import type { Kernel } from './kernel.ts';
import { Mailbox, type Message } from './mailbox.ts';

/** Code that an actor runs before its messages: for a timer, a termination or a settled promise. */
export interface Callback {
  readonly activity: Activity;
  run(): unknown;
}

/** The actor whose code a runner calls. `Cell` implements it. */
export interface RunnerOwner {
  readonly kernel: Kernel;
  /** Calls the actor's `start`, and returns its handlers or a promise of them. */
  begin(): unknown;
  /** Receives the handlers that `start` returned. */
  began(handlers: unknown): void;
  /** Calls the message's handler, and returns its result. */
  handle(message: Message): unknown;
  /** Called when the message's handler has stashed it. */
  stashed(message: Message): void;
  /** Called when a halt was requested and none of the actor's code is running. It must call `disconnect`. */
  halted(): void;
  /** Called when the actor's code threw anything but the refusal of an ask. It must call `disconnect`. */
  crashed(error: unknown, activity: Activity): void;
}

/**
 * Runs an actor's code, one piece at a time: first its `start`, then its callbacks and messages. Callbacks go before messages.
 *
 *   disconnected → new     `connect`, for each incarnation
 *   new, ready → busy      the dispatcher calls `run`
 *   busy → ready           the code has returned, or its promise has settled
 *   any → disconnected     `disconnect`, after a halt or a crash
 *
 * Messages queue in every state.
 */
export class Runner<Owner extends RunnerOwner = RunnerOwner> implements Runnable {
  readonly owner: Owner;
  readonly mailbox = new Mailbox();
  nextReady: Runnable | null = null;
  /** The number of messages that the actor has handled. */
  handled = 0;
  /** The message being handled. */
  current: Message | null = null;
  /** What the actor's code does, or did last. */
  activity: Activity = 'start';
  /** The name of the message that it handles, or handled last. */
  latestMessage = '';
  isHalting = false;
  #state: 'disconnected' | 'new' | 'ready' | 'busy' = 'disconnected';
  /** Identifies the incarnation, so that the promises of earlier ones are ignored. */
  #generation = 0;
  #callbacks: Callback[] | null = null;
  /** Whether the runner is in the dispatcher's queue or in `run`. */
  #isScheduled = false;
  /** The steps that remain of the current burst. A step handles one message, or all queued callbacks. */
  #stepsLeft = 0;
  /** Callbacks have just run. A message goes next, so that callbacks which add callbacks cannot starve the mailbox. */
  #isMessageDue = false;

  constructor(owner: Owner) {
    this.owner = owner;
  }

  /** Whether the actor's code is on the stack or has not settled yet. */
  get isBusy(): boolean {
    return this.#state === 'busy';
  }

  /** Starts an incarnation in the next burst. */
  connect(): void {
    this.#state = 'new';
    this.schedule();
  }

  /** Ends the incarnation. Its queued callbacks are dropped, and its unsettled promises are ignored. */
  disconnect(): void {
    this.#state = 'disconnected';
    this.#generation++;
    this.#callbacks = null;
    this.#stepsLeft = 0;
    this.current = null;
    this.isHalting = false;
  }

  /** Calls the owner's `halted` as soon as none of the actor's code is running. */
  halt(): void {
    this.isHalting = true;
    this.schedule();
  }

  send(message: Message): void {
    this.mailbox.push(message);
    // A message to itself ends the burst, so that a producer lets its consumers run.
    if (this.current !== null) this.#stepsLeft = 0;
    this.schedule();
  }

  post(callback: Callback): void {
    (this.#callbacks ??= []).push(callback);
    if (!this.isBusy) this.#isMessageDue = false;
    this.schedule();
  }

  /** Asks the dispatcher for a burst if the actor has work that it can do now. */
  schedule(): void {
    if (this.#isScheduled || !this.hasWork) return;
    this.#isScheduled = true;
    this.owner.kernel.dispatcher.ready(this);
  }

  /** Begins or continues a burst, which covers only the work that was queued at its start. */
  run(budget: number): number {
    if (this.#stepsLeft <= 0) {
      this.#stepsLeft = this.mailbox.length + (this.hasPriorityWork ? 1 : 0);
      this.#isMessageDue = false;
    }
    let steps = 0;
    while (this.#stepsLeft > 0 && this.hasWork) {
      if (steps === budget) {
        this.owner.kernel.dispatcher.interrupted(this);
        return steps;
      }
      steps++;
      this.#stepsLeft--;
      this.step();
    }
    this.#stepsLeft = 0;
    this.#isScheduled = false;
    this.schedule();
    return Math.max(steps, 1);
  }

  private get hasPriorityWork(): boolean {
    return this.#state === 'new' || this.isHalting || this.#callbacks !== null;
  }

  private get hasWork(): boolean {
    return (this.#state === 'ready' || this.#state === 'new') && (this.mailbox.length > 0 || this.hasPriorityWork);
  }

  private step(): void {
    try {
      // An actor that must halt runs no more code. The activity only labels a report of a slow halt.
      if (this.isHalting) this.activity = 'cleanup';
      else if (this.#state === 'new') this.start();
      else {
        const message = this.#callbacks === null || this.#isMessageDue ? this.mailbox.shift() : null;
        if (message === null) this.runCallbacks();
        else this.handle(message);
      }
    } catch (error) {
      this.threw(error);
    }
    if (this.isHalting && !this.isBusy) this.owner.halted();
  }

  private start(): void {
    this.#state = 'busy';
    this.activity = 'start';
    this.returned(this.owner.begin());
    if (!this.isBusy) this.runCallbacks();
  }

  private handle(message: Message): void {
    this.#state = 'busy';
    this.activity = 'message';
    this.current = message;
    this.latestMessage = message.name;
    this.#isMessageDue = false;
    this.returned(this.owner.handle(message));
  }

  /** Runs the callbacks that are queued now, until one of them returns a promise or stops the actor. */
  private runCallbacks(): void {
    const callbacks = this.#callbacks;
    if (callbacks === null) return;
    this.#callbacks = null;
    this.#isMessageDue = true;
    for (const [index, callback] of callbacks.entries()) {
      if (this.isBusy || this.isHalting) {
        this.#callbacks = callbacks.slice(index).concat(this.#callbacks ?? []);
        return;
      }
      this.#state = 'busy';
      this.activity = callback.activity;
      this.returned(callback.run());
    }
  }

  private returned(result: unknown): void {
    if (isThenable(result)) void this.waitFor(result);
    else this.completed(result);
  }

  private async waitFor(promise: PromiseLike<unknown>): Promise<void> {
    const generation = this.#generation;
    try {
      const result = await promise;
      if (generation === this.#generation) this.completed(result);
    } catch (error) {
      if (generation === this.#generation) this.threw(error);
    }
    this.schedule();
  }

  private completed(result: unknown): void {
    if (this.current !== null) {
      this.current.ask?.resolve(result);
      this.current = null;
      this.handled++;
    } else if (this.activity === 'start') this.owner.began(result);
    this.#state = 'ready';
  }

  private threw(error: unknown): void {
    const message = this.current;
    if (message !== null && error === Stashed.now) this.owner.stashed(message);
    else if (message !== null && message.ask !== null && Refusal.is(error)) {
      message.ask.reject(error);
      this.handled++;
    } else {
      this.owner.crashed(error, this.activity);
      return;
    }
    this.current = null;
    this.#state = 'ready';
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function';
}
