import { FILE_CHECKS_LEVEL } from '#contract/agent/protocol-level.ts';
import type { ReusedShard } from '#store/reused-shards.ts';
import type { VoteRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

/**
 * The warning about reused results from agents without file checks. An agent of version 0.2.0 or older may have computed a result from a
 * damaged cached file. Null if no reused result rests on one alone.
 */
export async function uncheckedFilesWarning(store: Pick<Store, 'listDevices'>, reused: readonly ReusedShard[]): Promise<string | null> {
  if (reused.length === 0) return null;
  const ids = new Set(reused.flatMap(({ votes }) => votes.map(({ device }) => device)));
  const devices = new Map((await store.listDevices([...ids])).map((row) => [row.id, row]));
  function isUnchecked({ device, at }: VoteRow): boolean {
    const row = devices.get(device);
    return (row?.capabilities?.level ?? 0) < FILE_CHECKS_LEVEL || at < (row?.checksFilesSince ?? 0);
  }
  const { length } = reused.filter(({ votes, output }) => {
    const agreeing = votes.filter((vote) => vote.output.sha256 === output.sha256);
    return agreeing.length === 1 && agreeing.every(isUnchecked);
  });
  if (length === 0) return null;
  return `${length} of the reused results came from an agent of version 0.2.0 or older, which does not notice damaged files in its caches. To compute them again, update the agents and run the job once without --cache`;
}
