import type { Lease } from '../claims.ts';
import { MOST_IN_CHUNK } from './chunks.ts';

/** Shards that follow each other and were leased to the same devices. */
export interface LeasedChunk {
  /** The first lease of each. */
  readonly shards: [Lease, ...Lease[]];
  /** In the order of their leases. */
  readonly devices: readonly string[];
}

/**
 * Leases that can share a row, and the others. `unbegun`: how many attempts a shard wants that nobody was given yet; it has to have got all of
 * them. The leases of a chunk have fences that follow each other.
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

/** All leases of the shard whose first one this is; none when it cannot be in a chunk. */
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
    count < MOST_IN_CHUNK &&
    lease !== undefined &&
    lease.job === first.job &&
    lease.shardId === first.shardId + count &&
    lease.fence.seq === first.fence.seq + count * devices.length &&
    next.length === devices.length &&
    next.every(({ device }, nth) => device === devices[nth])
  );
}
