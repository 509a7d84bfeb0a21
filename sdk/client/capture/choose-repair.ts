import type { CheckedShard, Difference } from './checked-shard.ts';

/** Chooses which shards are tried for a repair. */

const MAX_TRIALS = 8;
/** A second trial shows whether one folder serves all shards. */
const MIN_TRIALS = 2;

export interface RepairSteps {
  /** Whether the trials so far have found what a shard has missed. */
  readonly provides: (miss: Difference) => boolean;
  /** Tries a shard. `missed` are the paths that shards still lack. */
  readonly attempt: (shard: CheckedShard, missed: readonly string[]) => Promise<void>;
  /** The number of shards if some have not run yet, or else 0. */
  readonly shards: number;
}

/** Returns why it has given up, if it has. */
export async function tryMarked(marked: readonly CheckedShard[], { provides, attempt, shards }: RepairSteps): Promise<string | undefined> {
  let trials = 0;
  /** The misses of shards whose own trials have not used them. */
  const unreached = new Set<Difference>();
  const openMisses = ({ misses }: CheckedShard): Difference[] => misses.filter((miss) => !provides(miss) && !unreached.has(miss));
  const locationsOf = (misses: readonly Difference[]): string[] => misses.map(({ location }) => location);
  const needsTrial = (shard: CheckedShard): boolean => openMisses(shard).length > 0;
  for (let open = marked.filter(needsTrial); open[0] !== undefined; open = open.filter(needsTrial)) {
    if (trials >= MIN_TRIALS && open.length > MAX_TRIALS - trials) return `${open.length} more shards would each need a trial`;
    const [shard] = open;
    trials += 1;
    await attempt(shard, locationsOf(open.flatMap(openMisses)));
    for (const miss of openMisses(shard)) unreached.add(miss);
  }
  // One shard does not show whether the others need the same files.
  const [only, ...others] = marked;
  if (only !== undefined && others.length === 0 && trials > 0 && shards > 1)
    await attempt({ ...only, shard: (only.shard + 1) % shards, misses: [] }, locationsOf(only.misses));
  return undefined;
}
