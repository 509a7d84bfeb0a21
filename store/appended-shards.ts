import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import type { Lease } from './claims.ts';

/** The inputs and outcomes of the shards of open jobs. Here, an open job is one to which a client appends shards until it closes it. */

export interface AppendedShard {
  readonly index: number;
  /** The standard input. */
  readonly input: ObjectRef;
  /** Null if the input is a stored object. */
  readonly bytes: Uint8Array | null;
  readonly bundles: readonly Bundle[];
  /** The input digest that its votes sign. */
  readonly digest: string;
}

/** One new shard of an open job. */
export interface SingleAppend {
  readonly job: string;
  readonly epoch: number;
  readonly shard: AppendedShard;
}

/** A finished shard, with the attempt that decided it: that of an accepted vote, or the last failed one. */
export interface ShardOutcome {
  readonly index: number;
  /** Null if the shard has failed. */
  readonly output: ObjectRef | null;
  /** The output itself, if it was inline in the vote. */
  readonly bytes: Uint8Array | null;
  readonly reason: string | null;
  readonly failure?: ShardFailure | undefined;
  readonly device: string;
  readonly deviceName: string | null;
  readonly exitCode: number | null;
  readonly seconds: number | null;
  /** What is stored of the last `MAX_INLINE_STDERR_BYTES` of the stream, and the size of the whole stream. */
  readonly stderr: Uint8Array;
  readonly stderrSize: number;
}

/** A page of outcomes ends with the one whose stderr reaches this total. */
export const OUTCOME_PAGE_BYTES = 2 * 1024 * 1024;

export interface AppendMethods {
  /**
   * Adds consecutive pending shards to an open job, if the first one's index is the number of its shards. Returns that number afterwards,
   * or null if the job is closed, has ended or is no open job.
   */
  appendShards(job: string, epoch: number, shards: readonly AppendedShard[]): Promise<number | null>;
  /**
   * Appends the shard and leases it to the device, in one commit. It does not check `maxParallel`, so all earlier shards must have
   * finished. Null if it has written nothing: at another epoch, if `appendShards` would not add the shard, if the job does not run, has
   * shards that were never leased, or needs more than one vote of any machine, if its tenant has a quota, and between a failover and the
   * next claim.
   */
  appendLeased(append: SingleAppend, device: string, at: number): Promise<Lease | null>;
  /** Writes the number of its shards into the job's spec. Returns false if it has another number or has ended. Idempotent. */
  closeJob(job: string, epoch: number, shards: number): Promise<boolean>;
  /** The given shards that exist, in index order. */
  appendedShards(job: string, indexes: readonly number[]): Promise<readonly AppendedShard[]>;
  /** The input digests of the given shards, without reading their inputs. */
  appendedDigests(job: string, indexes: readonly number[]): Promise<ReadonlyMap<number, string>>;
  /** One page of the given shards that have finished, in index order. */
  shardOutcomes(job: string, indexes: readonly number[]): Promise<readonly ShardOutcome[]>;
}

/** The objects that the object store must keep for a shard. */
export function storedInputsOf({ input, bytes, bundles }: AppendedShard): string[] {
  return [...(bytes === null ? [input.sha256] : []), ...bundles.map(({ object }) => object.sha256)];
}
