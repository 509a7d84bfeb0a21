import type { ShardReport } from '#contract/api/shard-reports.ts';

/** What check-shards.ts has found. */

/** `entry`: the shard lacked it. `listing`: it lacked entries of this folder. `software`: its machine lacks it. `input`: it read the unsent standard input. */
export const REPAIRABLE = ['entry', 'listing', 'software', 'input'] as const;

export interface Difference {
  /**
   * `beside`: it is beside the original of an input that has another path in the shard. `connection` and `variable` have an address or a
   * name as their location. `terminal`: it waited for typed input. `untouched`: no shard has used its own file. `misnamed`: it has
   * listed the folder of this entry, whose name is not UTF-8.
   */
  readonly kind:
    | (typeof REPAIRABLE)[number]
    | 'secret'
    | 'unreadable'
    | 'misnamed'
    | 'excluded'
    | 'beside'
    | 'connection'
    | 'variable'
    | 'terminal'
    | 'untouched';
  /** The real path, and the one that the shard has reported, which may lead through links that it lacked. */
  readonly location: string;
  readonly named: string;
  /** For `software`: the path by which a link of the project leads to it. */
  readonly inProject?: string | undefined;
  /** The shard has deleted its stand-in, so that only the entry itself helps. */
  readonly isDeleted?: true;
}

export interface CheckedShard extends Pick<ShardReport, 'shard' | 'seconds'> {
  readonly failed: boolean;
  /** What a repair may provide. */
  readonly misses: readonly Difference[];
  /** What no repair provides. */
  readonly withheld: readonly Difference[];
  /** Why it may have a further miss: the subject of an `incomplete` observation, `unrecorded`, or `remote` for a path on a network drive. */
  readonly gap: string | undefined;
}

export function isMarked({ misses }: CheckedShard): boolean {
  return misses.length > 0;
}

/** Whether there is something to say of a shard. */
export function isRemarkable(shard: CheckedShard): boolean {
  return isMarked(shard) || shard.withheld.length > 0 || shard.gap !== undefined;
}
