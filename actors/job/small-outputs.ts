import type { JobRow, ShardRange } from '#store/rows.ts';

import { provingVotes, type VoteSource } from './evidence/proving-votes.ts';

/** Small outputs are stored in their votes. Returns their bytes by digest. */
export async function smallOutputs(store: VoteSource, job: JobRow, range: ShardRange): Promise<ReadonlyMap<string, Uint8Array>> {
  const votes = await provingVotes(store, job, range);
  return new Map(votes.flatMap(({ bytes, refusal, output }) => (bytes === null || refusal !== null ? [] : [[output.sha256, bytes]])));
}
