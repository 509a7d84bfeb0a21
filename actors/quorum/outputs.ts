import { batchUploadUrl, outputUploadUrl } from '#actors/services/chunks/upload-token.ts';
import { missingObjects } from '#actors/services/ownership/claim-objects.ts';
import { claimUploads, claimVotedUploads, presignUpload, uploaderOf } from '#actors/services/ownership/device-uploads.ts';
import type { Services } from '#actors/services.ts';
import type { VoteMessage } from '#contract/agent/agent-link.ts';
import { storedObjectsOf, type VoteObjects } from '#contract/agent/vote-objects.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { readComparable, type Comparable, type Comparator } from '#contract/jobs/comparator.ts';
import { MAX_WHOLE_BYTES } from '#contract/data/uploads.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import type { ObjectRef, SignedRequest } from '#contract/primitives.ts';
import { MAX_BATCH_BYTES, totalSize } from '#runtime/chunks/object-batch.ts';
import type { VoteRow } from '#store/rows.ts';

import { fileSetProblem } from './check-file-set.ts';
import { readOutputs } from './read-outputs.ts';
import { refusalByHash } from './vote-checks.ts';

/** Outputs as the job's comparator reads them, by digest. Null for a job without a comparator. */
export type Values = ReadonlyMap<string, Comparable | null> | null;

type Signed = Pick<VoteMessage, keyof VoteObjects>;

/** Uploaded outputs by digest: their stored size and hash, and their values for the comparator. */
export interface MeasuredOutputs {
  readonly stored: ReadonlyMap<string, ObjectRef>;
  readonly values: Values;
  /** Why the file set or the attachment of a vote is invalid. */
  readonly problems?: ReadonlyMap<Signed, string | null>;
}

const headers = { 'content-type': 'application/octet-stream' };

export const NOTHING_MEASURED: MeasuredOutputs = { stored: new Map(), values: null };

export interface Outputs {
  /** Reads the votes' outputs for the comparator. */
  valuesOf(votes: readonly Pick<VoteRow, 'output' | 'bytes'>[]): Promise<Values>;
  valueOf(vote: { readonly message: VoteMessage; readonly value?: Comparable | null }): Comparable | null;
  /** False for a vote that can be judged with `NOTHING_MEASURED`. */
  needsMeasuring(this: void, vote: Signed): boolean;
  /** Measures and reads the objects that these votes do not contain, and checks their file sets and attachments. */
  measured(votes: readonly Signed[]): Promise<MeasuredOutputs>;
  /** Returns an upload URL, unless a device has already uploaded the same output for this tenant and these pools. */
  permitUpload(output: ObjectRef): Promise<{ put?: SignedRequest; hasRoom: boolean | 'never' }>;
  /** Returns the URL for one batch of those outputs that are `missing`. Null if the store has no room for them. */
  permitBatch(outputs: readonly ObjectRef[]): Promise<{ put: SignedRequest; missing: readonly ObjectRef[] } | null>;
}

/** Access to the outputs of votes, inline or in the object store. Without a `comparator`, outputs are compared byte by byte. */
export function createOutputs(
  {
    store,
    objects,
    key,
    retrying,
    receivedOutputs,
  }: Pick<Services<'grantObjects' | 'ownedObjects' | 'objectsWithRows'>, 'store' | 'objects' | 'key' | 'retrying' | 'receivedOutputs'>,
  scope: JobScope,
  comparator: Comparator | null,
  now: () => number,
  spec: Pick<JobSpec, 'outputs' | 'changes'>,
): Outputs {
  const uploader = uploaderOf(scope);

  async function valuesOf(votes: readonly Pick<VoteRow, 'output' | 'bytes'>[]): Promise<Values> {
    return comparator === null ? null : retrying(() => readOutputs(objects, comparator, votes));
  }

  /** Pending lookups. Agents repeat votes while the object store is unavailable, and the repeats share one lookup. */
  const lookups = new Map<string, Promise<ReadonlyMap<string, ObjectRef>>>();
  async function lookUp(outputs: readonly ObjectRef[], claim: typeof claimVotedUploads): Promise<ReadonlyMap<string, ObjectRef>> {
    if (outputs.length === 0) return new Map();
    const name = [claim === claimUploads, ...outputs.map(({ sha256 }) => sha256)].join();
    const known = lookups.get(name);
    if (known !== undefined) return known;
    const found = retrying(() => claim({ store, objects }, scope, outputs, now())).finally(() => lookups.delete(name));
    lookups.set(name, found);
    return found;
  }

  /** `problems` has the file sets that are checked already. */
  async function problemOf(vote: Signed, stored: MeasuredOutputs['stored'], problems: Map<string, string | null>): Promise<string | null> {
    const attached = vote.attachment && { output: vote.attachment, bytes: vote.attachmentBytes };
    if (attached !== undefined && (spec.outputs ?? spec.changes) === undefined) return 'the results of this job have no attachment';
    const refusal = attached ? refusalByHash(attached, stored.get(attached.output.sha256) ?? null) : null;
    if (refusal !== null) return `attachment: ${refusal}`;
    const files = spec.outputs === undefined ? attached : vote;
    // A vote with other bytes than its hash is refused anyway, and must not vouch for that hash.
    if (files === undefined || refusalByHash(files, stored.get(files.output.sha256) ?? null) !== null) return null;
    const { output, bytes } = files;
    if (!problems.has(output.sha256)) problems.set(output.sha256, await retrying(() => fileSetProblem(objects, output, bytes)));
    return problems.get(output.sha256) ?? null;
  }

  return {
    valuesOf,
    needsMeasuring: (vote) => spec.outputs !== undefined || vote.bytes === undefined || vote.attachment !== undefined,
    valueOf({ message, value }) {
      if (comparator === null || message.bytes === undefined) return value ?? null;
      return readComparable(comparator, message.bytes);
    },
    async measured(votes) {
      const uploaded = votes.flatMap(storedObjectsOf);
      const stored = new Map<string, ObjectRef>();
      const problems = new Map<string, string | null>();
      for (const output of uploaded) {
        const received = receivedOutputs?.take(uploader, output, now());
        if (received === undefined) continue;
        stored.set(output.sha256, output);
        problems.set(output.sha256, received.problem);
      }
      const others = uploaded.filter(({ sha256 }) => !stored.has(sha256));
      for (const [sha256, output] of await lookUp(others, claimVotedUploads)) stored.set(sha256, output);
      const compared = votes.flatMap(({ output }) => stored.get(output.sha256) ?? []);
      const values = await valuesOf(compared.map((output) => ({ output, bytes: null })));
      const ofVotes = new Map<Signed, string | null>();
      for (const vote of votes) ofVotes.set(vote, await problemOf(vote, stored, problems));
      return { stored, values, problems: ofVotes };
    },
    async permitBatch(outputs) {
      const missing = await retrying(() => missingObjects({ store, objects }, { tenant: uploader }, outputs, now()));
      if ((await objects.hasRoom?.(totalSize(missing)).catch(() => true)) === false) return null;
      return { missing, put: { method: 'PUT', url: batchUploadUrl(key, scope, missing, now()), headers } };
    },
    async permitUpload(output) {
      if ((await lookUp([output], claimUploads)).size > 0) return { hasRoom: true };
      // The upload itself reports a store that cannot be read.
      const hasRoom = await objects.hasRoom?.(output.size).catch(() => true);
      if (hasRoom === false && output.size > ((await objects.capacity?.()) ?? Infinity)) return { hasRoom: 'never' };
      const isWhole = output.size > MAX_BATCH_BYTES && output.size <= MAX_WHOLE_BYTES;
      const put: SignedRequest = isWhole
        ? { method: 'PUT', url: outputUploadUrl(key, scope, output, now()), headers }
        : await presignUpload({ objects, key }, scope, output, now());
      return { put, hasRoom: hasRoom ?? true };
    },
  };
}
