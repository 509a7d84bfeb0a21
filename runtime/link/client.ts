import { randomBytes } from 'node:crypto';

import type { Admission } from '#runtime/actor/ref.ts';

import { type ConnectionAttempt, type AttemptOptions, createAttempt } from './attempt.ts';
import type { ChannelEnd } from './channel.ts';
import { createConversation, windowsOf } from './conversation.ts';
import { Dialer, LiveSocket } from './dialer.ts';
import type { Receiver } from './server-handshake.ts';
import { freshId, type Entropy } from './handshake.ts';
import type { WelcomeFields } from './hello.ts';
import { BEGINNING, type Lane } from './lane.ts';
import { linkLimits, type LinkLimits } from './limits.ts';
import type { SocketLike } from './socket.ts';
import { LinkViolation } from './violation.ts';

/**
 * The side that dials. States:
 *
 * - connecting: from the start to the first welcome.
 * - open: there is a session and a socket. When the socket is lost or the server ends the session -> suspended.
 * - suspended: it reconnects with backoff. When welcomed -> open, with `onOpen({ resumed: true })` if the server still has the session.
 *   Otherwise a new session begins, and unacknowledged messages are returned (`onLost`) before `onOpen({ resumed: false })`. They are not
 *   sent again, because the server has lost the state that they were meant for.
 * - closed: after `close()` or a final refusal: `superseded` (another process has this peer's key), or `unauthenticated` for the n-th time
 *   in a row. Unacknowledged messages are returned. This state is final.
 *
 * While connecting or suspended, `send` accepts messages until the window is full.
 */
export interface LinkClient<Out> {
  /** As `LinkSession.send`. It returns 'closed' only in the state closed. */
  send(message: Out): Admission;
  /** Marks the application as idle or not. An idle link is pinged rarely. */
  rest(on: boolean): void;
  /** Sends the queued messages, ends the session, and resolves when the socket is closed, at the latest after `closeTimeoutMs`. */
  close(): Promise<void>;
  state(): LinkState;
  /** Messages that the server has not acknowledged. */
  unacknowledged(): number;
}

export type LinkState = 'connecting' | 'open' | 'suspended' | 'closed';

/** The application's callbacks. An exception from `onMessage` ends the session; one from the others is reported to `onFault`. */
export interface LinkClientEvents<In, Out = unknown> {
  readonly onOpen: (how: { readonly resumed: boolean }) => void;
  /**
   * As `LinkSession.onMessage`. The message is consumed and acknowledged when this returns or its promise is fulfilled, which does not make
   * it durable.
   */
  readonly onMessage: (message: In) => void | Promise<void>;
  /** The session has no socket any more; `reason` is for the log: `disconnected`, `silent`, or why the server ended the session. */
  readonly onSuspended?: (reason: string) => void;
  /**
   * The connection was refused. If `final`, the client is now closed. The reasons are `unauthenticated`, `superseded`, `unavailable`,
   * `stale`, and `wrong-server` (its key is not the pinned one).
   */
  readonly onRefused?: (reason: string, final: boolean) => void;
  /** Messages that will not be sent again and that the server had not acknowledged: they may have arrived or not. */
  readonly onLost?: (messages: readonly Out[]) => void;
  /** The window has free capacity again after `send` returned 'full'. */
  readonly onRoom?: () => void;
  /** A connection attempt failed, for the log. The client retries by itself. */
  readonly onUnreachable?: (error: unknown) => void;
  /** The server broke the protocol, or a callback of this side threw: for the log. */
  readonly onFault?: (error: unknown) => void;
}

export interface LinkClientOptions<In, Out> extends LinkClientEvents<In, Out>, Pick<AttemptOptions, 'host' | 'key' | 'serverKey'> {
  /** Opens a socket to the server. It may still be connecting when it is returned. */
  readonly connect: () => SocketLike | Promise<SocketLike>;
  /** This peer's name, by which the server finds its public key. */
  readonly peer: string;
  /** Returns the application's payload of the hello, for each attempt. It is signed but not secret. */
  readonly hello: () => unknown;
  /** Validates a received message. An exception ends the session with the reason `protocol`, and the client starts a new one. */
  readonly decode: (raw: unknown) => In;
  /** Selects a message's lane (lane.ts). The default is `data`. */
  readonly lane?: (message: Out) => Lane;
  readonly limits?: Partial<LinkLimits>;
  /** Unpredictable bytes for nonces and the boot id; tests inject their own. */
  readonly entropy?: Entropy;
}

/** Starts connecting at once. */
export function createLinkClient<In, Out>(options: LinkClientOptions<In, Out>): LinkClient<Out> {
  const { host, entropy = randomBytes } = options;
  const limits = linkLimits(options.limits);
  const bootId = freshId(entropy);
  let state: LinkState = 'connecting';
  /** The last session. Its id is null if it cannot be resumed. */
  let session: { id: string | null } | undefined;
  let closing: Promise<void> | undefined;
  const dialer = new Dialer(host, limits, attempt);
  const live = new LiveSocket();
  const redial = (): void => dialer.scheduleRetry(state !== 'closed');

  const conversation = createConversation<In, Out>({
    host,
    limits,
    decode: options.decode,
    lane: options.lane ?? ((): Lane => 'data'),
    deliver: options.onMessage,
    onRoom: () => callSafely(() => options.onRoom?.()),
    onDown,
  });

  function callSafely(callback: () => void): void {
    try {
      callback();
    } catch (error) {
      options.onFault?.(error);
    }
  }

  function attempt(): ConnectionAttempt {
    return createAttempt({
      host,
      limits,
      peer: options.peer,
      key: options.key,
      serverKey: options.serverKey,
      entropy,
      bootId,
      connect: options.connect,
      state() {
        const known = session?.id ?? null;
        const position = known === null ? BEGINNING : conversation.position();
        return { sessionId: known, position, window: windowsOf(limits), payload: options.hello() };
      },
      onWelcome,
      onRefused,
      onFailed(error) {
        callSafely(() => options.onUnreachable?.(error));
        redial();
      },
    });
  }

  function onWelcome(socket: SocketLike, welcomeFields: WelcomeFields): Receiver {
    dialer.welcomed();
    const { resumed, position, window, generation } = welcomeFields;
    if (resumed && (welcomeFields.sessionId !== session?.id || !conversation.canResume(position))) {
      return reject(socket, new LinkViolation('The server resumed a session that does not match ours.'));
    }
    const lost = !resumed && session !== undefined ? conversation.restart() : [];
    const channel = conversation.attach(socket, { generation, position: resumed ? position : BEGINNING, window });
    session = { id: welcomeFields.sessionId };
    const receiver = live.opened(socket, channel);
    state = 'open';
    reportLost(lost);
    callSafely(() => options.onOpen({ resumed }));
    return receiver;
  }

  /** The next attempt asks for a new session. */
  function reject(socket: SocketLike, error: unknown): Receiver {
    if (session !== undefined) session.id = null;
    socket.close();
    callSafely(() => options.onFault?.(error));
    redial();
    return { receive: () => undefined, socketClosed: () => undefined };
  }

  function onRefused(reason: string): void {
    if (dialer.refused(reason)) giveUp(reason);
    else callSafely(() => options.onRefused?.(reason, false));
    redial();
  }

  function giveUp(reason: string): void {
    state = 'closed';
    callSafely(() => options.onRefused?.(reason, true));
    reportLost(conversation.restart());
  }

  function reportLost(messages: readonly Out[]): void {
    if (messages.length > 0) callSafely(() => options.onLost?.(messages));
  }

  function onDown(cause: ChannelEnd): void {
    dialer.disconnected();
    if (cause.kind !== 'lost' && session !== undefined) session.id = null;
    if (cause.kind === 'failed') callSafely(() => options.onFault?.(cause.error));
    // `close()` was called, and sending the last queued messages failed: do not reconnect.
    if (state === 'closed') return;
    if (cause.kind === 'closed' && cause.reason === 'superseded') return giveUp('superseded');
    state = 'suspended';
    callSafely(() => options.onSuspended?.(cause.reason));
    redial();
  }

  async function closeLink(): Promise<void> {
    const wasOpen = state === 'open';
    state = 'closed';
    dialer.cancel();
    conversation.close('closed');
    const closed = wasOpen ? live.closed(host, limits.closeTimeoutMs) : undefined;
    if (closed !== undefined) await closed;
    reportLost(conversation.restart());
  }

  dialer.dial();
  return {
    send: (message) => (state === 'closed' ? 'closed' : conversation.send(message)),
    rest: (on) => conversation.rest(on),
    close: () => (closing ??= closeLink()),
    state: () => state,
    unacknowledged: () => conversation.unacknowledged(),
  };
}
