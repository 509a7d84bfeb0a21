import { sha256 } from '#runtime/identity/digest.ts';
import { PARTITIONS } from '../store.ts';

/**
 * The partition of a job, which never changes: the first byte of the SHA-256 of its id. Hashing also spreads ids with a common prefix, such
 * as UUIDv7.
 */
export function partitionOf(job: string): number {
  // Cached because it is called for each change of a commit, and most of those belong to one job.
  if (job !== last?.job) last = { job, partition: (sha256(new TextEncoder().encode(job))[0] ?? 0) % PARTITIONS };
  return last.partition;
}

let last: { readonly job: string; readonly partition: number } | undefined;
