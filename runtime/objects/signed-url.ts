import { createHmac, timingSafeEqual } from 'node:crypto';

import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import { checkRef, checkTtl } from './validation.ts';
import { isSha256, objectKey, type ObjectRef, type Objects, type SignedRequest } from './objects.ts';
import { stagingArea } from './staging.ts';

/**
 * URLs that permit one operation for a limited time: `/objects/sha256/<hex>?e=<expiry>&n=<size>&sig=<signature>`. The signature is an HMAC
 * over method, key, expiry, hash and size, so none of them can be changed. A URL can be reused until it expires, which is harmless because
 * the hash fixes the bytes. The URL of a staged upload also has `&area=<hex>`, which the signature covers.
 *
 * A URL can be restricted to a reader afterwards, without the secret: `&for=<reader>` is added, and the signature is replaced by an HMAC of
 * the reader under the old one. The server then asks whether that reader may still have the object.
 */

/** The object that a signed URL names. */
export interface SignedTarget extends ObjectRef {
  /** The staging area that receives the upload. */
  readonly area?: string;
  /** The reader to which `restrictTo` has restricted the URL. */
  readonly reader?: string;
}

export interface UrlSigner {
  sign(method: 'GET' | 'PUT', ref: SignedTarget, ttlSeconds: number): SignedRequest;
  /**
   * Verifies a request's URL and returns the object that it permits.
   *
   * @param method the request's method; HEAD counts as GET
   * @param url the raw request target: path and query
   * @throws GridError BAD_REQUEST if it is not an object URL; FORBIDDEN if it was not signed for this request or has expired
   */
  check(method: string, url: string): SignedTarget;
}

export interface UrlSignerOptions {
  /** At least 32 bytes, and stable across restarts. Anyone who knows them can read and write every object. */
  readonly secret: Uint8Array;
  /** The server's URL, such as `http://grid.example:8080`, or empty for relative URLs. A function, because a server learns its port late. */
  readonly baseUrl: () => string;
  readonly clock: Clock;
}

const PATH = /^\/objects\/sha256\/([0-9a-f]{64})$/;

export function createUrlSigner({ secret, baseUrl, clock }: UrlSignerOptions): UrlSigner {
  if (secret.length < 32) throw new RangeError(`the secret for signed URLs needs 32 bytes, not ${secret.length}`);

  // No field can contain a line break, so the joined text is unambiguous.
  const signatureOf = (method: string, { sha256, size, area }: SignedTarget, expires: number): Buffer =>
    createHmac('sha256', secret)
      .update(['corpgrid.objects.v1', method, objectKey(sha256), expires, sha256, size, ...(area === undefined ? [] : [area])].join('\n'))
      .digest();

  return {
    sign(method, ref, ttlSeconds) {
      checkRef(ref);
      checkTtl(ttlSeconds);
      const expires = Math.floor(clock.wall() / 1000) + ttlSeconds;
      const signature = signatureOf(method, ref, expires).toString('base64url');
      const area = ref.area === undefined ? '' : `&area=${ref.area}`;
      const url = `${baseUrl().replace(/\/+$/, '')}/objects/${objectKey(ref.sha256)}?e=${expires}&n=${ref.size}${area}&sig=${signature}`;
      return { method, url, headers: method === 'PUT' ? { 'content-type': 'application/octet-stream' } : {} };
    },

    check(method, url) {
      // Not `new URL`, which would normalize ".." so that the checked path differs from the one that was sent.
      const [path = '', query = ''] = url.split('?', 2);
      const sha256 = PATH.exec(path)?.[1];
      if (sha256 === undefined) throw new GridError('BAD_REQUEST', 'not the URL of an object', { path: 'url' });
      const parameters = new URLSearchParams(query);
      const expires = wholeNumber(parameters.get('e'));
      const area = parameters.get('area');
      const reader = parameters.get('for');
      const ref = { sha256, size: wholeNumber(parameters.get('n')), ...(isSha256(area) && { area }), ...(reader !== null && { reader }) };
      const unrestricted = signatureOf(method === 'HEAD' ? 'GET' : method, ref, expires);
      const expected = reader === null ? unrestricted : restricted(unrestricted, reader);
      const given = Buffer.from(parameters.get('sig') ?? '', 'base64url');
      if (given.length !== expected.length || !timingSafeEqual(given, expected)) {
        throw new GridError('FORBIDDEN', `this URL is not signed for ${method}, or was altered`, {
          fix: 'Request a signed URL from the grid.',
        });
      }
      if (clock.wall() >= expires * 1000)
        throw new GridError('FORBIDDEN', 'this URL has expired', { fix: 'Request a new one from the grid.' });
      return ref;
    },
  };
}

/** The signed requests of a store whose bytes the coordinator serves. */
export function signedRequests(signer: UrlSigner): Pick<Objects, 'presignPut' | 'presignGet'> {
  return {
    presignPut: async ({ sha256, size }, ttlSeconds, stageFor) =>
      signer.sign('PUT', { sha256, size, ...(stageFor !== undefined && { area: stagingArea(stageFor) }) }, ttlSeconds),
    presignGet: async (ref, ttlSeconds) => signer.sign('GET', ref, ttlSeconds),
  };
}

const SIGNATURE = '&sig=';

/** Restricts a signed download to a reader. The request of another store, such as S3, is returned unchanged. */
export function restrictTo(reader: string, request: SignedRequest): SignedRequest {
  const { url } = request;
  const at = url.lastIndexOf(SIGNATURE);
  if (at < 0 || request.method !== 'GET') return request;
  const signature = restricted(Buffer.from(url.slice(at + SIGNATURE.length), 'base64url'), reader).toString('base64url');
  return { ...request, url: `${url.slice(0, at)}&for=${encodeURIComponent(reader)}${SIGNATURE}${signature}` };
}

function restricted(signature: Buffer, reader: string): Buffer {
  return createHmac('sha256', signature).update(reader).digest();
}

/** Returns -1, which is never signed, for anything but a canonical decimal number, such as `1e3`, ` 5` or `05`. */
function wholeNumber(text: string | null): number {
  return text !== null && /^(?:0|[1-9]\d{0,14})$/.test(text) ? Number(text) : -1;
}
