/** The warnings of a job about failures that may be a machine's fault, or that were overruled because they are. */

const MAX_NAMED_DEVICES = 10;
const MAX_NAMED_RANGES = 100;
const OVERRULED = 'overruled failures on ';

export const UNCHECKED =
  'no other machine was free to check the failures, so their machine may be at fault: `corpgrid retry JOB --failed` runs those shards again';

export interface OverruledFailures {
  readonly name: string;
  readonly shards: ReadonlySet<number>;
  /** The reason of the first failure. */
  readonly reason: string;
  readonly wasPaused: boolean;
}

export function waitingWarning(name: string, reason: string): string {
  return `the job waits for another machine to check a failure on ${name}: ${reason}`;
}

export function overruledWarnings(devices: readonly OverruledFailures[]): string[] {
  const lines = devices.slice(0, MAX_NAMED_DEVICES).map(({ name, shards, reason, wasPaused }) => {
    const paused = wasPaused ? ', which was paused for this job' : '';
    return `${OVERRULED}${name}${paused}: ${shardsText(shards)} moved to other machines after this error: ${reason}`;
  });
  const more = devices.length - lines.length;
  return more === 0 ? lines : [...lines, `${OVERRULED}${more} more of the machines: \`corpgrid logs JOB --trouble\` lists them`];
}

function shardsText(shards: ReadonlySet<number>): string {
  const sorted = [...shards].sort((a, b) => a - b);
  const ends = sorted.filter((index) => !shards.has(index + 1));
  const ranges = sorted.filter((index) => !shards.has(index - 1)).map((from, n) => (from === ends[n] ? from : `${from}-${ends[n]}`));
  const more = ranges.length > MAX_NAMED_RANGES ? ' and more (see `corpgrid logs JOB --trouble`)' : '';
  return `${shards.size === 1 ? 'shard' : 'shards'} ${ranges.slice(0, MAX_NAMED_RANGES).join(', ')}${more}`;
}
