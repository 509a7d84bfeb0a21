import { createHash, randomBytes, randomUUID } from 'node:crypto';

import { DeleteObjectCommand, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';

import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { nodeRequest } from '#runtime/net/node-request.ts';

import type { ObjectRef, SignedRequest } from './objects.ts';
import { unreachable } from './s3-errors.ts';
import type { S3Settings } from './s3-settings.ts';

/**
 * A signed upload names the SHA-256 of its body in a signed header, so that the server refuses other bytes. Servers differ in the header
 * that they honour: AWS and Ceph take the payload hash of the signature; Garage allows only an unsigned payload in a URL, and checks the
 * checksum.
 */
const HASH_HEADERS: readonly HashHeader[] = [
  (sha256) => ({ 'x-amz-content-sha256': sha256 }),
  (sha256) => ({ 'x-amz-checksum-sha256': Buffer.from(sha256, 'hex').toString('base64') }),
];

type HashHeader = (sha256: string) => Record<string, string>;

const PROBE_TTL_SECONDS = 900;
const PROBE_MS = 15_000;

export interface PutSigner {
  sign(key: string, ref: ObjectRef, ttlSeconds: number): Promise<SignedRequest>;
  /**
   * Streams an object to its key in one request, which is not repeated.
   *
   * @throws a GridError of `source`; GridError UNREACHABLE
   */
  send(key: string, ref: ObjectRef, source: AsyncIterable<Uint8Array>, silenceMs: number): Promise<void>;
  /** Finds the right header with test uploads, once. `sign` does so too. @throws GridError UNREACHABLE if no signed upload works */
  check(): Promise<void>;
}

export function createPutSigner(client: S3Client, settings: S3Settings, clock: Clock): PutSigner {
  const { bucket: Bucket } = settings;
  let found: Promise<HashHeader> | undefined;

  async function sign(hashHeader: HashHeader, Key: string, ref: ObjectRef, ttlSeconds: number): Promise<SignedRequest> {
    const command = new PutObjectCommand({ Bucket, Key, ContentLength: ref.size });
    const headers = hashHeader(ref.sha256);
    command.middlewareStack.add(
      (next) => (args) => {
        Object.assign((args.request as { headers: Record<string, string> }).headers, headers);
        return next(args);
      },
      { step: 'build', name: 'bindContent' },
    );
    // Every HTTP client sends the length by itself.
    const signed = [...Object.keys(headers), 'content-length'];
    const url = await getSignedUrl(client, command, {
      expiresIn: ttlSeconds,
      signingDate: new Date(clock.wall()),
      unhoistableHeaders: new Set(signed),
      signableHeaders: new Set(['host', ...signed]),
    });
    return { method: 'PUT', url, headers };
  }

  /**
   * Whether the server accepts `body` at a URL that is signed for `ref`. Each upload has its own key, because R2 allows one write a second
   * to a key.
   * @throws after a transient failure, which decides nothing
   */
  async function accepts(hashHeader: HashHeader, ref: ObjectRef, body: Uint8Array): Promise<boolean> {
    const Key = `uploads/${randomUUID()}`;
    try {
      const { url, method, headers } = await sign(hashHeader, Key, ref, PROBE_TTL_SECONDS);
      const response = await fetch(url, { method, headers, body, signal: AbortSignal.timeout(PROBE_MS) });
      await response.body?.cancel();
      if (response.status === 429 || (response.status >= 500 && response.status !== 501)) throw new Error(`HTTP ${response.status}`);
      return response.ok;
    } finally {
      // If this fails, the sweep deletes it with the other stale uploads.
      await client.send(new DeleteObjectCommand({ Bucket, Key }), { abortSignal: AbortSignal.timeout(PROBE_MS) }).catch(() => undefined);
    }
  }

  async function probe(): Promise<HashHeader | undefined> {
    const body = randomBytes(32);
    const ref = { sha256: createHash('sha256').update(body).digest('hex'), size: body.length };
    let unchecked: HashHeader | undefined;
    for (const hashHeader of HASH_HEADERS) {
      if (!(await accepts(hashHeader, ref, body))) continue;
      if (!(await accepts(hashHeader, ref, randomBytes(body.length)))) return hashHeader;
      // The release of data format 1 used the first header without a test, so grids on a server that ignores it keep working.
      if (hashHeader === HASH_HEADERS[0]) unchecked = hashHeader;
    }
    return unchecked;
  }

  async function find(): Promise<HashHeader> {
    const hashHeader = await probe().catch((error: unknown) => Promise.reject(unreachable(error, settings)));
    if (hashHeader !== undefined) return hashHeader;
    throw new GridError(
      'UNREACHABLE',
      `The object store at ${settings.endpoint}, bucket ${Bucket}, accepts no signed upload whose SHA-256 it checks.`,
      {
        path: 'S3_ENDPOINT',
        fix: 'Let the key write to the bucket, and use a server that checks x-amz-content-sha256 or x-amz-checksum-sha256.',
      },
    );
  }

  const supportedHeader = (): Promise<HashHeader> =>
    (found ??= find().catch((error: unknown) => {
      found = undefined;
      throw error;
    }));

  return {
    sign: async (key, ref, ttlSeconds) => sign(await supportedHeader(), key, ref, ttlSeconds),
    async send(key, ref, source, silenceMs) {
      const { url, method, headers } = await sign(await supportedHeader(), key, ref, PROBE_TTL_SECONDS);
      const silent = new AbortController();
      const timer = setTimeout(() => silent.abort(new Error(`nothing moved for ${silenceMs} ms`)), silenceMs);
      async function* body(): AsyncGenerator<Uint8Array> {
        for await (const piece of source) {
          timer.refresh();
          yield piece;
        }
      }
      try {
        const all = { ...headers, 'content-length': String(ref.size) };
        const reply = await nodeRequest(new URL(url), { method, headers: all, body: body(), signal: silent.signal });
        const text = await reply.text();
        const [, name = 'Unknown'] = /<Code>(\w+)</.exec(text) ?? [];
        // In the form of the SDK's errors, from which `unreachable` chooses its advice.
        if (!reply.ok) throw Object.assign(new Error(`HTTP ${reply.status}`), { name, $metadata: { httpStatusCode: reply.status } });
      } catch (error) {
        throw error instanceof Error && error.cause instanceof GridError ? error.cause : unreachable(error, settings);
      } finally {
        clearTimeout(timer);
      }
    },
    check: async () => void (await supportedHeader()),
  };
}
