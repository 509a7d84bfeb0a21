import { leafHash, type Sha256Function } from './merkle.ts';

const encoder = new TextEncoder();

/** The log's leaf for a manifest: its exact bytes and its signature, under their own prefix. */
export function logLeaf({ body, signature }: { readonly body: string; readonly signature: string }, sha256: Sha256Function): Uint8Array {
  return leafHash(encoder.encode(`corpgrid.log.v1\0${body}\0${signature}`), sha256);
}
