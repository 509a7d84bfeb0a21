import type { KeyPair } from '#runtime/identity/keys.ts';
import { windowsOf } from '#runtime/link/conversation.ts';
import { readChallenge, readPayload, writeHandshake, writePayload, type Challenge } from '#runtime/link/handshake.ts';
import { readWelcome, writeHello, type HelloFields, type WelcomeFields } from '#runtime/link/hello.ts';
import { BEGINNING } from '#runtime/link/lane.ts';
import { DEFAULT_LIMITS } from '#runtime/link/limits.ts';
import { seededEntropy, type LinkPair } from '#tests/support/link-pair.ts';
import type { Wire } from '#tests/support/link-wire.ts';

export const RAW_HELLO: HelloFields = {
  peer: 'agent',
  bootId: 'boot',
  sessionId: null,
  position: BEGINNING,
  window: windowsOf(DEFAULT_LIMITS),
  nonce: seededEntropy(99)(32),
  payload: writePayload({ who: 'stranger' }),
};

/** A hello or welcome with the body of one frame and the signature of another. */
export function withBodyOf(changed: Uint8Array, signed: Uint8Array): Uint8Array {
  const partsOf = (frame: Uint8Array) => readPayload(frame.subarray(1)) as { body: Uint8Array; signature: Uint8Array };
  return writeHandshake(signed[0] ?? 0, { body: partsOf(changed).body, signature: partsOf(signed).signature });
}

/** A client whose handshake frames the test writes by hand, valid or not. */
export interface RawClient {
  readonly wire: Wire;
  readonly challenge: Challenge;
  /** What the server has sent so far. */
  readonly heard: Uint8Array[];
  readonly closed: boolean;
  hello(changes?: Partial<HelloFields>, key?: KeyPair): Uint8Array;
  send(data: Uint8Array): Promise<void>;
  /** The server's reply to the last frame sent, or to `helloFrame`. Throws unless it is a welcome that the server has signed. */
  welcome(helloFrame?: Uint8Array): WelcomeFields;
}

export async function connectRawClient(pair: LinkPair): Promise<RawClient> {
  const wire = pair.dial();
  const received: Uint8Array[] = [];
  let closed = false;
  let lastSent: Uint8Array = new Uint8Array(0);
  wire.client.onMessage((data) => void received.push(data));
  wire.client.onClose(() => (closed = true));
  await pair.host.advance(5);
  const challenge = readChallenge(received[0] ?? new Uint8Array(0));
  return {
    wire,
    challenge,
    heard: received,
    get closed() {
      return closed;
    },
    hello: (changes = {}, key = pair.clientKey) => writeHello({ ...RAW_HELLO, ...changes }, challenge, key),
    welcome: (helloFrame = lastSent) => readWelcome(received[1] ?? new Uint8Array(0), { challenge, helloFrame }, pair.serverKey.publicKey),
    async send(data) {
      lastSent = data;
      wire.client.send(data);
      await pair.host.advance(5);
    },
  };
}
