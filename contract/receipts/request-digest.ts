import { canonicalJson } from '#runtime/identity/canonical.ts';

import { toHex } from '../hex.ts';
import { type ChatImage, hasImages, imagesOf } from '../inference/chat-image.ts';
import type { GenerationRequest } from '../inference/generation.ts';
import type { Sha256Function } from './merkle.ts';

const encoder = new TextEncoder();

function imageDigestOf({ data, original }: ChatImage, sha256: Sha256Function): string {
  if (original !== undefined) return original;
  const binary = atob(data);
  const bytes = new Uint8Array(binary.length);
  for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i);
  return toHex(sha256(bytes));
}

/** SHA-256 (hex) of each image file of a request, in order. */
export function imageDigestsOf(request: GenerationRequest, sha256: Sha256Function): string[] {
  return imagesOf(request).map((image) => imageDigestOf(image, sha256));
}

/**
 * SHA-256 (hex) of everything that a completion depends on. It excludes the resumed output and the priority. An image counts by its position and
 * the hash of its file.
 */
export function requestDigestOf(request: GenerationRequest, sha256: Sha256Function): string {
  const { resume: _resume, priority: _priority, ...rest } = request;
  const messages = hasImages(request)
    ? request.messages?.map((message) => ({
        ...message,
        images: message.images?.map((image) => ({ at: image.at, sha256: imageDigestOf(image, sha256) })),
      }))
    : request.messages;
  // Members that are undefined here are left out on the wire.
  const plain: unknown = JSON.parse(JSON.stringify({ ...rest, messages }));
  return toHex(sha256(encoder.encode(`corpgrid.request.v1\0${canonicalJson(plain)}`)));
}
