import { toHex } from '#contract/hex.ts';
import { shardCount } from '#contract/jobs/job-spec.ts';
import { classByOf, comparatorOf, maxErrorOf, quorumOf } from '#contract/jobs/spec/trust.ts';
import { environmentsOf } from '#contract/jobs/job-systems.ts';
import { fenceText, type ObjectRef } from '#contract/primitives.ts';
import { environmentHashOf } from '#contract/receipts/environment-notes.ts';
import {
  emptyLeafHashOf,
  leafHashOf,
  leafOf,
  Manifest,
  manifestBytes,
  specDigestOf,
  type ReceiptLeaf,
  voteBytes,
} from '#contract/receipts/receipt.ts';
import { pathOf, signedBytes } from '#contract/receipts/vote-batch.ts';
import { canonicalJson } from '#runtime/identity/canonical.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { verify } from '#runtime/identity/verify.ts';
import { programOf } from '#store/program.ts';
import type { JobRow, ManifestRow, ShardRow, VoteRow } from '#store/rows.ts';

import { signedSpecOf } from '../earlier-runs.ts';
import { originOf } from './proving-votes.ts';
import { inputDigest, isMergeShard, moduleOf } from '../attempts/attempt-spec.ts';

/** The stored rows from which the receipts of some or all of a job's shards are made. Rows may come in any order. */
export interface Evidence {
  readonly job: JobRow;
  /** The outputs of all shards but the merge shard, in order. They are the merge shard's input, and are needed only for its leaf. */
  readonly mapOutputs: readonly ObjectRef[];
  readonly shards: readonly ShardRow[];
  readonly votes: readonly VoteRow[];
  /** Public keys of the devices that voted. */
  readonly publicKeys: ReadonlyMap<string, string>;
  /** The earlier keys of devices that have changed theirs, oldest first. */
  readonly formerKeys?: ReadonlyMap<string, readonly string[]>;
  /** For a job with a comparator, which may find different bytes equal: by each vote's fence, the hash that represents its result. */
  readonly groups?: ReadonlyMap<string, string>;
  /** The input digest of each shard. Only for a job whose client appends shards, because its spec does not list their inputs. */
  readonly inputDigests?: ReadonlyMap<number, string>;
}

/** The digest of a vote's result: that of its own output, or of the output that represents its comparator group. */
export function resultOf({ fence, output }: Pick<VoteRow, 'fence' | 'output'>, groups: ReadonlyMap<string, string> | null): string {
  return groups?.get(fenceText(fence)) ?? output.sha256;
}

/** The leaves of the job's Merkle tree: one per shard with a result, in order. They are not stored, because sealed rows never change. */
export function leavesOf(evidence: Evidence): ReceiptLeaf[] {
  const { job, mapOutputs, shards, votes, groups } = evidence;
  const counted = votes.filter(({ refusal }) => refusal === null);
  const byIndex = Map.groupBy(counted, ({ index }) => index);
  const ordered = shards.toSorted((a, b) => a.index - b.index);
  return ordered.flatMap((shard) => {
    const { output } = shard;
    if (shard.state === 'failed' || shard.state === 'blocked') return [];
    if (output === null) throw new Error(`shard ${shard.index} of job ${job.id} has no accepted output`);
    const agreeing = (byIndex.get(shard.index) ?? []).filter((v) => resultOf(v, groups ?? null) === output.sha256);
    const [first] = agreeing;
    const stored = evidence.inputDigests?.get(shard.index) ?? first?.signed?.inputDigest;
    const digest = stored ?? inputDigest(signedSpecOf(job.spec, first?.job ?? job.id), shard.index, mapOutputs);
    const leafVotes = agreeing.map((v) => {
      const publicKey = keyOf(evidence, v, digest);
      return {
        device: v.device,
        publicKey,
        fence: v.fence,
        inputDigest: digest,
        signature: v.signature,
        ...(v.output.sha256 === output.sha256 ? {} : { output: v.output }),
        ...(v.attachment === undefined ? {} : { attachment: v.attachment }),
        ...(v.batch === undefined ? {} : { batch: pathOf(v.batch, sha256) }),
        ...(v.machineClass === undefined ? {} : { machineClass: v.machineClass }),
      };
    });
    const leaf = leafOf(shard.index, output, leafVotes, shard.decided);
    return first === undefined || first.job === job.id ? leaf : { ...leaf, ...originOf(job.id, first) };
  });
}

/** The Merkle leaf hash of each of these shards, in their order. A shard without an entry in `leaves` gets the hash of an empty leaf. */
export function leafHashesOf(shards: readonly Pick<ShardRow, 'index'>[], leaves: readonly ReceiptLeaf[]): Uint8Array[] {
  const byShard = new Map(leaves.map((leaf) => [leaf.shard, leaf]));
  return shards.map(({ index }) => {
    const leaf = byShard.get(index);
    return leaf === undefined ? emptyLeafHashOf(index, sha256) : leafHashOf(leaf, sha256);
  });
}

/** The key that the device had when it voted: the one among all its keys that verifies the signature. */
function keyOf({ job, publicKeys, formerKeys }: Evidence, vote: VoteRow, inputDigest: string): string {
  const current = publicKeys.get(vote.device);
  if (current === undefined) throw new Error(`no key of device ${vote.device}, which voted on shard ${vote.index} of job ${job.id}`);
  const former = formerKeys?.get(vote.device) ?? [];
  if (former.length === 0) return current;
  const { index, fence, output, attachment, batch, signature } = vote;
  const module = moduleOf(signedSpecOf(job.spec, vote.job), index).sha256;
  const bytes = signedBytes(
    voteBytes({ job: vote.job, shard: vote.signed?.shard ?? index, fence, module, inputDigest, output, attachment }),
    batch && pathOf(batch, sha256),
    sha256,
  );
  return former.find((key) => bytes !== null && verify(signature, bytes, key)) ?? current;
}

/**
 * Whether the merge shard's votes are for other map results than the accepted ones, because a result was corrected after the merge had run.
 */
export function isMergeStale({ id, spec }: Pick<JobRow, 'id' | 'spec'>, leaf: ReceiptLeaf): boolean {
  const [vote] = leaf.votes;
  if (vote === undefined || spec.merge === undefined || !isMergeShard(spec, leaf.shard)) return false;
  const { fence, inputDigest: digest, batch, signature, publicKey, output = leaf.output } = vote;
  const module = spec.merge.module.sha256;
  const bytes = signedBytes(voteBytes({ job: id, shard: leaf.shard, fence, module, inputDigest: digest, output }), batch, sha256);
  return bytes === null || !verify(signature, bytes, publicKey);
}

/** The parts of a manifest that do not come from the job's spec. */
export interface Sealed {
  /** Merkle root over the leaves of all shards. */
  readonly root: Uint8Array;
  /**
   * True if a fixed number of equal votes decided every result. The manifest then has version 1, whose receipts omit how each was decided.
   */
  readonly plain: boolean;
}

/**
 * The small outputs of a leaf whose votes differ in their bytes, so that a verifier can compare them again; undefined if there is nothing
 * to compare.
 */
export function comparedOutputs(leaf: ReceiptLeaf, votes: readonly VoteRow[]): Record<string, string> | undefined {
  const hashes = new Set(leaf.votes.flatMap(({ output }) => output?.sha256 ?? []));
  if (hashes.size === 0) return undefined;
  hashes.add(leaf.output.sha256);
  return Object.fromEntries(
    votes.flatMap(({ index, output, bytes, refusal }) =>
      index === leaf.shard && refusal === null && bytes !== null && hashes.has(output.sha256)
        ? [[output.sha256, Buffer.from(bytes).toString('base64')] as const]
        : [],
    ),
  );
}

/** The signed summary of a whole job: its root covers every leaf. */
export function makeManifest(job: JobRow, { root, plain }: Sealed, epoch: number, { key, at }: { key: KeyPair; at: number }): ManifestRow {
  const comparator = comparatorOf(job.spec);
  const homogeneous = classByOf(job.spec);
  const earlierRuns = job.spec.earlierRuns?.map(({ job: id }) => ({ job: id, module: programOf(signedSpecOf(job.spec, id)).sha256 }));
  const { sources = [], imported } = job.spec.received ?? {};
  const environment = environmentHashOf(environmentsOf(job.spec), sha256);
  const manifest: Manifest = {
    ...(plain
      ? { version: 1 }
      : {
          version: 2,
          maxError: maxErrorOf(job.spec),
          ...(comparator === null ? {} : { comparator }),
          ...(homogeneous === null ? {} : { homogeneous }),
        }),
    job: job.id,
    tenant: job.tenant,
    module: programOf(job.spec).sha256,
    mergeModule: job.spec.merge?.module.sha256 ?? null,
    ...(environment !== undefined && { environment }),
    ...(sources.length > 0 && { sources: [...sources] }),
    ...(imported && { imported }),
    ...(earlierRuns && { earlierRuns }),
    spec: specDigestOf(job.spec, sha256),
    shards: shardCount(job.spec),
    quorum: quorumOf(job.spec),
    root: toHex(root),
    epoch,
    sealedAt: at,
    gridKey: key.publicKey,
  };
  return { job: job.id, body: canonicalJson(manifest), signature: toHex(key.sign(manifestBytes(manifest))), sealedAt: at };
}
