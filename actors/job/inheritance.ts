import type { Services } from '#actors/services.ts';
import { storedObjectsOf } from '#contract/agent/vote-objects.ts';
import { wasEntered } from '#contract/exec/entered.ts';
import { mapShardCount } from '#contract/jobs/job-spec.ts';
import { isPlainCount, quorumOf } from '#contract/jobs/spec/trust.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { InheritedShard, JobRow, VoteRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { deleteDamaged } from './damaged-object.ts';
import { inheritedIndexes } from './evidence/proving-votes.ts';
import { type EvidenceSource, readEvidence } from './evidence/read-evidence.ts';

const CONCURRENT_LOOKUPS = 16;

/** Why no job takes the results of one that `isUnreliable`. */
export const UNRELIABLE = 'it ran before an upgrade, when agents could give a program damaged files, or links in place of its inputs';

export async function revokedDevices(store: Pick<Store, 'listDevices'>): Promise<ReadonlySet<string>> {
  return new Set((await store.listDevices()).flatMap(({ id, state }) => (state === 'revoked' ? id : [])));
}

export interface ProvenResult extends InheritedShard {
  /** The counted votes on the shard. */
  readonly votes: readonly VoteRow[];
}

/**
 * Yields the results of a finished job that another job may keep, in windows. The results of a sealed job were reviewed. In any other job
 * only a full count of equal votes is safe without a review. The vote of a device that was revoked since would not count in a new manifest.
 * A result of an attempt that someone entered with `corpgrid exec` is not inherited, because only its own job records that.
 */
export async function* inheritableResults(source: EvidenceSource, job: JobRow): AsyncGenerator<ProvenResult[]> {
  const [manifest, revoked] = await Promise.all([source.store.findManifest(job.id), revokedDevices(source.store)]);
  for await (const { shards, votes } of readEvidence(source, job, { from: 0, to: mapShardCount(job.spec) })) {
    const inherited = inheritedIndexes(job, votes);
    const counted = Map.groupBy(
      votes.filter(({ refusal }) => refusal === null),
      ({ index }) => index,
    );
    yield shards.flatMap(({ index, output, decided }): ProvenResult | [] => {
      const cast = counted.get(index) ?? [];
      // A job that is deleted between the two reads has shards without votes.
      if (output === null || cast.length === 0 || cast.some(({ device, fence }) => revoked.has(device) || wasEntered(job, index, fence)))
        return [];
      if (manifest !== null || inherited.has(index)) return { index, output, decided, votes: cast };
      const agreeing = cast.filter((vote) => vote.output.sha256 === output.sha256).length;
      return isPlainCount(job.spec) && agreeing >= quorumOf(job.spec) ? { index, output, votes: cast } : [];
    });
  }
}

/** Keeps the outputs and attachments from the sweep, and returns the hashes of those that the store has lost or cut short. */
export async function missingOutputs(
  { store, objects }: Pick<Services<'recordObjects'>, 'store' | 'objects'>,
  votes: readonly VoteRow[],
  at: number,
): Promise<ReadonlySet<string>> {
  const stored = [...new Map(votes.flatMap(storedObjectsOf).map((object) => [object.sha256, object])).values()];
  if (stored.length > 0) await store.recordObjects(stored, at);
  const found = await mapBounded(stored, CONCURRENT_LOOKUPS, ({ sha256 }) => objects.head(sha256));
  const missing = stored.flatMap(({ sha256, size }, n) => (found[n]?.size === size ? [] : sha256));
  // A damaged copy would keep the same output from being uploaded again.
  await mapBounded(missing, CONCURRENT_LOOKUPS, (sha256) => deleteDamaged(objects, sha256));
  return new Set(missing);
}

export function lacksAttachment(votes: readonly VoteRow[], missing: ReadonlySet<string>): boolean {
  return votes.some(({ attachment }) => attachment !== undefined && missing.has(attachment.sha256));
}

/** Whether the store has lost an attachment, or the accepted output of any shard, including the merge shard. */
export async function hasLostOutputs(services: Services, job: JobRow, at: number): Promise<boolean> {
  for await (const { shards, votes } of readEvidence(services, job, { from: 0, to: mapShardCount(job.spec) + 1 })) {
    const missing = await missingOutputs(
      services,
      votes.filter(({ refusal }) => refusal === null),
      at,
    );
    if (lacksAttachment(votes, missing) || shards.some(({ output }) => output !== null && missing.has(output.sha256))) return true;
  }
  return false;
}
