import type { ShardReport } from '#contract/api/shard-reports.ts';

import { useNow, useSession } from '../../app/context.ts';
import { stateOfByte } from '../../charts/cell-kinds.ts';
import type { JobView } from '../../live/job-watch.ts';
import { loaded, type Loaded } from './loaded.svelte.ts';
import { runsOf } from './shard-pages.ts';

/** The progress of a running shard changes without a change of its state. */
const PROGRESS_POLL_MS = 3_000;

/** The run time of a shard in ms; of a running one, so far. */
export function runTimeOf({ seconds, leasedAt, suspended, suspendedSeconds = 0 }: ShardReport, now: number): number | null {
  if (leasedAt !== undefined) return suspended ? null : Math.max(0, now - leasedAt - suspendedSeconds * 1_000);
  return seconds === null ? null : seconds * 1_000;
}

/** The reports of some shards of a job, by shard. They are read again when one of these shards changes. */
export function shardReports(
  job: string,
  viewOf: () => JobView,
  shardsOf: () => readonly number[],
  showsFiles: () => boolean,
): Loaded<ReadonlyMap<number, ShardReport>> {
  const { http } = useSession();
  const now = useNow();
  function keyOf(): string | null {
    const { states, summary } = viewOf();
    const shards = shardsOf();
    if (summary === null || shards.length === 0) return null;
    const isRunning = summary.finishedAt === null && shards.some((shard) => stateOfByte(states[shard]) === 'leased');
    const tick = isRunning ? Math.floor(now.current / PROGRESS_POLL_MS) : 0;
    return [
      summary.state,
      tick,
      summary.session && showsFiles(),
      summary.interruptions?.suspended,
      ...shards.map((shard) => `${shard}:${states[shard]}`),
    ].join(' ');
  }
  return loaded(keyOf, async () => {
    const reports = await Promise.all(
      runsOf(shardsOf()).map(({ from, limit }) => http.shardReports(job, from, limit, { saved: showsFiles() })),
    );
    return new Map(reports.flat().map((report) => [report.shard, report]));
  });
}
