import type { Host } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';

import type { Receiver } from './server-handshake.ts';
import {
  freshNonce,
  isChallenge,
  isRefused,
  readChallenge,
  readRefused,
  verifyRefused,
  writePayload,
  type ChallengeAndHello,
  type Entropy,
} from './handshake.ts';
import { readWelcome, writeHello, type HelloFields, type WelcomeFields } from './hello.ts';
import type { LinkLimits } from './limits.ts';
import { messageSize } from './message-size.ts';
import { CLOSE, type SocketLike } from './socket.ts';
import { LinkViolation } from './violation.ts';

/**
 * One attempt at the client's half of the handshake: it dials, waits for the challenge, waits for the reply, and ends as welcomed, refused
 * or failed. Only the hello is sent before the server has proved the pinned key.
 */

export interface AttemptOptions {
  readonly host: Host;
  readonly limits: LinkLimits;
  readonly peer: string;
  readonly key: KeyPair;
  /** The key that the server must have: 64 lower-case hex digits. */
  readonly serverKey: string;
  readonly entropy: Entropy;
  readonly bootId: string;
  readonly connect: () => SocketLike | Promise<SocketLike>;
  /** Returns the hello's session state, and the application's payload. */
  readonly state: () => Pick<HelloFields, 'sessionId' | 'position' | 'window'> & { readonly payload: unknown };
  /** The server has proved its key and accepted the client. Throws `LinkViolation` if its welcome is inconsistent. */
  readonly onWelcome: (socket: SocketLike, welcomeFields: WelcomeFields) => Receiver;
  /** The reason is either signed by the server or `wrong-server`. */
  readonly onRefused: (reason: string) => void;
  /** No server was reached, or its messages were not understood. */
  readonly onFailed: (error: unknown) => void;
}

export interface ConnectionAttempt {
  /** Aborts the attempt without calling any callback. */
  cancel(): void;
}

export function createAttempt(options: AttemptOptions): ConnectionAttempt {
  const { host, limits, key, serverKey, entropy } = options;
  let hasEnded = false;
  let socket: SocketLike | undefined;
  let asked: ChallengeAndHello | undefined;
  const deadline = host.scheduler.after(limits.handshakeMs, () => {
    fail(new LinkViolation(`The server sent no welcome within ${limits.handshakeMs} ms.`));
  });

  /** Ends the attempt. Returns false if it had already ended. */
  function finish(): boolean {
    if (hasEnded) return false;
    hasEnded = true;
    deadline.cancel();
    return true;
  }

  function fail(error: unknown): void {
    if (!finish()) return;
    if (socket !== undefined) drop(socket);
    options.onFailed(error);
  }

  function refused(reason: string): void {
    if (!finish()) return;
    // Send the reason, so that the server can log it too.
    socket?.close(CLOSE.refused, reason);
    options.onRefused(reason);
  }

  async function dial(): Promise<void> {
    let dialled: SocketLike;
    try {
      dialled = await options.connect();
    } catch (error) {
      return fail(error);
    }
    if (hasEnded) return drop(dialled);
    socket = dialled;
    let receiver: Receiver = {
      receive: (data) => (receiver = receive(dialled, data) ?? receiver),
      socketClosed: (reason = '') => fail(new LinkViolation(`The socket closed during the handshake${reason && `: ${reason}`}.`)),
    };
    dialled.onMessage((data) => receiver.receive(data));
    dialled.onClose((_code, reason) => receiver.socketClosed(reason));
  }

  function receive(from: SocketLike, data: Uint8Array): Receiver | undefined {
    if (hasEnded) return undefined;
    try {
      if (data.length > limits.helloBytes) throw new LinkViolation(`A frame of ${data.length} bytes came in the handshake.`);
      if (asked === undefined) {
        asked = answerChallenge(from, data);
        return undefined;
      }
      if (isChallenge(data)) return undefined;
      if (isRefused(data)) {
        readRefusal(data, asked);
        return undefined;
      }
      return acceptWelcome(from, data, asked);
    } catch (error) {
      fail(error);
      return undefined;
    }
  }

  function answerChallenge(to: SocketLike, data: Uint8Array): typeof asked {
    const challenge = readChallenge(data);
    if (challenge.serverKey !== serverKey) {
      refused('wrong-server');
      return undefined;
    }
    const { payload, ...session } = options.state();
    messageSize(payload, limits.messageBytes);
    const { peer, bootId } = options;
    const fields = { ...session, peer, bootId, nonce: freshNonce(entropy), payload: writePayload(payload) };
    const helloFrame = writeHello(fields, challenge, key);
    if (helloFrame.length > limits.helloBytes)
      throw new GridError('TOO_LARGE', `The hello has ${helloFrame.length} bytes; the limit is ${limits.helloBytes}.`);
    to.send(helloFrame);
    return { challenge, helloFrame };
  }

  function readRefusal(data: Uint8Array, to: ChallengeAndHello): void {
    const refusal = readRefused(data);
    if (!verifyRefused(refusal, to, serverKey)) throw new LinkViolation('A refusal is not signed by the server.');
    refused(refusal.reason);
  }

  function acceptWelcome(from: SocketLike, data: Uint8Array, to: ChallengeAndHello): Receiver | undefined {
    const welcomeFields = readWelcome(data, to, serverKey);
    if (!finish()) return undefined;
    return options.onWelcome(from, welcomeFields);
  }

  void dial();
  return {
    cancel() {
      if (finish() && socket !== undefined) drop(socket);
    },
  };
}

function drop(socket: SocketLike): void {
  if (socket.abort === undefined) socket.close(CLOSE.goingAway);
  else socket.abort();
}
