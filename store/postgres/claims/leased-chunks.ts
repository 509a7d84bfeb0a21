import type { Lease } from '../../claims.ts';
import { MAX_CHUNK_SHARDS } from '../shards/chunks.ts';

/** Consecutive shards that were leased to the same devices. */
export interface LeasedChunk {
  /** The first lease of each shard. */
  readonly shards: [Lease, ...Lease[]];
  /** In lease order. */
  readonly devices: readonly string[];
}

/**
 * Splits leases into chunks and the rest. `unbegun` maps each never-leased shard to the number of attempts that it needs; it joins a chunk
 * only if it got all of them. The leases of a chunk have consecutive fences.
 */
export function inChunks(
  leases: readonly Lease[],
  unbegun: ReadonlyMap<number, number>,
): { readonly chunks: readonly LeasedChunk[]; readonly others: readonly Lease[] } {
  const chunks: LeasedChunk[] = [];
  const others: Lease[] = [];
  for (let n = 0; n < leases.length;) {
    const ofShard = leasesOfShard(leases, n, unbegun);
    n += Math.max(ofShard.length, 1);
    const last = chunks.at(-1);
    const [first] = ofShard;
    if (first === undefined) others.push(...leases.slice(n - 1, n));
    else if (last !== undefined && continues(last, ofShard)) last.shards.push(first);
    else chunks.push({ shards: [first], devices: ofShard.map(({ device }) => device) });
  }
  return { chunks, others };
}

/** All leases of the shard whose first lease is at `from`; empty if the shard cannot be in a chunk. */
function leasesOfShard(leases: readonly Lease[], from: number, unbegun: ReadonlyMap<number, number>): readonly Lease[] {
  const first = leases[from];
  const wanted = first === undefined ? undefined : unbegun.get(first.shardId);
  if (first === undefined || wanted === undefined) return [];
  const ofShard = leases.slice(from, from + wanted);
  const together = ofShard.every(({ shardId, fence }, nth) => shardId === first.shardId && fence.seq === first.fence.seq + nth);
  return together && ofShard.length === wanted ? ofShard : [];
}

function continues({ shards, devices }: LeasedChunk, next: readonly Lease[]): boolean {
  const [first] = shards;
  const [lease] = next;
  const count = shards.length;
  return (
    count < MAX_CHUNK_SHARDS &&
    lease !== undefined &&
    lease.job === first.job &&
    lease.shardId === first.shardId + count &&
    lease.fence.seq === first.fence.seq + count * devices.length &&
    next.length === devices.length &&
    next.every(({ device }, nth) => device === devices[nth])
  );
}
