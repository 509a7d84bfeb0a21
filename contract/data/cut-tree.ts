import { MAX_BUNDLE_PARTS, MAX_PART_FOLDER_LENGTH } from '../jobs/process-fields.ts';
import { MIB } from '../primitives.ts';
import { linkProblem } from '#runtime/files/relative-path.ts';

/**
 * Cuts a tree into parts, so that a change of the tree changes few of them. The heaviest part is split again and again between the items of
 * its outermost folder, before the name with the lowest hash. So the parts of a folder do not depend on its name or place. The cuts decide
 * the keys of `cache`, so keep the rule as it is. The Python client has the same rule (`_bundles.py`).
 */

/** A lighter part is not split. A heavier file or folder is first separated from its light neighbours, which are edited more often. */
const PART_WEIGHT = MIB;
/** Added to an entry's size in bytes, for the cost of creating it. */
const ENTRY_WEIGHT = 1024;

interface SizedEntry {
  readonly path: string;
  readonly size?: number;
  /** Of a symbolic link. */
  readonly target?: string;
}

/** Entries whose paths are relative to `folder`, which is '' for the root. */
export interface CutPart<Entry> {
  readonly folder: string;
  readonly entries: Entry[];
}

/** FNV-1a, mixed once more so that numbered names get unrelated values. */
function hashOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  return Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35) >>> 0;
}

/** The length of the innermost folder that has both paths, with its final slash. */
function sharedLength(a: string, b: string): number {
  let length = 0;
  for (let at = 0; at < a.length && a[at] === b[at]; at++) if (a[at] === '/') length = at + 1;
  return length;
}

/** The parts of entries that are sorted by path, in that order. A small tree is one part, at the root. */
export function cutEntries<Entry extends SizedEntry>(entries: readonly Entry[], maxParts = MAX_BUNDLE_PARTS): CutPart<Entry>[] {
  const pathAt = (n: number): string => entries[n]?.path ?? '';
  const shared = entries.map(({ path }, n) => sharedLength(pathAt(n - 1), path));
  const sums = [0];
  for (const { size = 0 } of entries) sums.push((sums.at(-1) ?? 0) + ENTRY_WEIGHT + size);
  const weightOf = (start = 0, end = 0): number => (sums[end] ?? 0) - (sums[start] ?? 0);

  function cutOf(start: number, end: number): number {
    const length = sharedLength(pathAt(start), pathAt(end - 1));
    const items = [start];
    for (let n = start + 1; n < end; n++) if (shared[n] === length) items.push(n);
    const isHeavy = (item: number): boolean => weightOf(items[item], items[item + 1] ?? end) > PART_WEIGHT;
    const candidates = items.slice(1).map((at, before) => {
      const [name = ''] = pathAt(at).slice(length).split('/', 1);
      return { at, rank: hashOf(name) + (isHeavy(before) === isHeavy(before + 1) ? 2 ** 32 : 0) };
    });
    return candidates.reduce((a, b) => (b.rank < a.rank ? b : a)).at;
  }

  const rangeOf = (start: number, end: number) => ({ start, end, weight: end - start < 2 ? 0 : weightOf(start, end) });
  const ranges = [rangeOf(0, entries.length)];
  while (ranges.length < maxParts) {
    const heaviest = ranges.reduce((a, b) => (b.weight > a.weight ? b : a));
    if (heaviest.weight <= PART_WEIGHT) break;
    const cut = cutOf(heaviest.start, heaviest.end);
    ranges.splice(ranges.indexOf(heaviest), 1, rangeOf(heaviest.start, cut), rangeOf(cut, heaviest.end));
  }
  return ranges.length === 1 ? [{ folder: '', entries: [...entries] }] : ranges.map(({ start, end }) => partOf(entries.slice(start, end)));
}

/** Chooses the innermost folder that has all entries and the targets of their links. */
function partOf<Entry extends SizedEntry>(entries: readonly Entry[]): CutPart<Entry> {
  const first = entries[0]?.path ?? '';
  let length = sharedLength(first, entries.at(-1)?.path ?? '');
  const leadsOut = ({ path, target }: Entry): boolean => target !== undefined && linkProblem(path.slice(length), target) !== null;
  while (length > 0 && (length - 1 > MAX_PART_FOLDER_LENGTH || entries.some(leadsOut))) length = first.lastIndexOf('/', length - 2) + 1;
  return {
    folder: first.slice(0, Math.max(0, length - 1)),
    entries: entries.map((entry) => ({ ...entry, path: entry.path.slice(length) })),
  };
}
