import type { S3Client } from '@aws-sdk/client-s3';

import { hashChunk } from '../chunks/hash-chunk.ts';

/** The SHA-256 of request bodies that are hashed already. */
export const bodyHashes = new WeakMap<Uint8Array, string>();

/** The SDK hashes a body for its signature on the event loop, unless the request already has this header. */
export function withHashingOffThread<Client extends S3Client>(client: Client): Client {
  client.middlewareStack.add(
    (next) => async (args) => {
      const { body, headers } = args.request as { readonly body?: unknown; readonly headers: Record<string, string> };
      if (body instanceof Uint8Array) headers['x-amz-content-sha256'] ??= bodyHashes.get(body) ?? (await hashChunk(body));
      return next(args);
    },
    { step: 'build', priority: 'low' },
  );
  return client;
}
