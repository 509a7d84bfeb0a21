import { randomBytes } from 'node:crypto';

import type { Host } from '#runtime/actor/host.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';

import { windowsOf } from './conversation.ts';
import {
  createServerHandshake,
  sendRefusal,
  type Authenticate,
  type AuthenticatedPeer,
  type ServerHandshake,
  type Receiver,
} from './server-handshake.ts';
import { freshId, type Entropy } from './handshake.ts';
import { writeWelcome, type HelloFields } from './hello.ts';
import { BEGINNING, type Lane } from './lane.ts';
import { linkLimits, type LinkLimits } from './limits.ts';
import { createSession, type LinkSession, type ServerSession } from './server-link.ts';
import { CLOSE, type SocketLike } from './socket.ts';

/**
 * The side that listens, for agents and for other coordinators.
 *
 * Each peer has at most one session. A hello that names the session, from the same process and at a valid position, resumes it on the new
 * socket. Any other authenticated hello starts a new session and closes the older one. Hellos are numbered as they arrive (the generation),
 * because looking up a peer takes time; one that a newer hello overtakes is refused as `stale`.
 */
export interface LinkServer {
  /** Whether `accept` would begin a handshake now; it may drop a silent one for that. Lets the caller refuse a client before it costs more. */
  canAccept(): boolean;
  /** Takes a socket that just opened. */
  accept(socket: SocketLike): void;
  /** Ends all handshakes and sessions. The server keeps accepting. */
  endSessions(reason: string): void;
  /** Ends all sessions with the reason `shutdown` and resolves when all sockets are closed. */
  close(): Promise<void>;
}

export interface LinkServerOptions<In, Out> {
  readonly host: Host;
  readonly key: KeyPair;
  /** Validates a received message. An exception closes the session with the reason `protocol`. */
  readonly decode: (raw: unknown, peer: string) => In;
  /** Selects a message's lane (lane.ts). The default is `data`. */
  readonly lane?: (message: Out) => Lane;
  readonly authenticate: Authenticate;
  /** A new session, with the application's payload in the peer's hello. The session must get its `onMessage` before this returns. */
  readonly onSession: (session: LinkSession<In, Out>, hello: unknown, socket: SocketLike) => void;
  /** A peer's session broke the protocol, or a callback of this side threw: for the log. */
  readonly onFault?: (peer: string, error: unknown) => void;
  /** A socket did not become a session. `peer` is unverified, and only for the log. */
  readonly onRefused?: (peer: string | undefined, why: string) => void;
  readonly limits?: Partial<LinkLimits>;
  /** Unpredictable bytes for nonces and session ids; tests inject their own. */
  readonly entropy?: Entropy;
}

export function createLinkServer<In, Out>(options: LinkServerOptions<In, Out>): LinkServer {
  const { host, key, decode, onSession, entropy = randomBytes, lane = (): Lane => 'data' } = options;
  const limits = linkLimits(options.limits);
  const onFault = options.onFault ?? ((): void => undefined);
  const onRefused = options.onRefused ?? ((): void => undefined);
  const sessions = new Map<string, ServerSession<In, Out>>();
  const handshakes = new Set<ServerHandshake>();
  const sockets = new Set<SocketLike>();
  let generation = 0;
  let closing: Promise<void> | undefined;
  let onAllSocketsClosed: (() => void) | undefined;

  function accept(socket: SocketLike): void {
    if (closing !== undefined) return socket.close(CLOSE.goingAway, 'shutdown');
    if (!canAccept()) return socket.close(CLOSE.tryLater, 'too many handshakes');
    sockets.add(socket);
    // The socket's listeners live as long as it does, and must not keep the finished handshake in memory.
    let receiver: Receiver = beginHandshake(socket, (channel) => (receiver = channel));
    socket.onMessage((data) => receiver.receive(data));
    socket.onClose((_code, reason) => {
      sockets.delete(socket);
      receiver.socketClosed(reason);
      if (sockets.size === 0) onAllSocketsClosed?.();
    });
  }

  function beginHandshake(socket: SocketLike, onAdmitted: (channel: Receiver) => void): ServerHandshake {
    const handshake = createServerHandshake({
      host,
      limits,
      key,
      entropy,
      socket,
      authenticate: options.authenticate,
      nextGeneration: () => ++generation,
      onAuthenticated(authenticated) {
        handshakes.delete(handshake);
        const channel = admit(authenticated, socket);
        if (channel !== undefined) onAdmitted(channel);
      },
      onFailed(peer, why) {
        handshakes.delete(handshake);
        onRefused(peer, why);
      },
    });
    handshakes.add(handshake);
    return handshake;
  }

  function canAccept(): boolean {
    return handshakes.size < limits.handshakes || dropSilentHandshake();
  }

  /** Drops a silent handshake, so that idle sockets cannot lock out real peers. */
  function dropSilentHandshake(): boolean {
    const latest = host.clock.now() - limits.silentMs;
    for (const handshake of handshakes) {
      const { silentSince } = handshake;
      if (silentSince === null) continue;
      // The handshakes are in order of arrival, so all later ones are younger.
      if (silentSince > latest) return false;
      handshake.cancel();
      return true;
    }
    return false;
  }

  function admit(authenticated: AuthenticatedPeer, socket: SocketLike): Receiver | undefined {
    const { fields, asked } = authenticated;
    const { peer, position, window } = fields;
    const existing = sessions.get(peer);
    if (existing !== undefined && authenticated.generation < existing.generation) {
      sendRefusal(socket, 'stale', asked, key);
      onRefused(peer, 'a newer hello of this peer superseded it');
      return undefined;
    }
    const resumed = existing?.canResume(fields) === true;
    const session = resumed ? existing : open(fields);
    const { generation } = authenticated;
    const welcomeFields = { sessionId: session.facade.id, generation, resumed, position: session.position(), window: windowsOf(limits) };
    socket.send(writeWelcome(welcomeFields, asked, key));
    const channel = session.attach(socket, { generation, position: resumed ? position : BEGINNING, window });
    if (resumed) session.resumed(authenticated.payload);
    else announce(session, authenticated.payload, socket);
    return channel;
  }

  function open({ peer, bootId }: HelloFields): ServerSession<In, Out> {
    sessions.get(peer)?.close('superseded');
    const session = createSession<In, Out>({
      host,
      limits,
      id: freshId(entropy),
      peer,
      bootId,
      decode: (raw) => decode(raw, peer),
      lane,
      onFault,
      onEnded() {
        if (sessions.get(peer) === session) sessions.delete(peer);
      },
    });
    sessions.set(peer, session);
    return session;
  }

  function announce(session: ServerSession<In, Out>, hello: unknown, socket: SocketLike): void {
    try {
      onSession(session.facade, hello, socket);
    } catch (error) {
      onFault(session.facade.peer, error);
      session.close('crashed');
    }
  }

  function endSessions(reason: string): void {
    for (const handshake of handshakes) handshake.cancel();
    for (const session of sessions.values()) session.close(reason);
  }

  async function closeAll(): Promise<void> {
    endSessions('shutdown');
    if (sockets.size === 0) return;
    await new Promise<void>((resolve) => {
      const deadline = host.scheduler.after(limits.closeTimeoutMs, () => {
        for (const socket of sockets) socket.abort?.();
        resolve();
      });
      onAllSocketsClosed = () => {
        deadline.cancel();
        resolve();
      };
    });
  }

  return {
    canAccept,
    accept,
    endSessions,
    close: () => (closing ??= closeAll()),
  };
}
