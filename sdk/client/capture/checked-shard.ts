import type { ShardReport } from '#contract/api/shard-reports.ts';

/** What check-shards.ts has found. */

export interface Difference {
  /**
   * `entry`: the shard lacked it. `listing`: it lacked entries of this folder. `remote`: it is on a network drive, and was not compared.
   * `beside`: it is beside the original of the shard's own file. `results`: the shard has created a folder in which the user has earlier downloads.
   * `software`: its machine lacks this program, library or package. `input`: it read the standard input, which was not sent.
   * `connection`, `variable`: it needed this address or this withheld variable. `untouched`: it has ignored its own file.
   */
  readonly kind:
    | 'entry'
    | 'listing'
    | 'software'
    | 'input'
    | 'remote'
    | 'secret'
    | 'unreadable'
    | 'beside'
    | 'results'
    | 'connection'
    | 'variable'
    | 'untouched';
  /** The real path, and the one that the shard has reported, which may lead through links that it lacked. */
  readonly location: string;
  readonly named: string;
}

export interface CheckedShard extends Pick<ShardReport, 'shard' | 'seconds'> {
  readonly failed: boolean;
  /** What a repair may provide. */
  readonly misses: readonly Difference[];
  /** What no repair provides. */
  readonly withheld: readonly Difference[];
  /** Why its record may lack a miss: the subject of an `incomplete` observation, or `unrecorded`. */
  readonly gap: string | undefined;
  /** Its stored record is from version 0.4.0, and has no listings. */
  readonly isPartial: boolean;
}

export function isMarked({ misses, gap }: CheckedShard): boolean {
  return misses.length > 0 || gap !== undefined;
}
