import { z } from 'zod';

import { sha256 } from '#runtime/identity/digest.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { verify } from '#runtime/identity/verify.ts';
import { createCodec } from './codec.ts';
import { LinkViolation } from './violation.ts';

/**
 * The handshake: both sides prove their Ed25519 key before any message flows.
 *
 *     server -> client   challenge { protocol, serverKey, nonce }
 *     client -> server   hello (hello.ts)
 *     server -> client   welcome (hello.ts)   or   refused { reason, signature }
 *
 * The hello's signature covers its content, the server's nonce and key, and the client's own key, so it cannot be replayed. The server's
 * signature covers its reply, its nonce and the hello's exact bytes (which contain the client's nonce), so that cannot be replayed either.
 * Each kind of signature has its own domain, so that none can be passed off as another or as a vote.
 *
 * The handshake proves identity and freshness. It encrypts nothing and does not protect later frames; TLS does that.
 *
 * The bytes of the handshake and of the frames (frame.ts) are frozen, because an agent of any release must connect to get its update.
 * That includes the constant protocol numbers. What changes between releases is named by the level in the hello's payload.
 */
const NONCE_BYTES = 32;
/** The end of every challenge's nonce. */
const NONCE_MARK = Buffer.from('CGLINK\x01\x02');
/**
 * The maximum number of values in a handshake object, twice what the largest needs. Anyone can send one, and a decoded value costs far more
 * than its byte.
 */
const MAX_FIELDS = 64;
/** The maximum length of an error about a frame. It quotes an unauthenticated client, and is logged. */
const MAX_ERROR_LENGTH = 200;
export const Bytes = z.custom<Uint8Array>((value) => value instanceof Uint8Array, 'expected bytes');
export const Nonce = Bytes.refine((bytes) => bytes.length === NONCE_BYTES, `expected ${NONCE_BYTES} bytes`);
export const Signature = Bytes.refine((bytes) => bytes.length === 64, 'expected 64 bytes');

const Challenge = z.strictObject({ protocol: z.literal(1), serverKey: z.string().regex(/^[0-9a-f]{64}$/), nonce: Nonce });
/** `unauthenticated` gives no reason, so an unknown peer, a revoked peer and a bad signature are indistinguishable to the client. */
const Refused = z.strictObject({ reason: z.string().min(1).max(64), signature: Signature });

export type Challenge = z.infer<typeof Challenge>;
export type Refused = z.infer<typeof Refused>;

/** The reasons in a server's refusal. */
export type RefusalReason = 'unauthenticated' | 'unavailable' | 'stale';

/** Returns that many unpredictable bytes. */
export type Entropy = (count: number) => Uint8Array;

export function freshNonce(entropy: Entropy): Uint8Array {
  return entropy(NONCE_BYTES);
}

export function freshChallenge(serverKey: string, entropy: Entropy): Challenge {
  return { protocol: 1, serverKey, nonce: Buffer.concat([freshNonce(entropy).subarray(0, -NONCE_MARK.length), NONCE_MARK]) };
}

export function freshId(entropy: Entropy): string {
  return Buffer.from(entropy(16)).toString('hex');
}

/** Encodes a payload without connection state; `readPayload` decodes it. */
export function writePayload(payload: unknown): Uint8Array {
  return createCodec().encode(payload);
}

/** Throws `LinkViolation`. */
export function readPayload(bytes: Uint8Array): unknown {
  return createCodec().decode(bytes);
}

// Frames: the kind, then one MessagePack object. Readers throw LinkViolation.

export const HANDSHAKE = { challenge: 16, refused: 19, hello: 20, welcome: 21 } as const;

export const writeChallenge = (challenge: Challenge): Uint8Array => writeHandshake(HANDSHAKE.challenge, challenge);
export const writeRefused = (refused: Refused): Uint8Array => writeHandshake(HANDSHAKE.refused, refused);

export const readChallenge = (frame: Uint8Array): Challenge => readHandshake(HANDSHAKE.challenge, Challenge, frame);
export const readRefused = (frame: Uint8Array): Refused => readHandshake(HANDSHAKE.refused, Refused, frame);

export const isChallenge = (frame: Uint8Array): boolean => frame[0] === HANDSHAKE.challenge;
export const isRefused = (frame: Uint8Array): boolean => frame[0] === HANDSHAKE.refused;

/** Kind, then the fields. */
export function writeHandshake(kind: number, fields: object): Uint8Array {
  return Buffer.concat([Uint8Array.of(kind), createCodec().encode(fields)]);
}

/** Throws `LinkViolation` for anything but a frame of that kind and shape. */
export function readHandshake<T>(kind: number, schema: z.ZodType<T>, frame: Uint8Array): T {
  if (frame[0] !== kind) throw new LinkViolation(`A frame of kind ${frame[0] ?? 'none'} came in the handshake instead of ${kind}.`);
  return readFields(schema, frame.subarray(1));
}

/** Throws `LinkViolation` for anything but one small object of that shape. */
export function readFields<T>(schema: z.ZodType<T>, bytes: Uint8Array): T {
  const result = schema.safeParse(createCodec(MAX_FIELDS).decode(bytes));
  if (result.success) return result.data;
  throw new LinkViolation(`A frame of the handshake is malformed: ${z.prettifyError(result.error).slice(0, MAX_ERROR_LENGTH)}`);
}

// Signatures.

/** What the server's reply signs: its own challenge and the exact bytes of the hello. */
export interface ChallengeAndHello {
  readonly challenge: Challenge;
  readonly helloFrame: Uint8Array;
}

export function signRefused(reason: RefusalReason, asked: ChallengeAndHello, key: KeyPair): Refused {
  return { reason, signature: key.sign(refusedTranscript(reason, asked)) };
}

export function verifyRefused(refused: Refused, asked: ChallengeAndHello, serverKey: string): boolean {
  return verify(refused.signature, refusedTranscript(refused.reason, asked), serverKey);
}

function refusedTranscript(reason: string, { challenge, helloFrame }: ChallengeAndHello): Uint8Array {
  return transcript('corpgrid.link.refused.v1', [challenge.protocol, challenge.serverKey, challenge.nonce, helloFrame, reason]);
}

/**
 * The domain, a zero byte, and the SHA-256 over the fields. Each field has a length prefix, so that different lists of fields never give
 * the same bytes.
 */
export function transcript(domain: string, fields: readonly (string | number | Uint8Array)[]): Uint8Array {
  const parts = fields.flatMap((field) => {
    const bytes = field instanceof Uint8Array ? field : Buffer.from(String(field));
    const length = Buffer.alloc(4);
    length.writeUInt32BE(bytes.length);
    return [length, bytes];
  });
  return Buffer.concat([Buffer.from(`${domain}\0`), sha256(Buffer.concat(parts))]);
}
