import { canonicalJson } from '#runtime/identity/canonical.ts';

import { toHex } from '../hex.ts';
import type { GenerationRequest } from '../inference/generation.ts';
import type { Sha256Function } from './merkle.ts';

const encoder = new TextEncoder();

/** SHA-256 (hex) of everything that a completion depends on. It excludes the resumed output and the priority. */
export function requestDigestOf(request: GenerationRequest, sha256: Sha256Function): string {
  const { resume: _resume, priority: _priority, ...rest } = request;
  // Members that are undefined here are left out on the wire.
  const plain: unknown = JSON.parse(JSON.stringify(rest));
  return toHex(sha256(encoder.encode(`corpgrid.request.v1\0${canonicalJson(plain)}`)));
}
