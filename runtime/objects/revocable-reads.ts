import type { IncomingMessage, ServerResponse } from 'node:http';

import { GridError } from '#runtime/errors.ts';

import { createObjectHandler, type MayRead } from './object-handler.ts';
import type { Objects } from './objects.ts';
import type { UrlSigner } from './signed-url.ts';

/** Long enough for a difference between the clocks of the coordinator and of S3. */
const REDIRECT_TTL_SECONDS = 300;

export interface RevocableReads {
  readonly objects: Objects;
  /** Serves the URLs of `presignRevocable`. Responds to every request and never rejects. */
  readonly handle: (request: IncomingMessage, response: ServerResponse, mayRead: MayRead) => Promise<void>;
}

/**
 * Adds `presignRevocable` to a store that serves its own URLs, such as S3. Those cannot be withdrawn, so the reader gets a URL of the
 * coordinator, which checks the reader and then redirects to a short-lived URL of the store, or relays the bytes.
 */
export function withRevocableReads(objects: Objects, signer: UrlSigner, onDefect: (error: unknown) => void): RevocableReads {
  const handle = createObjectHandler({
    objects,
    signer,
    onDefect,
    store: () => Promise.reject(new GridError('FORBIDDEN', 'this URL allows only downloads', { fix: 'Request a new URL from the grid.' })),
    redirect: (ref) => objects.presignGet(ref, REDIRECT_TTL_SECONDS),
  });
  return {
    objects: { ...objects, presignRevocable: async (ref, ttlSeconds) => signer.sign('GET', ref, ttlSeconds) },
    async handle(request, response, mayRead) {
      // A URL without a reader (`&for=`) gets 404, by which other coordinators recognize that this is not a disk store.
      if (request.url?.includes('&for=') !== true) response.writeHead(404, { connection: 'close' }).end();
      else await handle(request, response, mayRead);
    },
  };
}
