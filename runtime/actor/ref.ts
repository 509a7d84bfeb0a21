import type { Ask, Declaration, Declarations, Tell } from './declarations.ts';

/** The result of a tell: the message is queued, the mailbox is full, or the actor has ended. */
export type Admission = 'accepted' | 'full' | 'closed';

export interface AskOptions {
  /** The ask ends with `AskTimeout` after this many milliseconds. Must be finite; nothing is sent when it is not above 0. */
  readonly timeoutMs: number;
}

type TellStub<P> = [P] extends [void] ? () => Admission : (payload: P) => Admission;
type AskStub<P, R> = (payload: [P] extends [void] ? undefined : P, options: AskOptions) => Promise<R>;
type Stub<M extends Declaration> = M extends Ask<infer P, infer R> ? AskStub<P, R> : M extends Tell<infer P> ? TellStub<P> : never;

/**
 * The address of an actor, with one method per message of its protocol. It stays valid when the actor restarts.
 *
 * A tell returns at once and never throws. An ask always ends: with the reply, with the `Refusal` that the handler threw, or with
 * `AskTimeout`, `ActorClosed`, `MailboxFull` or `ActorCrashed`.
 */
export type Ref<Pr extends { readonly messages: Declarations }> = ActorRef & {
  readonly [K in keyof Pr['messages']]: Stub<Pr['messages'][K]>;
};

/** A ref of any protocol, for watching and stopping. */
export type AnyRef = ActorRef;

/** What a ref sends to: an actor's `Cell`, or an entity. */
export interface RefTarget {
  readonly path: string;
  tell(message: string, payload: unknown): Admission;
  ask(message: string, payload: unknown, timeoutMs: number): Promise<unknown>;
}

export type RefClass = new (cell: RefTarget) => ActorRef;

/** The base class of all refs. The cell is private, so that it is neither printed nor compared. */
export class ActorRef {
  readonly #cell: RefTarget;

  constructor(cell: RefTarget) {
    this.#cell = cell;
  }

  /** Where the actor is in the tree, as in `/jobs/job-123`. */
  get path(): string {
    return this.#cell.path;
  }

  toString(): string {
    return this.path;
  }

  toJSON(): string {
    return this.path;
  }

  /** How Node's `util.inspect` shows it. */
  [Symbol.for('nodejs.util.inspect.custom')](): string {
    return this.path;
  }

  /** Internal to the actor runtime: the actor behind a ref. */
  static targetOf(ref: ActorRef): RefTarget {
    return ref.#cell;
  }

  static tellStub(message: string): (this: ActorRef, payload: unknown) => Admission {
    return function tell(payload) {
      return this.#cell.tell(message, payload);
    };
  }

  static askStub(message: string): (this: ActorRef, payload: unknown, options: AskOptions) => Promise<unknown> {
    return function ask(payload, options) {
      return this.#cell.ask(message, payload, options.timeoutMs);
    };
  }
}

/** Creates the class of a protocol's refs. The stubs are on its prototype, so a ref is one small object. */
export function refClass(name: string, messages: Declarations): RefClass {
  const stubs = class extends ActorRef {};
  Object.defineProperty(stubs, 'name', { value: `Ref(${name})` });
  for (const [message, { kind }] of Object.entries(messages)) {
    const stub = kind === 'ask' ? ActorRef.askStub(message) : ActorRef.tellStub(message);
    Object.defineProperty(stubs.prototype, message, { value: stub });
  }
  return stubs;
}
