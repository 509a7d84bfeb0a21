import { isPlainCount, mapShardCount, quorumOf } from '#contract/jobs/job-spec.ts';
import type { InheritedShard, JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { inheritedIndexes } from './proving-votes.ts';
import { type EvidenceSource, readEvidence } from './read-evidence.ts';

export async function revokedDevices(store: Pick<Store, 'listDevices'>): Promise<ReadonlySet<string>> {
  return new Set((await store.listDevices()).flatMap(({ id, state }) => (state === 'revoked' ? id : [])));
}

/**
 * The shards of a failed or cancelled job whose results a retry may keep. The results of a sealed job were reviewed. In any other job only
 * a full count of equal votes is safe without a review. The vote of a device that was revoked since would not count in a new manifest.
 */
export async function inheritableShards(source: EvidenceSource, job: JobRow): Promise<InheritedShard[]> {
  const [manifest, revoked] = await Promise.all([source.store.findManifest(job.id), revokedDevices(source.store)]);
  const kept: InheritedShard[] = [];
  for await (const { shards, votes } of readEvidence(source, job, { from: 0, to: mapShardCount(job.spec) })) {
    const inherited = inheritedIndexes(job, votes);
    const counted = Map.groupBy(
      votes.filter(({ refusal }) => refusal === null),
      ({ index }) => index,
    );
    for (const { index, output, decided } of shards) {
      const cast = counted.get(index) ?? [];
      if (output === null || cast.some(({ device }) => revoked.has(device))) continue;
      const agreeing = cast.filter((vote) => vote.output.sha256 === output.sha256).length;
      if (manifest !== null || inherited.has(index)) kept.push({ index, output, decided });
      else if (isPlainCount(job.spec) && agreeing >= quorumOf(job.spec)) kept.push({ index, output });
    }
  }
  return kept;
}
