/**
 * Merkle trees as in RFC 6962, section 2.1. Leaves are hashed with the prefix 0 and inner nodes with the prefix 1, so that a node cannot be
 * passed off as a leaf. A tree of n leaves splits at the largest power of two below n, so that no leaf is duplicated as padding. Pure and
 * safe in browsers: the hash function is injected.
 */

/** A SHA-256 function. It must not keep a reference to its input, which is overwritten for the next call. */
export type Sha256Function = (bytes: Uint8Array) => Uint8Array;

const LEAF = 0;
const NODE = 1;
const EMPTY = new Uint8Array(0);
const HASH_BYTES = 32;

/** Hash of one leaf's bytes: what every other function here calls a leaf hash. */
export function leafHash(leaf: Uint8Array, sha256: Sha256Function): Uint8Array {
  return sha256(join(LEAF, leaf, EMPTY));
}

/** Computes a root incrementally from leaf hashes. It stores only one hash per level. */
export class GrowingTree {
  // Roots of complete subtrees, largest first: one for each 1 bit of `#count`.
  readonly #complete: Uint8Array[] = [];
  readonly #sha256: Sha256Function;
  #count = 0;

  constructor(sha256: Sha256Function) {
    this.#sha256 = sha256;
  }

  get size(): number {
    return this.#count;
  }

  push(leaf: Uint8Array): void {
    this.pushComplete(leaf, 1);
  }

  /**
   * Appends the root of a complete subtree in place of its leaves.
   *
   * @throws RangeError unless `leaves` is a power of two that divides the current size
   */
  pushComplete(subtree: Uint8Array, leaves: number): void {
    if (!Number.isInteger(Math.log2(leaves)) || this.#count % leaves !== 0)
      throw new RangeError(`no subtree of ${leaves} leaves begins after ${this.#count}`);
    let root = subtree;
    for (let size = this.#count / leaves; size % 2 === 1; size = Math.floor(size / 2))
      root = nodeHash(this.#complete.pop() ?? EMPTY, root, this.#sha256);
    this.#complete.push(root);
    this.#count += leaves;
  }

  root(): Uint8Array {
    const root = this.#complete.reduceRight<Uint8Array | null>(
      (right, left) => (right === null ? left : nodeHash(left, right, this.#sha256)),
      null,
    );
    return root ?? this.#sha256(EMPTY);
  }
}

/** Root over leaf hashes in their order. */
export function merkleRoot(leafHashes: Iterable<Uint8Array>, sha256: Sha256Function): Uint8Array {
  const tree = new GrowingTree(sha256);
  for (const leaf of leafHashes) tree.push(leaf);
  return tree.root();
}

/**
 * The audit path of one leaf, from the bottom up (RFC 6962, 2.1.1): at most ceil(log2(n)) hashes.
 *
 * @throws RangeError when there is no leaf with that index
 */
export function inclusionProof(leafHashes: readonly Uint8Array[], index: number, sha256: Sha256Function): Uint8Array[] {
  if (!Number.isInteger(index) || index < 0 || index >= leafHashes.length)
    throw new RangeError(`the Merkle tree has ${leafHashes.length} leaves, so it has no leaf ${index}`);
  const proof: Uint8Array[] = [];
  let first = 0;
  let last = leafHashes.length;
  while (last - first > 1) {
    const middle = first + splitOf(last - first);
    const [siblingFirst, siblingLast] = index < middle ? [middle, last] : [first, middle];
    proof.push(merkleRoot(leafHashes.slice(siblingFirst, siblingLast), sha256));
    if (index < middle) last = middle;
    else first = middle;
  }
  return proof.reverse();
}

/**
 * A tree that keeps all of its nodes, so that every leaf's path is available after the last leaf is added. It needs 64 bytes per leaf, and
 * hashes each node once.
 */
export class ProvingTree {
  // One entry per level, from the leaves up to the root, with that level's nodes concatenated.
  readonly #levels: Uint8Array[] = [];
  readonly #sha256: Sha256Function;
  readonly #size: number;
  #count = 0;

  /** `size` is the final number of leaves. */
  constructor(size: number, sha256: Sha256Function) {
    this.#sha256 = sha256;
    this.#size = size;
    for (let nodes = size; nodes > 0; nodes = nodes === 1 ? 0 : Math.ceil(nodes / 2)) this.#levels.push(new Uint8Array(nodes * HASH_BYTES));
  }

  /** @throws RangeError if the tree is complete */
  push(leaf: Uint8Array): void {
    if (this.#count === this.#size) throw new RangeError(`the tree already has all ${this.#size} leaves`);
    let at = this.#count++;
    let node = leaf;
    for (const level of this.#levels) {
      level.set(node, at * HASH_BYTES);
      if (at % 2 === 1) node = nodeHash(level.subarray((at - 1) * HASH_BYTES, at * HASH_BYTES), node, this.#sha256);
      // A last node without a sibling is carried upwards unhashed; any other waits for its sibling.
      else if ((at + 1) * HASH_BYTES < level.length) return;
      at = Math.floor(at / 2);
    }
  }

  /** @throws RangeError if the tree is not complete */
  root(): Uint8Array {
    this.#checkComplete();
    return this.#levels.at(-1) ?? this.#sha256(EMPTY);
  }

  /** The audit path of one leaf, from the bottom up. @throws RangeError if there is no such leaf, or the tree is not complete */
  proof(index: number): Uint8Array[] {
    this.#checkComplete();
    if (!Number.isInteger(index) || index < 0 || index >= this.#size)
      throw new RangeError(`the Merkle tree has ${this.#size} leaves, so it has no leaf ${index}`);
    return this.#levels.flatMap((level, height) => {
      const sibling = (Math.floor(index / 2 ** height) ^ 1) * HASH_BYTES;
      return sibling < level.length ? [level.subarray(sibling, sibling + HASH_BYTES)] : [];
    });
  }

  #checkComplete(): void {
    if (this.#count < this.#size) throw new RangeError(`the tree has ${this.#count} of its ${this.#size} leaves`);
  }
}

/**
 * Computes the root and the audit paths of all leaves in one pass, for a batch in which every path is needed. It is faster than a
 * `ProvingTree`, but needs several times the memory.
 */
export function treeOf(
  leafHashes: readonly Uint8Array[],
  sha256: Sha256Function,
): { root: Uint8Array; proof: (index: number) => Uint8Array[] } {
  const levels: (readonly Uint8Array[])[] = [leafHashes];
  for (let level = leafHashes; level.length > 1;) {
    const above: Uint8Array[] = [];
    for (let i = 0; i < level.length; i += 2) {
      const left = level[i] ?? EMPTY;
      const right = level[i + 1];
      // A last node without a sibling is carried upwards unhashed.
      above.push(right === undefined ? left : nodeHash(left, right, sha256));
    }
    levels.push(above);
    level = above;
  }
  return {
    root: levels.at(-1)?.[0] ?? sha256(EMPTY),
    proof(index) {
      return levels.flatMap((level, height) => level[Math.floor(index / 2 ** height) ^ 1] ?? []);
    },
  };
}

/** The claimed position of a leaf, and its audit path. */
export interface Inclusion {
  readonly leafHash: Uint8Array;
  readonly index: number;
  /** Leaves of the whole tree. */
  readonly size: number;
  readonly proof: readonly Uint8Array[];
  readonly root: Uint8Array;
}

/** True when the tree of that size and root has that leaf at that index (RFC 9162, 2.1.3.2). Never throws on hostile input. */
export function verifyInclusion({ root, ...place }: Inclusion, sha256: Sha256Function): boolean {
  const found = rootFrom(place, sha256);
  return found !== null && equal(found, root);
}

/** The root that follows from a leaf, its index and its path; null if no tree of that size has such a path. */
export function rootFrom({ leafHash: leaf, index, size, proof }: Omit<Inclusion, 'root'>, sha256: Sha256Function): Uint8Array | null {
  if (!Number.isSafeInteger(index) || !Number.isSafeInteger(size) || index < 0 || index >= size) return null;
  let position = index;
  let last = size - 1;
  let hash = leaf;
  for (const sibling of proof) {
    if (last === 0 || sibling.length !== 32) return null;
    if (position % 2 === 1 || position === last) {
      hash = nodeHash(sibling, hash, sha256);
      // A last node without a sibling on its level was carried upwards unhashed.
      while (position % 2 === 0 && position !== 0) {
        position = Math.floor(position / 2);
        last = Math.floor(last / 2);
      }
    } else {
      hash = nodeHash(hash, sibling, sha256);
    }
    position = Math.floor(position / 2);
    last = Math.floor(last / 2);
  }
  return last === 0 ? hash : null;
}

/** Hash of an inner node. */
export function nodeHash(left: Uint8Array, right: Uint8Array, sha256: Sha256Function): Uint8Array {
  return sha256(join(NODE, left, right));
}

/** Largest power of two below n, for n > 1. */
export function splitOf(n: number): number {
  let split = 1;
  while (split * 2 < n) split *= 2;
  return split;
}

/** A reused buffer for the next hash input, because allocating one costs more than the hash. */
const scratch = new Uint8Array(4_096);

function join(prefix: number, a: Uint8Array, b: Uint8Array): Uint8Array {
  const length = 1 + a.length + b.length;
  const joined = length <= scratch.length ? scratch.subarray(0, length) : new Uint8Array(length);
  joined[0] = prefix;
  joined.set(a, 1);
  joined.set(b, 1 + a.length);
  return joined;
}

/** Roots are public, so the comparison need not take constant time. */
export function equal(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, i) => byte === b[i]);
}
