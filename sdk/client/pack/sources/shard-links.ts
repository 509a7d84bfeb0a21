import { followLinks } from '#contract/data/input-links.ts';
import { CAPTURED_ROOT } from '#contract/environments/capture.ts';
import { ifPossible } from '#runtime/errors.ts';
import { lstatSync, path, readlinkSync, system } from '#runtime/files/file-platform.ts';

import type { FoundFile } from '../found-file.ts';
import type { Packing } from '../packing.ts';
import type { ShardItem } from '../shard-folders.ts';

/** Half of `MAX_ROW_BYTES`. The other half is for the values of further sources. */
const MAX_LINKS_BYTES = 128 * 1024;

/** Adds the links that lead to each item's files, and those of its folder that its file set cannot hold. */
export function withLinks({ folder, times }: Packing, items: readonly ShardItem[]): readonly ShardItem[] {
  if (system === 'win32') return items;
  const targets = new Map<string, string | undefined>();
  function targetOf(step: string): string | undefined {
    const read = (): string | undefined => (lstatSync(step).isSymbolicLink() ? readlinkSync(step) : undefined);
    if (!targets.has(step)) targets.set(step, ifPossible(read));
    return targets.get(step);
  }
  const mayBeLinked = (file: FoundFile): boolean => (file.isLink ?? file.isFolder) || file.location !== path.join(folder, file.path);

  function linksOf(item: ShardItem): Map<string, string> {
    const links = new Map<string, string>();
    function note(step: string): string | undefined {
      const target = targetOf(step);
      if (target !== undefined) links.set(step, target);
      return target;
    }
    if (!mayBeLinked(item)) return links;
    const placed = path.join(folder, item.path);
    const real = followLinks(item.location, targetOf) ?? placed;
    // A match outside the project has another path in its shard, from which its link must lead to the same file.
    if (followLinks(placed, note) !== real) return new Map(item.isLink ? [[placed, real]] : []);
    for (const file of item.tree?.files ?? []) if (file.isLink) followLinks(file.location, note);
    for (const location of item.tree?.outerLinks ?? []) followLinks(location, note);
    return links;
  }

  return items.map((item) => {
    const links = [...linksOf(item)];
    if (links.length === 0) return item;
    for (const [link] of links) times.set(CAPTURED_ROOT + link, lstatSync(targets.get(link) ? link : item.location).mtimeMs);
    return { ...item, links: Buffer.byteLength(JSON.stringify(links)) > MAX_LINKS_BYTES ? [] : links };
  });
}
