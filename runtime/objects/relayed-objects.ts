import { createObjectHandler } from './object-handler.ts';
import type { RevocableReads } from './revocable-reads.ts';
import type { S3Objects } from './s3-objects.ts';
import { signedRequests, type UrlSigner } from './signed-url.ts';

/** For an S3 server that only coordinators can reach: all signed URLs are the coordinator's, which relays the bytes. */
export function withRelay(objects: S3Objects, signer: UrlSigner, onDefect: (error: unknown) => void): RevocableReads {
  const handle = createObjectHandler({
    objects,
    signer,
    onDefect,
    store: async (source, ref, area) => ({ ref: await objects.store(source, ref, area), existed: false }),
  });
  return {
    objects: { ...objects, ...signedRequests(signer) },
    async handle(request, response, mayRead) {
      // An unsigned URL gets 404, by which other coordinators recognize that this is not a disk store.
      if (request.url?.includes('?') !== true) response.writeHead(404, { connection: 'close' }).end();
      else await handle(request, response, mayRead);
    },
  };
}
