import type { Host } from '#runtime/actor/host.ts';
import { messageOf } from '#runtime/errors.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';

import {
  freshChallenge,
  readPayload,
  signRefused,
  writeChallenge,
  writeRefused,
  type ChallengeAndHello,
  type Entropy,
  type RefusalReason,
} from './handshake.ts';
import { readHello, type HelloFields } from './hello.ts';
import type { LinkLimits } from './limits.ts';
import { CLOSE, type SocketLike } from './socket.ts';
import { LinkViolation } from './violation.ts';

/**
 * The server's half of the handshake on one socket. It sends the challenge, looks up the peer, and ends as authenticated, refused or
 * dropped. An unauthenticated client can make it hold at most one hello, for at most `handshakeMs`.
 */

/** The result of `authenticate`: the peer's enrolled key (32 bytes, or 64 lower-case hex digits), or why it has none. */
export type Authentication = { readonly publicKey: Uint8Array | string } | { readonly refuse: string };

/** Looks the peer up. The text of `refuse` goes only to this side's `onRefused`; to the peer it looks like a wrong signature. */
export type Authenticate = (peer: string) => Promise<Authentication>;

/** A peer that has proved its key. */
export interface AuthenticatedPeer {
  readonly fields: HelloFields;
  readonly payload: unknown;
  readonly asked: ChallengeAndHello;
  /** Rises with each hello that arrives at this server. */
  readonly generation: number;
}

/** Receives a socket's events. */
export interface Receiver {
  receive(data: Uint8Array): void;
  /** `reason`: as in `SocketLike.onClose`, if any. */
  socketClosed(reason?: string): void;
}

export interface ServerHandshakeOptions {
  readonly host: Host;
  readonly limits: LinkLimits;
  readonly key: KeyPair;
  readonly entropy: Entropy;
  readonly socket: SocketLike;
  readonly authenticate: Authenticate;
  readonly nextGeneration: () => number;
  /** Called once when the peer proved its key; the socket is then the caller's. */
  readonly onAuthenticated: (authenticated: AuthenticatedPeer) => void;
  /** Called once if the handshake fails. `peer` is the name that the client claimed, or undefined if it sent nothing readable. */
  readonly onFailed: (peer: string | undefined, why: string) => void;
}

export interface ServerHandshake extends Receiver {
  /** When the handshake began, while the client has sent nothing; otherwise null. */
  readonly silentSince: number | null;
  /** Ends the handshake because the server is closing. */
  cancel(): void;
}

/**
 * A key that belongs to no peer (RFC 8032, test 1). Verifying against it makes an unknown peer wait as long as a known one; the result is
 * not used.
 */
const DUMMY_PUBLIC_KEY = 'd75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a';

export function createServerHandshake(options: ServerHandshakeOptions): ServerHandshake {
  const { host, limits, key, entropy, socket } = options;
  const challenge = freshChallenge(key.publicKey, entropy);
  const since = host.clock.now();
  let state: 'challenged' | 'asking' | 'over' = 'challenged';
  let peer: string | undefined;
  const deadline = host.scheduler.after(limits.handshakeMs, () => fail('the handshake took too long', CLOSE.refused));

  /** Ends the handshake. Returns false if it had already ended. */
  function finish(): boolean {
    if (state === 'over') return false;
    state = 'over';
    deadline.cancel();
    return true;
  }

  function fail(why: string, code: number): void {
    if (!finish()) return;
    socket.close(code);
    options.onFailed(peer, why);
  }

  function refuse(reason: RefusalReason, asked: ChallengeAndHello, why: string): void {
    if (!finish()) return;
    sendRefusal(socket, reason, asked, key);
    options.onFailed(peer, why);
  }

  function receive(data: Uint8Array): void {
    // No frame is expected between hello and welcome. The frame numbering detects anything that is dropped here.
    if (state !== 'challenged') return;
    state = 'asking';
    try {
      if (data.length > limits.helloBytes)
        throw new LinkViolation(`A hello of ${data.length} bytes is over the limit of ${limits.helloBytes}.`);
      const helloFrame = Uint8Array.from(data);
      const { hello, provedBy } = readHello(helloFrame);
      peer = hello.peer;
      const asked = { challenge, helloFrame };
      void authenticateHello(hello, asked, (publicKey) => provedBy(publicKey, challenge));
    } catch (error) {
      fail(messageOf(error), CLOSE.violation);
    }
  }

  async function authenticateHello(fields: HelloFields, asked: ChallengeAndHello, provedBy: (publicKey: string) => boolean): Promise<void> {
    const generation = options.nextGeneration();
    let answer: Authentication;
    try {
      answer = await options.authenticate(fields.peer);
    } catch (error) {
      return refuse('unavailable', asked, `the look-up failed: ${messageOf(error)}`);
    }
    const proved = provedBy('publicKey' in answer ? hex(answer.publicKey) : DUMMY_PUBLIC_KEY);
    if ('refuse' in answer) return refuse('unauthenticated', asked, answer.refuse);
    if (!proved) return refuse('unauthenticated', asked, 'the signature is not by the key of this peer');
    // Decoded only after authentication, because bytes are cheap to send and expensive to decode.
    let payload: unknown;
    try {
      payload = readPayload(fields.payload);
    } catch (error) {
      return fail(messageOf(error), CLOSE.violation);
    }
    if (finish()) options.onAuthenticated({ fields, payload, asked, generation });
  }

  socket.send(writeChallenge(challenge));
  return {
    get silentSince() {
      return state === 'challenged' ? since : null;
    },
    receive,
    socketClosed(reason = '') {
      if (finish()) options.onFailed(peer, reason === '' ? 'the socket closed' : `the socket closed: ${reason}`);
    },
    cancel: () => fail('the server is closing', CLOSE.goingAway),
  };
}

/** Answers the hello with a signed refusal and closes the socket. */
export function sendRefusal(socket: SocketLike, reason: RefusalReason, asked: ChallengeAndHello, key: KeyPair): void {
  socket.send(writeRefused(signRefused(reason, asked, key)));
  socket.close(CLOSE.refused, reason);
}

function hex(publicKey: Uint8Array | string): string {
  return typeof publicKey === 'string' ? publicKey : Buffer.from(publicKey).toString('hex');
}
