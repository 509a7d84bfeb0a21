/**
 * The errors of the actor runtime.
 *
 * A `Refusal` is an expected failure: thrown by the handler of an ask, it goes to the caller and the actor keeps running. Any other
 * exception is a crash: the supervisor decides, and the caller gets `ActorCrashed`.
 */

const REFUSAL = Symbol.for('corpgrid.refusal');

/** The details of an error: the field at fault, the fix and the cause. */
export interface RefusalDetail {
  /** Path of the offending field, as in `shards.inputs[3].sha256`. */
  readonly path?: string;
  /** What to do about it, one sentence. */
  readonly fix?: string;
  /** A retry before this time has passed would be refused too. */
  readonly retryAfterMs?: number;
  readonly cause?: unknown;
}

/** An expected failure with a stable code. It is safe to show to the caller. */
export class Refusal extends Error {
  override readonly name: string = 'Refusal';
  readonly code: string;
  readonly path: string | undefined;
  readonly fix: string | undefined;
  declare readonly retryAfterMs?: number;
  /** Realm-safe mark: worker threads and duplicated modules have their own class objects. */
  readonly [REFUSAL] = true;

  constructor(code: string, message: string, detail: RefusalDetail = {}) {
    super(message, detail.cause === undefined ? undefined : { cause: detail.cause });
    this.code = code;
    this.path = detail.path;
    this.fix = detail.fix;
    if (detail.retryAfterMs !== undefined) this.retryAfterMs = detail.retryAfterMs;
  }

  static is(value: unknown): value is Refusal {
    return typeof value === 'object' && value !== null && REFUSAL in value;
  }
}

/** The reply did not arrive before the deadline. The handler may have run, be running or run later, so retry only idempotent asks. */
export class AskTimeout extends Refusal {
  override readonly name = 'AskTimeout';

  constructor(actor: string, message: string, timeoutMs: number) {
    super('ASK_TIMEOUT', `${actor} did not answer '${message}' within ${timeoutMs} ms`, {
      fix: 'See why the actor is busy, or give it more time.',
    });
  }
}

/** The actor has ended, or ended before it handled the message. It will never reply. */
export class ActorClosed extends Refusal {
  override readonly name = 'ActorClosed';

  constructor(actor: string, message: string) {
    super('ACTOR_CLOSED', `${actor} has stopped and cannot handle '${message}'`);
  }
}

/** The mailbox is full, and the message was not queued. Retry later. */
export class MailboxFull extends Refusal {
  override readonly name = 'MailboxFull';

  constructor(actor: string, message: string) {
    super('MAILBOX_FULL', `the mailbox of ${actor} is full and cannot accept '${message}'`, { fix: 'Slow down and try again.' });
  }
}

/** The handler of this message crashed with `cause`. The message is not retried, and its partial effects are undefined. */
export class ActorCrashed extends Refusal {
  override readonly name = 'ActorCrashed';

  constructor(actor: string, message: string, cause: unknown) {
    super('ACTOR_CRASHED', `${actor} crashed while it handled '${message}'`, { cause });
  }
}

/** Thrown by `Context.stash` to leave the handler. It must not be caught. */
export class Stashed extends Error {
  override readonly name = 'Stashed';
  static readonly now = new Stashed('the message is being stashed; a handler that catches this error must rethrow it');
}

/** The actor stashed more messages than its mailbox holds. */
export class StashFull extends Error {
  override readonly name = 'StashFull';

  constructor(actor: string, capacity: number) {
    super(`the stash of ${actor} is full (${capacity} messages)`);
  }
}

/** A linked actor crashed with `cause`, which crashes this one. */
export class LinkedCrash extends Error {
  override readonly name = 'LinkedCrash';

  constructor(actor: string, cause: unknown) {
    super(`${actor}, linked to this actor, crashed`, { cause });
  }
}
