import type { CheckedShard, Difference } from './checked-shard.ts';

/** Chooses which marked shards are tried, and which are then repeated. */

const MAX_TRIALS = 8;
/** A second trial shows whether one folder serves all shards. */
const MIN_TRIALS = 2;

type Provides = (miss: Difference) => boolean;

export interface RepairSteps {
  /** What the job has. */
  readonly provides: Provides;
  /** Tries a shard, and returns what the capture then has. `missed` are the paths that shards still lack. */
  tryShard(shard: CheckedShard, missed: readonly string[]): Promise<Provides>;
  /** Whether the trials have found any new path. */
  hasGrown(): boolean;
}

/** Returns the shards that will do better if they run again, or why there are none. */
export async function chooseRepair(marked: readonly CheckedShard[], steps: RepairSteps): Promise<number[] | string> {
  let { provides } = steps;
  const tried = new Set<CheckedShard>();
  /** The misses of shards whose own trials have not used them. */
  const unreached = new Set<Difference>();
  const openMisses = ({ misses }: CheckedShard): Difference[] => misses.filter((miss) => !provides(miss) && !unreached.has(miss));
  // What one full record lacks, the others usually lack too.
  const hasTriedFull = (): boolean => [...tried].some(({ gap }) => gap === 'bound');
  const needsTrial = (shard: CheckedShard): boolean => openMisses(shard).length > 0 || (shard.gap === 'bound' && !hasTriedFull());
  for (let open = marked.filter(needsTrial); open[0] !== undefined; open = open.filter(needsTrial)) {
    if (tried.size >= MIN_TRIALS && open.length > MAX_TRIALS - tried.size) return `${open.length} more shards would each need a trial`;
    const [shard] = open;
    tried.add(shard);
    provides = await steps.tryShard(
      shard,
      open.flatMap(openMisses).map(({ location }) => location),
    );
    for (const miss of openMisses(shard)) unreached.add(miss);
  }
  const gains = ({ misses, gap }: CheckedShard): boolean =>
    misses.some((miss) => provides(miss) && !steps.provides(miss)) || (gap === 'bound' && steps.hasGrown()) || gap === 'unrecorded';
  const shards = marked.filter(gains).map(({ shard }) => shard);
  return shards.length > 0
    ? shards
    : tried.size > 0
      ? 'their trials here did not use what they lacked'
      : 'another run would not be checked either';
}
