import { MAX_BUNDLE_PARTS } from '#contract/jobs/process-fields.ts';
import { MIB } from '#contract/primitives.ts';

import { byPath } from './walk-files.ts';
import type { Tree } from './walk-tree.ts';

/**
 * Cuts a tree into parts, so that a change of the tree changes few of them. The heaviest part is split again and again, before the entry
 * whose path has the lowest hash. The cuts depend only on paths and sizes. They decide the keys of `cache`, so keep the rule as it is.
 */

/** A lighter part is not split. A heavier file is first separated from its small neighbours, which are edited more often. */
const PART_WEIGHT = MIB;
/** Added to an entry's size in bytes, for the cost of creating it. */
const ENTRY_WEIGHT = 1024;

interface Range {
  readonly start: number;
  readonly end: number;
  /** 0 for a single entry, which cannot be split. */
  readonly weight: number;
}

/** FNV-1a, mixed once more so that numbered names get unrelated values. */
function hashOf(path: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < path.length; at++) hash = Math.imul(hash ^ path.charCodeAt(at), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  return Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35) >>> 0;
}

/** The parts in the order of their paths. A small tree is one part. */
export function cutTree({ files, others }: Tree): Tree[] {
  return cutEntries([...files, ...others].sort(byPath)).map((own) => ({
    files: own.filter((entry) => 'size' in entry),
    others: own.filter((entry) => 'type' in entry),
  }));
}

/** As `cutTree`, for entries that are sorted by path. */
export function cutEntries<Entry extends { readonly path: string; readonly size?: number }>(entries: readonly Entry[]): Entry[][] {
  const weights = entries.map(({ size = 0 }) => ENTRY_WEIGHT + size);
  const isLarge = (n: number): boolean => (weights[n] ?? 0) > PART_WEIGHT;
  const ranks = entries.map(({ path }, n) => hashOf(path) + (isLarge(n) === isLarge(n - 1) ? 2 ** 32 : 0));
  const rangeOf = (start: number, end: number): Range => ({
    start,
    end,
    weight: end - start < 2 ? 0 : weights.slice(start, end).reduce((sum, weight) => sum + weight),
  });

  const ranges = [rangeOf(0, entries.length)];
  while (ranges.length < MAX_BUNDLE_PARTS) {
    const heaviest = ranges.reduce((a, b) => (b.weight > a.weight ? b : a));
    if (heaviest.weight <= PART_WEIGHT) break;
    let cut = heaviest.start + 1;
    for (let n = cut; n < heaviest.end; n++) if ((ranks[n] ?? 0) < (ranks[cut] ?? 0)) cut = n;
    ranges.splice(ranges.indexOf(heaviest), 1, rangeOf(heaviest.start, cut), rangeOf(cut, heaviest.end));
  }
  return ranges.map(({ start, end }) => entries.slice(start, end));
}
