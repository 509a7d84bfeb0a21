import { roughDuration } from '../../data/duration-text.ts';
import type { JobSummary } from '../live.ts';

const CAUSES: Readonly<Record<string, string>> = {
  upload: 'the upload',
  needs: 'the wait for earlier jobs',
  build: 'the build of its environment',
  queue: 'the wait in the queue',
};

/** The line that says what a job gained, or null. */
export function timingText({ timing, shards }: Pick<JobSummary, 'timing' | 'shards'>): string | null {
  if (timing === undefined) return null;
  const { seconds, shardSeconds, mostly } = timing;
  const which = timing.shards === shards ? 'its shards' : `${timing.shards} of its shards`;
  const factor = shardSeconds / seconds;
  const gain = factor < 1.1 ? '' : `, ${factor.toFixed(factor < 10 ? 1 : 0)} times as long`;
  const line = `took ${roughDuration(seconds)}; ${which} add up to ${roughDuration(shardSeconds)}${gain}`;
  // A later coordinator may know other causes.
  const cause = mostly?.cause === 'shard' ? `shard ${mostly.shard} alone` : CAUSES[mostly?.cause ?? ''];
  return mostly === undefined || cause === undefined ? line : `${line}; ${cause} took ${roughDuration(mostly.seconds)}`;
}
