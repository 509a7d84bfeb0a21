import { z } from 'zod';

import { MIB, type SignedRequest } from '../primitives.ts';

/** How an object gets into the store. runtime/chunks/upload-chunks.ts describes the requests of a chunked upload. */

/** A larger object can be uploaded in chunks, and then has a chunk list. */
export const CHUNKED_ABOVE_BYTES = 4 * MIB;
/** A larger input or output of a shard is uploaded in chunks. So is a smaller input on a slow link. */
export const MAX_WHOLE_BYTES = 32 * MIB;

/** The start of the signed URL of a chunked upload, which is always one of the coordinator. */
export const CHUNKED_UPLOADS = '/uploads/';

/** The start of the signed URL to which an agent sends an output that is too large for a batch, and too small for chunks. */
export const WHOLE_OUTPUTS = '/objects/outputs/';

/** Whether an agent's permission to upload names a chunked upload. */
export function isChunkedUpload({ url }: SignedRequest): boolean {
  return url.startsWith(CHUNKED_UPLOADS);
}

/** The most objects that one request asks about. */
export const MAX_ASKED_OBJECTS = 1_000;

/** The query of a chunked upload's requests. `token` is signed, and opaque to the sender. */
export const UploadQuery = z.object({
  token: z.string().max(4096),
  session: z.string().max(200).optional(),
  offset: z.coerce.number().int().nonnegative().optional(),
});

/** The response of `POST /api/objects`. */
export type ObjectOffer =
  | { readonly state: 'present' }
  | {
      readonly state: 'missing';
      /** Stores the object in one request. Absent above `SINGLE_UPLOAD_LIMIT`. */
      readonly put?: SignedRequest;
      /** The URL of a chunked upload. Absent up to `CHUNKED_ABOVE_BYTES`. */
      readonly chunked?: string;
      /** The parts of the chunked upload may be compressed. */
      readonly takesBlocks?: true;
    };

/** Within this time a connected agent repeats the offer of an output that it could not upload. */
export const OFFER_AGAIN_MS = 3 * 60_000;

/** How often bytes are sent that arrive with another hash. Damage on the way does not repeat, unlike a change of their file. */
export const MISMATCH_TRIES = 3;
