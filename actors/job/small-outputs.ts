import type { JobRow, ShardRange, VoteRow } from '#store/rows.ts';

import { provingVotes, type VoteSource } from './evidence/proving-votes.ts';

/** Small outputs are stored in their votes. Returns their bytes by digest. */
export async function smallOutputs(store: VoteSource, job: JobRow, range: ShardRange): Promise<ReadonlyMap<string, Uint8Array>> {
  return outputsIn(await provingVotes(store, job, range));
}

export function outputsIn(votes: readonly VoteRow[]): ReadonlyMap<string, Uint8Array> {
  return new Map(votes.flatMap(({ bytes, refusal, output }) => (bytes === null || refusal !== null ? [] : [[output.sha256, bytes]])));
}
