import type { ShardRange } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

/** Small outputs live in the votes that brought them: their bytes, by digest. */
export async function smallOutputs(
  store: Pick<Store, 'votesOf'>,
  job: string,
  range: ShardRange,
): Promise<ReadonlyMap<string, Uint8Array>> {
  const votes = await store.votesOf(job, range);
  return new Map(votes.flatMap(({ bytes, refusal, output }) => (bytes === null || refusal !== null ? [] : [[output.sha256, bytes]])));
}
