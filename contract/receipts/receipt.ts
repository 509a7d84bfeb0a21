import { z } from 'zod';

import { canonicalJson } from '#runtime/identity/canonical.ts';

import { toHex } from '../hex.ts';
import { Comparator } from '../jobs/comparator.ts';
import { SealedSource } from '../jobs/job-sources.ts';
import type { JobSpec } from '../jobs/job-spec.ts';
import { ClassBy, MachineClass } from '../jobs/machine-class.ts';
import { DeviceId, Fence, INLINE_LIMIT, Label, MAX_SHARDS, ObjectRef, PublicKey, Sha256, Signature } from '../primitives.ts';
import { LogProof } from './manifest-log.ts';
import { leafHash, type ProvingTree, type Sha256Function } from './merkle.ts';
import { VoteBatch } from './vote-batch.ts';

/**
 * The signed statements about a job, and its receipts (docs/reference/receipts.md).
 *
 *   vote      a device signs that this module produced this output from this input, for this shard and fence
 *   leaf      one per shard: the output and the votes that agreed on it
 *   manifest  the grid signs the job and the Merkle root over its leaves when it seals the job
 *   receipt   the manifest, one leaf and the path between them; `verifyReceipt` checks it offline
 *
 * Every signed text starts with its own prefix and a zero byte, so that no signature can be passed off as another kind. This file is pure
 * and browser-safe.
 */

const encoder = new TextEncoder();

/** Enough for any path in a tree of MAX_SHARDS leaves. */
const MAX_PROOF = 32;
const MAX_VOTES = 64;

/** The statement that a device signs. */
export interface VoteStatement {
  readonly job: string;
  readonly shard: number;
  readonly fence: Fence;
  /** SHA-256 of the module that ran, which for the merge shard is the merge module's. */
  readonly module: string;
  /** Computed by `inputDigestOf`. */
  readonly inputDigest: string;
  readonly output: ObjectRef;
  readonly attachment?: ObjectRef | undefined;
}

/** The bytes that a vote's signature covers. Takes these fields and no others, whatever else the object carries. */
export function voteBytes({ job, shard, fence, module, inputDigest, output, attachment }: VoteStatement): Uint8Array {
  // Written out for speed, because every vote passes here several times. A test compares it with canonicalJson.
  return encoder.encode(
    `corpgrid.vote.v1\0{${attachmentField(attachment)}"fence":{"epoch":${fence.epoch},"seq":${fence.seq}},"inputDigest":${JSON.stringify(inputDigest)},` +
      `"job":${JSON.stringify(job)},"module":${JSON.stringify(module)},"output":${outputText(output)},"shard":${shard}}`,
  );
}

/** All that an execution depends on besides its module. */
export interface InputStatement {
  readonly args: readonly string[];
  /** SHA-256 of each part of the standard input, in order. */
  readonly inputs: readonly string[];
  /** Whether each part is preceded by its length. */
  readonly framed: boolean;
}

/** One SHA-256 (hex) over arguments and inputs; both the grid and the device compute it. */
export function inputDigestOf({ args, inputs, framed }: InputStatement, sha256: Sha256Function): string {
  for (const text of args) if (!text.isWellFormed()) throw new TypeError('an argument contains an unpaired surrogate');
  return toHex(sha256(encoder.encode(`corpgrid.input.v1\0${JSON.stringify({ args, framed, inputs })}`)));
}

/** A vote as the receipt carries it. The rest of its statement is in the leaf and the manifest. */
export const SealedVote = z.strictObject({
  device: DeviceId,
  publicKey: PublicKey,
  fence: Fence,
  inputDigest: Sha256,
  signature: Signature,
  /** The vote's own output, if that differs from the leaf's but is equal to it under the job's comparator. */
  output: ObjectRef.optional(),
  /** The second object that the vote signs, if it has one. */
  attachment: ObjectRef.optional(),
  /** The vote's position in its batch, if the signature covers a batch. */
  batch: VoteBatch.optional(),
  /** The device's machine class as the grid states it, if the job compares only within one class. */
  machineClass: MachineClass.optional(),
});
export type SealedVote = z.infer<typeof SealedVote>;

export const ReceiptLeaf = z.strictObject({
  shard: z.number().int().min(0).max(MAX_SHARDS),
  output: ObjectRef,
  votes: z.array(SealedVote).min(1).max(MAX_VOTES),
  /** What decided: a quorum, reputation (`belief`) or a trusted device (`core`). Only in manifests from version 2 on. */
  by: z.enum(['quorum', 'belief', 'core']).optional(),
  /** The probability that the result is right, at sealing; null if votes were only counted. */
  belief: z.number().min(0).max(1).nullable().optional(),
  /** A retry kept this result. The votes were cast in the job with this id, on the same shard, module and input. */
  inheritedFrom: z.uuid().optional(),
  /** A job with `cache` did not run this shard. The votes were cast on that shard, whose command and inputs the grid found equal. */
  reusedFrom: z.strictObject({ job: z.uuid(), shard: z.number().int().min(0).max(MAX_SHARDS) }).optional(),
});
export type ReceiptLeaf = z.infer<typeof ReceiptLeaf>;

const MANIFEST = {
  /** Exactly as it was signed. `JobId` would change the letter case. */
  job: z.uuid(),
  tenant: Label.refine((text) => !/[\ud800-\udfff]/u.test(text), 'expected well-formed Unicode'),
  module: Sha256,
  /** Module of the last shard when the job has a merge, else null. */
  mergeModule: Sha256.nullable(),
  /** The id of the job's environment, or the hash of several (environment-notes.ts). The votes cover it as part of the job's settings. */
  environment: Sha256.optional(),
  /** The jobs whose output files this one started with. The votes cover those files as part of their input. */
  sources: z.array(SealedSource).min(1).max(64).optional(),
  /** The list of the objects that the job read from buckets, each with its SHA-256. */
  imported: ObjectRef.optional(),
  /**
   * In a retry with other files or limits: the jobs that computed its inherited results, each with the module that its votes sign. `module`
   * and `spec` do not describe those shards.
   */
  earlierRuns: z
    .array(z.strictObject({ job: z.uuid(), module: Sha256 }))
    .min(1)
    .optional(),
  /** Computed by `specDigestOf`. */
  spec: Sha256,
  /** The number of shards including the merge shard, which is the size of the tree. */
  shards: z
    .number()
    .int()
    .min(1)
    .max(MAX_SHARDS + 1),
  quorum: z.number().int().min(1).max(9),
  /** Merkle root over the leaves, shard 0 first. */
  root: Sha256,
  /** Epoch of the job's partition when it was sealed. */
  epoch: z.number().int().nonnegative(),
  /** Milliseconds since 1970. */
  sealedAt: z.number().int().nonnegative(),
  /** The key that signed this. */
  gridKey: PublicKey,
};
export const Manifest = z.discriminatedUnion('version', [
  z.strictObject({ version: z.literal(1), ...MANIFEST }),
  z.strictObject({
    version: z.literal(2),
    ...MANIFEST,
    /** The job's `maxError`, or null if it used a fixed quorum. */
    maxError: z.number().gt(0).lt(1).nullable(),
    /** How outputs were compared. If absent, their bytes were compared. */
    comparator: Comparator.optional(),
    /** Only votes from machines of the same class by this property were compared. */
    homogeneous: ClassBy.optional(),
  }),
]);
export type Manifest = z.infer<typeof Manifest>;

export const Receipt = z.strictObject({
  version: z.literal(1),
  manifest: Manifest,
  manifestSignature: Signature,
  leaf: ReceiptLeaf,
  /** From the leaf up to the root. */
  proof: z.array(Sha256).max(MAX_PROOF),
  /** Small outputs that the comparator treated as equal, in base64 by their SHA-256, so that a verifier can compare them again. See also notes.ts. */
  outputs: z
    .record(Sha256, z.base64().max(2 * INLINE_LIMIT))
    .refine((all) => Object.keys(all).length <= MAX_VOTES + 1)
    .optional(),
  /** The manifest's position in the manifest log. */
  log: LogProof.optional(),
});
export type Receipt = z.infer<typeof Receipt>;

/** SHA-256 (hex) of the spec's canonical JSON. */
export function specDigestOf(spec: JobSpec, sha256: Sha256Function): string {
  return toHex(sha256(encoder.encode(canonicalJson(spec))));
}

/** Builds the leaf of a shard. Votes are sorted by fence, so the same votes always give the same leaf. */
export function leafOf(
  shard: number,
  output: ObjectRef,
  votes: readonly SealedVote[],
  decided?: { readonly by: 'quorum' | 'belief' | 'core'; readonly belief: number | null },
): ReceiptLeaf {
  const ordered = votes.toSorted(byFence);
  const leaf = { shard, output: { sha256: output.sha256, size: output.size }, votes: ordered };
  return decided === undefined ? leaf : { ...leaf, by: decided.by, belief: decided.belief };
}

export interface DeliveredAttachment<Vote> {
  readonly ref: ObjectRef;
  readonly vote: Vote;
  /** All agreeing votes. */
  readonly votes: readonly Vote[];
  /** Another vote has a different attachment, or none. */
  readonly isUnverified: boolean;
}

/**
 * The attachment that is delivered with a result, if any of its agreeing votes has one. It is the latest, because a vote that replaces that
 * of a revoked device, or that a trusted device adds, comes last.
 */
export function deliveredAttachment<Vote extends Pick<SealedVote, 'fence' | 'attachment'>>(
  votes: readonly Vote[],
): DeliveredAttachment<Vote> | undefined {
  const vote = votes.toSorted(byFence).findLast(({ attachment }) => attachment !== undefined);
  const ref = vote?.attachment;
  return vote && ref && { ref, vote, votes, isUnverified: votes.some(({ attachment }) => attachment?.sha256 !== ref.sha256) };
}

function byFence({ fence: a }: Pick<SealedVote, 'fence'>, { fence: b }: Pick<SealedVote, 'fence'>): number {
  return a.epoch - b.epoch || a.seq - b.seq;
}

/** The hash of a leaf in the Merkle tree, computed over its canonical JSON. */
export function leafHashOf(leaf: ReceiptLeaf, sha256: Sha256Function): Uint8Array {
  const { shard, output, votes, by, belief, inheritedFrom, reusedFrom } = leaf;
  // Written out for speed, because every sealed shard passes here. A test compares it with canonicalJson.
  const decided = `${belief === undefined ? '' : `"belief":${JSON.stringify(belief)},`}${by === undefined ? '' : `"by":"${by}",`}`;
  const inherited = inheritedFrom === undefined ? '' : `"inheritedFrom":${JSON.stringify(inheritedFrom)},`;
  const reused = reusedFrom === undefined ? '' : `"reusedFrom":${canonicalJson(reusedFrom)},`;
  const text = `{${decided}${inherited}"output":${outputText(output)},${reused}"shard":${shard},"votes":[${votes.map(voteText).join(',')}]}`;
  return leafHash(encoder.encode(text), sha256);
}

/** The placeholder leaf of a shard without a result in a failed job. No receipt can be made from it. */
export function emptyLeafHashOf(shard: number, sha256: Sha256Function): Uint8Array {
  return leafHash(encoder.encode(`{"output":null,"shard":${shard}}`), sha256);
}

function outputText({ sha256, size }: ObjectRef): string {
  return `{"sha256":${JSON.stringify(sha256)},"size":${size}}`;
}

function attachmentField(attachment: ObjectRef | undefined): string {
  return attachment === undefined ? '' : `"attachment":${outputText(attachment)},`;
}

function voteText({ attachment, batch, device, fence, inputDigest, machineClass, output, publicKey, signature }: SealedVote): string {
  const batchField =
    batch === undefined ? '' : `"batch":{"index":${batch.index},"proof":${JSON.stringify(batch.proof)},"size":${batch.size}},`;
  const classField = machineClass === undefined ? '' : `"machineClass":${JSON.stringify(machineClass)},`;
  return (
    `{${attachmentField(attachment)}${batchField}"device":${JSON.stringify(device)},"fence":{"epoch":${fence.epoch},"seq":${fence.seq}},"inputDigest":${JSON.stringify(inputDigest)},` +
    `${classField}${output === undefined ? '' : `"output":${outputText(output)},`}"publicKey":${JSON.stringify(publicKey)},"signature":${JSON.stringify(signature)}}`
  );
}

/** The bytes that the grid's signature covers. */
export function manifestBytes(manifest: Manifest): Uint8Array {
  return signedText('corpgrid.manifest.v1', manifest);
}

/** Builds the receipt of one shard from the tree of all shards. @throws RangeError when the job has no such shard */
export function makeReceipt(
  sealed: { readonly manifest: Manifest; readonly manifestSignature: string; readonly tree: Pick<ProvingTree, 'proof'> },
  leaf: ReceiptLeaf,
): Receipt {
  const { manifest, manifestSignature, tree } = sealed;
  return { version: 1, manifest, manifestSignature, leaf, proof: tree.proof(leaf.shard).map(toHex) };
}

/** The job that computed the shard with other files or limits than those of the manifest, if there is one. */
export function earlierRunIn({ manifest, leaf }: Pick<Receipt, 'manifest' | 'leaf'>): { job: string; module: string } | undefined {
  const castIn = leaf.reusedFrom?.job ?? leaf.inheritedFrom;
  return manifest.earlierRuns?.find(({ job }) => job === castIn);
}

/** The module that a shard of this job ran, unless it is from an earlier run. */
export function moduleOf(manifest: Manifest, shard: number): string {
  return manifest.mergeModule !== null && shard === manifest.shards - 1 ? manifest.mergeModule : manifest.module;
}

function signedText(name: string, value: unknown): Uint8Array {
  return encoder.encode(`${name}\0${canonicalJson(value)}`);
}
