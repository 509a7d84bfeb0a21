import { z } from 'zod';

import { canonicalJson } from '#runtime/identity/canonical.ts';

import { fromHex, toHex } from '../hex.ts';
import { Sha256 } from '../primitives.ts';
import { leafHash, rootFrom, treeOf, type Sha256Function } from './merkle.ts';

/**
 * One signature for many votes. The device signs the root of a Merkle tree whose leaves are the bytes that it would have signed for each
 * vote, and each vote carries its path to that root. Every vote can still be verified alone, and a grid that receives many small results
 * checks one signature instead of many.
 */

/** The maximum number of votes under one signature. */
export const MAX_VOTE_BATCH = 4_096;

/** A vote's position in its batch. */
export const VoteBatch = z.strictObject({
  size: z.number().int().min(2).max(MAX_VOTE_BATCH),
  index: z
    .number()
    .int()
    .min(0)
    .max(MAX_VOTE_BATCH - 1),
  /** From the vote up to the root. */
  proof: z.array(Sha256).max(12),
});
export type VoteBatch = z.infer<typeof VoteBatch>;

/** The bytes that the signature of a batch covers. They never equal those of a single vote, or of a batch of another size. */
export function batchBytes(root: Uint8Array, size: number): Uint8Array {
  return new TextEncoder().encode(`corpgrid.votes.v1\0${canonicalJson({ root: toHex(root), size })}`);
}

/** The bytes to sign for these votes, and each vote's position. Takes 2 to `MAX_VOTE_BATCH` votes. */
export function batchVotes(votes: readonly Uint8Array[], sha256: Sha256Function): { bytes: Uint8Array; places: VoteBatch[] } {
  if (votes.length < 2 || votes.length > MAX_VOTE_BATCH) throw new RangeError(`a batch of ${votes.length} votes`);
  const leaves = votes.map((vote) => leafHash(vote, sha256));
  const size = leaves.length;
  const tree = treeOf(leaves, sha256);
  const pathTo = pathsIn(tree);
  return { bytes: batchBytes(tree.root, size), places: leaves.map((_, index) => ({ size, index, proof: pathTo(index) })) };
}

/** A vote's position in a batch whose votes are all known. `pathOf` computes its path on demand. */
export interface BatchPlace {
  /** The concatenated leaf hashes of all votes of the batch. */
  readonly leaves: Uint8Array;
  readonly index: number;
}

const HASH_BYTES = 32;

/** The bytes to sign for these votes, and their leaf hashes for `BatchPlace`. */
export function wholeBatch(votes: readonly Uint8Array[], sha256: Sha256Function): { bytes: Uint8Array; leaves: Uint8Array } {
  const hashes = votes.map((vote) => leafHash(vote, sha256));
  const leaves = new Uint8Array(hashes.length * HASH_BYTES);
  for (const [n, hash] of hashes.entries()) leaves.set(hash, n * HASH_BYTES);
  const tree = treeOf(hashes, sha256);
  paths.set(leaves, pathsIn(tree));
  return { bytes: batchBytes(tree.root, votes.length), leaves };
}

type Paths = (index: number) => string[];

/** Caches the paths of a batch while its leaves are referenced. */
const paths = new WeakMap<Uint8Array, Paths>();

/** The paths of a tree share most of their nodes, so each node is converted to hex only once. */
function pathsIn(tree: ReturnType<typeof treeOf>): Paths {
  const texts = new Map<Uint8Array, string>();
  const textOf = (node: Uint8Array): string => {
    const known = texts.get(node) ?? toHex(node);
    texts.set(node, known);
    return known;
  };
  return (index) => tree.proof(index).map(textOf);
}

/** A vote's position in the batch with its path, in the form that a receipt has. */
export function pathOf(place: VoteBatch | BatchPlace, sha256: Sha256Function): VoteBatch {
  if ('proof' in place) return place;
  const { leaves, index } = place;
  const size = leaves.length / HASH_BYTES;
  let known = paths.get(leaves);
  if (known === undefined) {
    const hashes = Array.from({ length: size }, (_, n) => leaves.subarray(n * HASH_BYTES, (n + 1) * HASH_BYTES));
    paths.set(leaves, (known = pathsIn(treeOf(hashes, sha256))));
  }
  return { size, index, proof: known(index) };
}

/** The bytes that the signature of this vote covers: its own, or those of its batch. Null if its position is invalid. */
export function signedBytes(vote: Uint8Array, batch: VoteBatch | null | undefined, sha256: Sha256Function): Uint8Array | null {
  if (batch === null || batch === undefined) return vote;
  const { size, index, proof } = batch;
  const root = rootFrom({ leafHash: leafHash(vote, sha256), index, size, proof: proof.map(fromHex) }, sha256);
  return root === null ? null : batchBytes(root, size);
}
