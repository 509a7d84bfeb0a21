import type { Services } from '#actors/services.ts';
import type { VoteMessage } from '#contract/agent/agent-link.ts';
import { readComparable, type Comparable, type Comparator } from '#contract/jobs/comparator.ts';
import type { ObjectRef, SignedRequest } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { VoteRow } from '#store/rows.ts';

import { fileSetProblem } from './check-file-set.ts';
import { readOutputs } from './read-outputs.ts';

/** The lifetime of an output's upload URL. */
const UPLOAD_TTL_SECONDS = 3_600;

/** Outputs as the job's comparator reads them, by digest. Null for a job without a comparator. */
export type Values = ReadonlyMap<string, Comparable | null> | null;

/** Uploaded outputs by digest: their stored size and hash, and their values for the comparator. */
export interface Measured {
  readonly stored: ReadonlyMap<string, ObjectRef | null>;
  readonly values: Values;
  /** Why an output is not a valid set of declared files. */
  readonly problems?: ReadonlyMap<string, string | null>;
}

export const NOTHING_MEASURED: Measured = { stored: new Map(), values: null };

export interface Outputs {
  /** Reads the votes' outputs for the comparator. */
  valuesOf(votes: readonly Pick<VoteRow, 'output' | 'bytes'>[]): Promise<Values>;
  valueOf(vote: { readonly message: VoteMessage; readonly value?: Comparable | null }): Comparable | null;
  /** Measures and reads the outputs that these votes do not contain. */
  measured(votes: readonly Pick<VoteMessage, 'output' | 'bytes'>[]): Promise<Measured>;
  /** Returns an upload URL, unless another device has already uploaded the same output. */
  leaveToUpload(output: ObjectRef): Promise<{ put?: SignedRequest; hasRoom: boolean }>;
}

/** Access to the outputs of votes, inline or in the object store. Without a `comparator`, outputs are compared byte by byte. */
export function createOutputs(
  { store, objects, retrying }: Pick<Services<'grantObjects'>, 'store' | 'objects' | 'retrying'>,
  tenant: string,
  comparator: Comparator | null,
  now: () => number,
  areFileSets = false,
): Outputs {
  /** The job's tenant produced them. Call this before looking for them, so that the sweep keeps them. */
  const recordWanted = (outputs: readonly ObjectRef[]): Promise<void> => store.grantObjects(tenant, outputs, now());

  async function valuesOf(votes: readonly Pick<VoteRow, 'output' | 'bytes'>[]): Promise<Values> {
    return comparator === null ? null : retrying(() => readOutputs(objects, comparator, votes));
  }

  /** Pending lookups. Agents repeat votes while the object store is unavailable, and the repeats share one lookup. */
  const lookups = new Map<string, Promise<ObjectRef | null>>();
  function lookUp(name: string): Promise<ObjectRef | null> {
    const known = lookups.get(name);
    if (known !== undefined) return known;
    const found = retrying(() => objects.head(name)).finally(() => lookups.delete(name));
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
      const uploaded = votes.filter(({ bytes }) => bytes === undefined);
      const names = new Set(uploaded.map(({ output }) => output.sha256));
      if (uploaded.length > 0) await retrying(() => recordWanted(uploaded.map(({ output }) => output)));
      const stored = new Map(await Promise.all(Array.from(names, async (name) => [name, await lookUp(name)] as const)));
      const values = await valuesOf(uploaded.map(({ output }) => ({ output: stored.get(output.sha256) ?? output, bytes: null })));
      if (!areFileSets) return { stored, values };
      const problems = new Map<string, string | null>();
      for (const { output, bytes } of votes) {
        // A vote with other bytes than its hash is refused anyway, and must not vouch for that hash.
        const actual = bytes === undefined ? stored.get(output.sha256) : { sha256: sha256Hex(bytes), size: bytes.length };
        if (problems.has(output.sha256) || actual?.sha256 !== output.sha256) continue;
        problems.set(output.sha256, await retrying(() => fileSetProblem(objects, actual, bytes)));
      }
      return { stored, values, problems };
    },
    async leaveToUpload(output) {
      await retrying(() => recordWanted([output]));
      const isThere = (await lookUp(output.sha256)) !== null;
      if (isThere) return { hasRoom: true };
      // The upload itself reports a store that cannot be read.
      const hasRoom = await objects.hasRoom?.(output.size).catch(() => true);
      return { put: await objects.presignPut(output, UPLOAD_TTL_SECONDS), hasRoom: hasRoom ?? true };
    },
  };
}
