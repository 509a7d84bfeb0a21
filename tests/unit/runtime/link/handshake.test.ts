import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { generateKeyPair } from '#runtime/identity/keys.ts';
import {
  readPayload,
  readRefused,
  signRefused,
  verifyRefused,
  writePayload,
  type ChallengeAndHello,
  type Challenge,
} from '#runtime/link/handshake.ts';
import { readHello, readWelcome, writeHello, writeWelcome, type HelloFields, type WelcomeFields } from '#runtime/link/hello.ts';
import { LinkViolation } from '#runtime/link/violation.ts';
import { seededEntropy } from '#tests/support/link-pair.ts';
import { RAW_HELLO, withBodyOf } from '#tests/support/raw-link-client.ts';

const serverKey = generateKeyPair(seededEntropy(1));
const peerKey = generateKeyPair(seededEntropy(2));
const otherKey = generateKeyPair(seededEntropy(3));
const nonce = (fill: number): Uint8Array => new Uint8Array(32).fill(fill);
const challenge: Challenge = { protocol: 1, serverKey: serverKey.publicKey, nonce: nonce(1) };
const asked: ChallengeAndHello = { challenge, helloFrame: Uint8Array.of(20, 1, 2, 3) };
const { position, window } = RAW_HELLO;
const welcome: WelcomeFields = { sessionId: 'cd'.repeat(16), generation: 3, resumed: true, position, window };
const moved = { position: { ...position, data: { seen: 8, consumed: 8, partial: 0 } } };
const narrowed = { window: { ...window, data: { bytes: 1, messages: 1 } } };

describe('signatures of the handshake', () => {
  it('verify for what was signed', () => {
    expect(readHello(writeHello(RAW_HELLO, challenge, peerKey)).provedBy(peerKey.publicKey, challenge)).toBe(true);
    expect(readWelcome(writeWelcome(welcome, asked, serverKey), asked, serverKey.publicKey)).toEqual(welcome);
    expect(verifyRefused(signRefused('stale', asked, serverKey), asked, serverKey.publicKey)).toBe(true);
  });

  it('of a hello cover every field of it, the challenge and both keys', () => {
    const signed = writeHello(RAW_HELLO, challenge, peerKey);
    const changes: Partial<HelloFields>[] = [
      { peer: 'agent2' },
      { bootId: 'boot2' },
      { sessionId: 'ab'.repeat(16) },
      moved,
      narrowed,
      { nonce: nonce(3) },
      { payload: writePayload({ slots: 5 }) },
      // The boundary between two fields moves, while their concatenation stays the same.
      { peer: 'agentb', bootId: 'oot' },
    ];
    for (const change of changes) {
      const changed = withBodyOf(writeHello({ ...RAW_HELLO, ...change }, challenge, peerKey), signed);
      expect(readHello(changed).provedBy(peerKey.publicKey, challenge)).toBe(false);
    }
    const { provedBy } = readHello(signed);
    expect(provedBy(peerKey.publicKey, { ...challenge, nonce: nonce(9) })).toBe(false);
    expect(provedBy(peerKey.publicKey, { ...challenge, serverKey: otherKey.publicKey })).toBe(false);
    expect(provedBy(otherKey.publicKey, challenge)).toBe(false);
  });

  it('of the server cover its answer, its challenge and the bytes of the hello', () => {
    const signed = writeWelcome(welcome, asked, serverKey);
    const changes: Partial<WelcomeFields>[] = [{ sessionId: 'ce'.repeat(16) }, { generation: 4 }, moved, narrowed, { resumed: false }];
    for (const change of changes) {
      const changed = withBodyOf(writeWelcome({ ...welcome, ...change }, asked, serverKey), signed);
      expect(() => readWelcome(changed, asked, serverKey.publicKey)).toThrow('not signed');
    }
    const others: ChallengeAndHello[] = [
      { challenge, helloFrame: Uint8Array.of(20, 1, 2, 4) },
      { challenge: { ...challenge, nonce: nonce(9) }, helloFrame: asked.helloFrame },
    ];
    for (const other of others) {
      expect(() => readWelcome(signed, other, serverKey.publicKey)).toThrow('not signed');
      expect(verifyRefused(signRefused('stale', asked, serverKey), other, serverKey.publicKey)).toBe(false);
    }
    expect(verifyRefused({ ...signRefused('stale', asked, serverKey), reason: 'unauthenticated' }, asked, serverKey.publicKey)).toBe(false);
    expect(() => readWelcome(signed, asked, otherKey.publicKey)).toThrow('not signed');
  });
});

describe('hostile handshake frames', () => {
  it('are refused by every reader, whatever the bytes', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), fc.constantFrom(16, 19, 20, 21), (body, kind) => {
        const frame = Buffer.concat([Uint8Array.of(kind), body]);
        for (const read of [readHello, (bytes: Uint8Array) => readWelcome(bytes, asked, serverKey.publicKey), readRefused, readPayload]) {
          try {
            read(frame);
          } catch (error) {
            expect(error).toBeInstanceOf(LinkViolation);
          }
        }
      }),
      { seed: 6, numRuns: 2_000 },
    );
  });
});
