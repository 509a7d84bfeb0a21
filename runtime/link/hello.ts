import { z } from 'zod';

import type { KeyPair } from '#runtime/identity/keys.ts';
import { verify } from '#runtime/identity/verify.ts';
import { createCodec } from './codec.ts';
import {
  Bytes,
  HANDSHAKE,
  Nonce,
  readFields,
  readHandshake,
  Signature,
  transcript,
  writeHandshake,
  type ChallengeAndHello,
  type Challenge,
} from './handshake.ts';
import { LinkViolation } from './violation.ts';

/**
 * Hello and welcome of the handshake:
 *
 *     hello { body, signature }     body: protocol, versions, peer, bootId, sessionId, position, window, nonce, payload
 *     welcome { body, signature }   body: sessionId, generation, resumed, position, window
 *
 * The signature covers the encoded body. For both lanes, `position` says how far the other end's messages have been received, and `window`
 * how much this end accepts beyond what it has consumed.
 */
const SessionId = z.string().regex(/^[0-9a-f]{32}$/);
/** 48 bits, as in the frame's header. */
const Seq = z
  .number()
  .int()
  .min(0)
  .max(2 ** 48 - 1);
const Position = z
  .strictObject({ seen: Seq, consumed: Seq, partial: z.number().int().min(0).max(0xffff_ffff) })
  .refine(({ seen, consumed }) => consumed <= seen, 'more messages are consumed than were received');
const Window = z.strictObject({ bytes: z.number().int().min(1), messages: z.number().int().min(1) });
const Positions = z.strictObject({ control: Position, data: Position });
const Windows = z.strictObject({ control: Window, data: Window });

const HelloBody = z.strictObject({
  protocol: z.literal(2),
  versions: z.strictObject({ min: z.number(), max: z.number() }),
  peer: z.string().min(1).max(200),
  /** Changes with each start of the client's process, because a session lives in that process's memory. */
  bootId: z.string().min(1).max(64),
  sessionId: SessionId.nullable(),
  position: Positions,
  window: Windows,
  nonce: Nonce,
  /** The application's payload, encoded. */
  payload: Bytes,
});
const WelcomeBody = z.strictObject({
  sessionId: SessionId,
  generation: z.number().int().min(1).max(0xffff_ffff),
  resumed: z.boolean(),
  position: Positions,
  window: Windows,
});
export type HelloFields = Omit<z.infer<typeof HelloBody>, 'protocol' | 'versions'>;
export type WelcomeFields = z.infer<typeof WelcomeBody>;

const Signed = z.strictObject({ body: Bytes, signature: Signature });

export function writeHello(hello: HelloFields, challenge: Challenge, key: KeyPair): Uint8Array {
  const { sessionId, peer, bootId, payload, position, window, nonce } = hello;
  const versions = { min: 1, max: 2 };
  const body = createCodec().encode({ sessionId, versions, peer, bootId, payload, protocol: 2, position, window, nonce });
  return writeHandshake(HANDSHAKE.hello, { body, signature: key.sign(helloTranscript(body, challenge, key.publicKey)) });
}

/** Throws `LinkViolation`. The hello is untrusted until `provedBy` has returned true for the peer's key. */
export function readHello(frame: Uint8Array): { hello: HelloFields; provedBy: (publicKey: string, challenge: Challenge) => boolean } {
  const { body, signature } = readHandshake(HANDSHAKE.hello, Signed, frame);
  return {
    hello: readFields(HelloBody, body),
    provedBy: (publicKey, challenge) => verify(signature, helloTranscript(body, challenge, publicKey), publicKey),
  };
}

export function writeWelcome(welcome: WelcomeFields, asked: ChallengeAndHello, key: KeyPair): Uint8Array {
  const body = createCodec().encode(welcome);
  return writeHandshake(HANDSHAKE.welcome, { body, signature: key.sign(welcomeTranscript(body, asked)) });
}

/** Throws `LinkViolation`, also when the pinned key did not sign it. */
export function readWelcome(frame: Uint8Array, asked: ChallengeAndHello, serverKey: string): WelcomeFields {
  const { body, signature } = readHandshake(HANDSHAKE.welcome, Signed, frame);
  if (!verify(signature, welcomeTranscript(body, asked), serverKey)) throw new LinkViolation('The welcome is not signed by the server.');
  return readFields(WelcomeBody, body);
}

function helloTranscript(body: Uint8Array, challenge: Challenge, publicKey: string): Uint8Array {
  return transcript('corpgrid.link.hello.v2', [challenge.protocol, challenge.serverKey, challenge.nonce, publicKey, body]);
}

function welcomeTranscript(body: Uint8Array, { challenge, helloFrame }: ChallengeAndHello): Uint8Array {
  return transcript('corpgrid.link.welcome.v2', [challenge.protocol, challenge.serverKey, challenge.nonce, helloFrame, body]);
}
