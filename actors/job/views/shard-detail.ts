import type { ShardDetail } from '#contract/api/live.ts';
import { maxErrorOf, quorumOf } from '#contract/jobs/spec/trust.ts';
import { GridError } from '#runtime/errors.ts';
import type { JobRow } from '#store/rows.ts';
import { marksOf } from '#store/rules/attempt-rules.ts';

import { resultOf } from '../evidence/manifest.ts';
import { provingVotes } from '../evidence/proving-votes.ts';
import { groupsByComparator, type EvidenceSource } from '../evidence/read-evidence.ts';

/** One shard as the API shows it: its attempts, its votes, and which votes match the accepted result by its receipt's rule. */
export async function readShard({ store, objects }: EvidenceSource, job: JobRow, index: number): Promise<ShardDetail> {
  const [shards, votes, attempts] = await Promise.all([
    store.shardsOf(job.id, index),
    provingVotes(store, job, index),
    store.attemptsOf(job.id, index),
  ]);
  const devices = await store.listDevices([...votes, ...attempts].map(({ device }) => device));
  const shard = shards.find((s) => s.index === index);
  if (shard === undefined) throw new GridError('NOT_FOUND', `job ${job.id} has no shard ${index}`);
  const names = new Map(devices.map((d) => [d.id, d.name]));
  const maxError = maxErrorOf(job.spec);
  const groups = shard.output === null ? null : await groupsByComparator(objects, job, votes);
  return {
    job: job.id,
    index,
    state: shard.state,
    quorum: quorumOf(job.spec),
    ...(maxError === null ? {} : { maxError }),
    output: shard.output,
    votes: votes.map((v) => ({
      device: v.device,
      deviceName: names.get(v.device) ?? v.device,
      fence: v.fence,
      state: v.refusal === null ? 'accepted' : 'refused',
      reason: v.refusal,
      sha256: v.output.sha256,
      size: v.output.size,
      signature: v.signature,
      agrees: v.refusal === null && resultOf(v, groups) === shard.output?.sha256,
      at: v.at,
    })),
    attempts: attempts.map(({ fence, device, state, leasedAt, endedAt, reason, failure, ...others }) => ({
      fence,
      device,
      deviceName: names.get(device) ?? device,
      state,
      leasedAt,
      endedAt,
      reason,
      ...marksOf({ state, ...others }),
      ...(state === 'failed' && { failure }),
    })),
  };
}
