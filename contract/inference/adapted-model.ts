import { z } from 'zod';

import { canonicalJson } from '#runtime/identity/canonical.ts';

import { toHex } from '../hex.ts';
import { Sha256 } from '../primitives.ts';
import type { Sha256Function } from '../receipts/merkle.ts';

/** How much an adapter counts: 1 as it was trained, 0 not at all. */
export const AdapterScale = z.number().min(0).max(16);

/** An adapter as a part of a model: which file, and how much it counts. */
export const AdapterPart = z.strictObject({ sha256: Sha256, scale: AdapterScale });
export type AdapterPart = z.infer<typeof AdapterPart>;

/**
 * What the grid takes for the same model: the same files, put together in the same way. A plain model goes by its file's SHA-256 (hex);
 * one with an adapter by a digest of both files and the scale, as neither file alone says what it answers.
 */
export function modelIdentityOf(file: string, adapter: AdapterPart | null | undefined, sha256: Sha256Function): string {
  if (adapter === null || adapter === undefined) return file;
  const parts = canonicalJson({ model: file, adapter: { sha256: adapter.sha256, scale: adapter.scale } });
  return toHex(sha256(new TextEncoder().encode(`corpgrid.adapted-model.v1\0${parts}`)));
}
