import type { Cancellable } from '#runtime/actor/host.ts';
import type { Admission } from '#runtime/actor/ref.ts';

import type { Channel, ChannelEnd } from './channel.ts';
import { type Conversation, type ConversationOptions, createConversation, type HandshakeResult } from './conversation.ts';
import type { HelloFields } from './hello.ts';
import type { LanePosition, PerLane } from './lane.ts';
import { Signal } from './signal.ts';
import type { SocketLike } from './socket.ts';

/**
 * A peer's session on the server. States:
 *
 * - open: it has a socket. When that is lost -> suspended.
 * - suspended: `send` still accepts messages until the window is full. If the same process of the peer reconnects -> open (`onResumed`). If
 *   it does not within `keepSessionMs` -> closed (`expired`).
 * - closed: `onClosed` gives the reason. It is `expired`, `superseded` (by a newer session of the same peer), `protocol` (the peer violated
 *   it), `crashed` (a handler here threw), `shutdown` (the server closes), the reason passed to `close`, or `peer: ...` with the peer's
 *   reason for closing.
 *
 * Nothing is persisted: a session lives in the memory of two processes and ends with either.
 */
export interface LinkSession<In, Out> {
  /** 32 hex digits. */
  readonly id: string;
  readonly peer: string;
  /**
   * Returns 'accepted' if the message will arrive once, after all earlier ones of its lane, unless the session closes first; the caller
   * must not change it afterwards. Returns 'full' if the window is full and the message was not taken; `onRoom` signals when to retry.
   * Returns 'closed' if the session is over. Throws `GridError` for values that the link cannot carry (see `messageSize`).
   */
  send(message: Out): Admission;
  /**
   * Receives each message once, in the order of its lane. A message is consumed, and acknowledged to the peer, when the callback has
   * returned or its promise is fulfilled. Until then it fills the peer's window, so a slow application slows its peer down instead of
   * filling its own memory. An exception or rejection ends the session as `crashed`. Consumed does not mean durable: a message that must
   * survive this process needs its own reply after the commit. The callback must be set during `onSession`.
   */
  onMessage(callback: (message: In) => void | Promise<void>): void;
  onSuspended(callback: () => void): void;
  /** `hello` is the application's payload in the hello that resumed the session. */
  onResumed(callback: (hello: unknown) => void): void;
  /** Called once. `undelivered` are the messages that the peer is not known to have; they may or may not have arrived. */
  onClosed(callback: (reason: string, undelivered: readonly Out[]) => void): void;
  /** The window has free capacity again after `send` returned 'full'. */
  onRoom(callback: () => void): void;
  /**
   * Marks the application as idle, expecting nothing from the peer. A silently dead connection is then detected by a rare ping, or within
   * the usual time after a message is sent. Initially off.
   */
  rest(on: boolean): void;
  close(reason: string): void;
}

/** The session as the server drives it. */
export interface ServerSession<In, Out> {
  /** The same session, as the application sees it. */
  readonly facade: LinkSession<In, Out>;
  /** The generation of the hello that opened the current socket. */
  readonly generation: number;
  position(): PerLane<LanePosition>;
  canResume(fields: HelloFields): boolean;
  attach(socket: SocketLike, terms: HandshakeResult): Channel;
  /** Called after `attach` when the peer has resumed. */
  resumed(payload: unknown): void;
  close(reason: string): void;
}

export interface SessionOptions<In, Out> extends Pick<ConversationOptions<In, Out>, 'host' | 'limits' | 'decode' | 'lane'> {
  readonly id: string;
  readonly peer: string;
  readonly bootId: string;
  /** Reports a protocol violation by the peer, or an exception of a callback, for the log. */
  readonly onFault: (peer: string, error: unknown) => void;
  readonly onEnded: () => void;
}

export function createSession<In, Out>(options: SessionOptions<In, Out>): ServerSession<In, Out> {
  return new Session(options);
}

function noHandler(): never {
  throw new Error('The session has no onMessage: set it synchronously in onSession.');
}

/** A class, because a coordinator has thousands of sessions, and each would have its own copy of every closure. */
class Session<In, Out> implements ServerSession<In, Out>, LinkSession<In, Out> {
  readonly #options: SessionOptions<In, Out>;
  readonly #conversation: Conversation<Out>;
  readonly #suspended: Signal<[]>;
  readonly #resumed: Signal<[hello: unknown]>;
  readonly #room: Signal<[]>;
  readonly #closed: Signal<[reason: string, undelivered: readonly Out[]]>;
  #deliver: (message: In) => void | Promise<void> = noHandler;
  #isOver = false;
  #expiry: Cancellable | undefined;
  readonly id: string;
  readonly peer: string;
  generation = 0;

  constructor(options: SessionOptions<In, Out>) {
    const { host, limits, decode, lane } = options;
    const fault = (error: unknown): void => options.onFault(this.peer, error);
    this.#options = options;
    this.id = options.id;
    this.peer = options.peer;
    this.#suspended = new Signal(fault);
    this.#resumed = new Signal(fault);
    this.#room = new Signal(fault);
    this.#closed = new Signal(fault);
    this.#conversation = createConversation<In, Out>({
      host,
      limits,
      decode,
      lane,
      deliver: (message) => this.#deliver(message),
      onRoom: () => this.#room.emit(),
      onDown: (cause) => this.#down(cause),
    });
  }

  get facade(): LinkSession<In, Out> {
    return this;
  }

  send(message: Out): Admission {
    return this.#isOver ? 'closed' : this.#conversation.send(message);
  }

  onMessage(callback: (message: In) => void | Promise<void>): void {
    this.#deliver = callback;
  }

  onSuspended(callback: () => void): void {
    this.#suspended.listen(callback);
  }

  onResumed(callback: (hello: unknown) => void): void {
    this.#resumed.listen(callback);
  }

  onClosed(callback: (reason: string, undelivered: readonly Out[]) => void): void {
    this.#closed.listen(callback);
  }

  onRoom(callback: () => void): void {
    this.#room.listen(callback);
  }

  rest(on: boolean): void {
    this.#conversation.rest(on);
  }

  close(reason: string): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#expiry?.cancel();
    this.#conversation.close(reason);
    this.#options.onEnded();
    this.#closed.emit(reason, this.#conversation.restart());
  }

  position(): PerLane<LanePosition> {
    return this.#conversation.position();
  }

  canResume({ sessionId, bootId, position }: HelloFields): boolean {
    return sessionId === this.id && bootId === this.#options.bootId && this.#conversation.canResume(position);
  }

  attach(socket: SocketLike, terms: HandshakeResult): Channel {
    this.#expiry?.cancel();
    this.generation = terms.generation;
    return this.#conversation.attach(socket, terms);
  }

  resumed(payload: unknown): void {
    this.#resumed.emit(payload);
  }

  #down(cause: ChannelEnd): void {
    const { host, limits, onFault } = this.#options;
    if (cause.kind === 'closed') return this.close(`peer: ${cause.reason}`);
    if (cause.kind === 'failed') {
      onFault(this.peer, cause.error);
      return this.close(cause.reason);
    }
    this.#expiry = host.scheduler.after(limits.keepSessionMs, () => this.close('expired'));
    this.#suspended.emit();
  }
}

/** The reason of a session whose client has called `close()`. */
export const CLOSED_BY_PEER = 'peer: closed';
