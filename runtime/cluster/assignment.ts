import { sha256 } from '#runtime/identity/digest.ts';

import type { NodeRow, PartitionRow } from './cluster-store.ts';

/** The partition of an entity: the first byte of the SHA-256 of its id. It never changes. There are at most 256 partitions. */
export function partitionOfEntity(id: string, partitions: number): number {
  return (sha256(new TextEncoder().encode(id))[0] ?? 0) % partitions;
}

/** One byte of a hash selects the partition, so there cannot be more. */
const MAX_PARTITIONS = 256;
const MAX_CACHED_NODES = 256;
const logarithmsByNode = new Map<string, Float64Array>();

/** For each partition, ln(u), where u in (0, 1) is a hash of the partition and the node. Cached, because every poll needs them. */
function hashLogarithmsOf(node: string): Float64Array {
  let known = logarithmsByNode.get(node);
  if (known === undefined) {
    known = Float64Array.from({ length: MAX_PARTITIONS }, (_, partition) => {
      const hash = sha256(new TextEncoder().encode(`${partition} ${node}`));
      return Math.log((new DataView(hash.buffer, hash.byteOffset).getUint32(0) + 1) / (2 ** 32 + 1));
    });
    if (logarithmsByNode.size >= MAX_CACHED_NODES) logarithmsByNode.clear();
    logarithmsByNode.set(node, known);
  }
  return known;
}

/**
 * The node that should own a partition, by weighted rendezvous hashing (Thaler and Ravishankar 1998; weights by -w / ln u). All nodes
 * compute the same result independently, and a node that joins or leaves moves only the partitions that it wins or had. Undefined if no
 * node is up.
 */
function targetOf(partition: number, candidates: readonly Candidate[]): string | undefined {
  let best: string | undefined;
  let bestScore = 0;
  for (const { id, weight, logs } of candidates) {
    const score = -weight / (logs[partition] ?? -Infinity);
    if (score > bestScore) {
      best = id;
      bestScore = score;
    }
  }
  return best;
}

interface Candidate extends Pick<NodeRow, 'id' | 'weight'> {
  readonly logs: Float64Array;
}

export interface Moves {
  /** Partitions that the hash assigns to this node, and that are free or whose owner is dead. */
  readonly take: readonly number[];
  /** Partitions that this node owns, and that the hash assigns to another. */
  readonly give: readonly number[];
}

/**
 * The moves by which this node converges on the assignment of the hash. A partition with a live owner moves only when that owner releases
 * it.
 */
export function movesOf(me: string, nodes: readonly NodeRow[], partitions: readonly PartitionRow[]): Moves {
  const alive = new Map(nodes.map((node) => [node.id, node.incarnation]));
  const candidates = nodes.filter(({ status }) => status === 'up').map(({ id, weight }) => ({ id, weight, logs: hashLogarithmsOf(id) }));
  const take: number[] = [];
  const give: number[] = [];
  for (const { id, owner } of partitions) {
    const target = targetOf(id, candidates);
    const owned = owner !== null && alive.get(owner.id) === owner.incarnation;
    if (target === me && !owned) take.push(id);
    if (owned && owner.id === me && target !== me && target !== undefined) give.push(id);
  }
  return { take, give };
}
