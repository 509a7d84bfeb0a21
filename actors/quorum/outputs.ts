import { batchUploadUrl, outputUploadUrl } from '#actors/services/chunks/upload-token.ts';
import { missingObjects } from '#actors/services/ownership/claim-objects.ts';
import { claimUploads, claimVotedUploads, presignUpload, uploaderOf } from '#actors/services/ownership/device-uploads.ts';
import type { Services } from '#actors/services.ts';
import type { VoteMessage } from '#contract/agent/agent-link.ts';
import { readComparable, type Comparable, type Comparator } from '#contract/jobs/comparator.ts';
import { MAX_WHOLE_BYTES } from '#contract/data/uploads.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import type { ObjectRef, SignedRequest } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { MAX_BATCH_BYTES, totalSize } from '#runtime/chunks/object-batch.ts';
import type { VoteRow } from '#store/rows.ts';

import { fileSetProblem } from './check-file-set.ts';
import { readOutputs } from './read-outputs.ts';

/** Outputs as the job's comparator reads them, by digest. Null for a job without a comparator. */
export type Values = ReadonlyMap<string, Comparable | null> | null;

/** Uploaded outputs by digest: their stored size and hash, and their values for the comparator. */
export interface MeasuredOutputs {
  readonly stored: ReadonlyMap<string, ObjectRef>;
  readonly values: Values;
  /** Why an output is not a valid set of declared files. */
  readonly problems?: ReadonlyMap<string, string | null>;
}

const headers = { 'content-type': 'application/octet-stream' };

export const NOTHING_MEASURED: MeasuredOutputs = { stored: new Map(), values: null };

export interface Outputs {
  /** Reads the votes' outputs for the comparator. */
  valuesOf(votes: readonly Pick<VoteRow, 'output' | 'bytes'>[]): Promise<Values>;
  valueOf(vote: { readonly message: VoteMessage; readonly value?: Comparable | null }): Comparable | null;
  /** Measures and reads the outputs that these votes do not contain. */
  measured(votes: readonly Pick<VoteMessage, 'output' | 'bytes'>[]): Promise<MeasuredOutputs>;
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
  areFileSets = false,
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

  return {
    valuesOf,
    valueOf({ message, value }) {
      if (comparator === null || message.bytes === undefined) return value ?? null;
      return readComparable(comparator, message.bytes);
    },
    async measured(votes) {
      const uploaded = votes.flatMap(({ bytes, output }) => (bytes === undefined ? output : []));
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
      const values = await valuesOf(Array.from(stored.values(), (output) => ({ output, bytes: null })));
      if (!areFileSets) return { stored, values };
      for (const { output, bytes } of votes) {
        // A vote with other bytes than its hash is refused anyway, and must not vouch for that hash.
        const actual = bytes === undefined ? stored.get(output.sha256) : { sha256: sha256Hex(bytes), size: bytes.length };
        if (problems.has(output.sha256) || actual?.sha256 !== output.sha256) continue;
        problems.set(output.sha256, await retrying(() => fileSetProblem(objects, actual, bytes)));
      }
      return { stored, values, problems };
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
