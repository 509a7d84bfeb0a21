import type { KeyPair } from '#runtime/identity/keys.ts';
import { createCodec, type Codec } from '#runtime/link/codec.ts';
import { frameLayout, KIND, type Header } from '#runtime/link/frame.ts';
import { readChallenge, writePayload, type Challenge } from '#runtime/link/handshake.ts';
import { signHello, writeHello, type UnsignedHello } from '#runtime/link/legacy/handshake-v1.ts';
import { seededEntropy, type LinkPair } from '#tests/support/link-pair.ts';
import type { Wire } from '#tests/support/link-wire.ts';

/** A client whose link frames (version 1) the test writes by hand, valid or not. */
export interface RawClient {
  readonly wire: Wire;
  readonly challenge: Challenge;
  /** What the server has sent so far. */
  readonly heard: Uint8Array[];
  readonly closed: boolean;
  readonly codec: Codec;
  hello(changes?: Partial<UnsignedHello>, key?: KeyPair): Uint8Array;
  /** Builds a frame. Its number is the connection's next one, unless `header` overrides it. */
  frame(header: Partial<Header>, body?: Uint8Array): Uint8Array;
  send(data: Uint8Array): Promise<void>;
}

export async function connectRawClient(pair: LinkPair): Promise<RawClient> {
  const wire = pair.dial();
  const received: Uint8Array[] = [];
  const entropy = seededEntropy(99);
  let closed = false;
  let frames = 0;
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
    codec: createCodec(),
    hello(changes = {}, key = pair.clientKey) {
      const hello = {
        protocol: 1,
        peer: 'agent',
        bootId: 'boot',
        sessionId: null,
        lastSeqSeen: 0,
        nonce: entropy(32),
        payload: writePayload({ who: 'stranger' }),
      };
      return writeHello(signHello({ ...hello, ...changes }, challenge, key));
    },
    frame(header, body = new Uint8Array(0)) {
      frames += 1;
      const blank = { kind: KIND.data, lane: 'data', generation: 1, frame: frames, heard: 0, first: 0, controlAck: 0, ack: 0 } as const;
      return frameLayout(1).write({ ...blank, ...header }, body);
    },
    async send(data) {
      wire.client.send(data);
      await pair.host.advance(5);
    },
  };
}
