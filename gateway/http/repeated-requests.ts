import { createCipheriv, createDecipheriv, createHash, randomBytes } from 'node:crypto';

import type { FastifyRequest } from 'fastify';

import { GridError, statusOf } from '#runtime/errors.ts';
import type { Store } from '#store/store.ts';

import { bearerOf } from './requests.ts';

/** Marks the response to a repetition. */
export const REPLAYED_HEADER = 'idempotent-replayed';
const REMEMBERED_MS = 86_400_000;
/** After this time, a request without a response has probably failed, or lost its coordinator. */
const HANDLED_WITHIN_MS = 30_000;
const CIPHER = 'aes-256-ctr';
const IV_BYTES = 16;

/**
 * Runs a handler at most once for each API key, `Idempotency-Key`, URL and body, on all coordinators together, so that a client can repeat a
 * request whose response was lost. A refused request runs again. Responses may contain secrets, so their key derives from the request.
 *
 * @throws GridError BUSY while the first request runs; CONFLICT if its outcome is unknown
 */
export async function handleOnce(
  store: Pick<Store, 'startRequest' | 'endRequest'>,
  request: FastifyRequest,
  at: number,
  handle: () => unknown,
  onRepeated?: () => void,
): Promise<unknown> {
  const given = request.headers['idempotency-key'];
  if (given === undefined) return handle();
  const digest = createHash('sha512')
    .update(JSON.stringify([bearerOf(request), given, request.url, request.body]))
    .digest();
  const hash = digest.toString('hex', 0, 32);
  const key = digest.subarray(32);

  const earlier = await store.startRequest(hash, at, at - REMEMBERED_MS);
  if (earlier?.encryptedResponse) {
    onRepeated?.();
    return JSON.parse(decrypt(earlier.encryptedResponse, key));
  }
  if (earlier !== null && at < earlier.startedAt + HANDLED_WITHIN_MS)
    throw new GridError('BUSY', 'the same request was sent before, and has no outcome yet', { fix: 'try again in a moment' });
  if (earlier !== null)
    throw new GridError('CONFLICT', 'the same request was interrupted, and may have taken effect', {
      fix: 'check that before you send a new one',
    });

  // If the outcome cannot be stored, the caller still gets it, and a repetition is told that it is unknown.
  const end = (response: string | null): Promise<void> => store.endRequest(hash, response).catch(() => {});
  try {
    const response = await handle();
    await end(encrypt(JSON.stringify(response), key));
    return response;
  } catch (error) {
    if (statusOf(error) < 500) await end(null);
    throw error;
  }
}

function encrypt(text: string, key: Buffer): string {
  const iv = randomBytes(IV_BYTES);
  return Buffer.concat([iv, createCipheriv(CIPHER, key, iv).update(text)]).toString('base64');
}

function decrypt(stored: string, key: Buffer): string {
  const bytes = Buffer.from(stored, 'base64');
  return createDecipheriv(CIPHER, key, bytes.subarray(0, IV_BYTES)).update(bytes.subarray(IV_BYTES)).toString();
}
