import { followLinks, type InputLinks } from '#contract/data/input-links.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { MAX_ROW_BYTES } from '#contract/jobs/shard-table.ts';
import { ifPossible } from '#runtime/errors.ts';
import { lstatSync, path, readlinkSync, system } from '#runtime/files/file-platform.ts';

import { isCapturedInAdvance } from './capture-obstacle.ts';
import type { FoundFile } from './found-file.ts';
import type { Packing } from './packing.ts';
import type { ShardItem } from './shard-folders.ts';

/** The other half of a row is for the values of further sources. */
const MAX_LINKS_BYTES = MAX_ROW_BYTES / 2;

/** Adds the links that lead to each item's files, if the job's shards work at this machine's paths. */
export function withLinks({ folder, options }: Packing, job: FileWork, items: readonly ShardItem[]): readonly ShardItem[] {
  if (system === 'win32' || (options.startsLikeUser !== true && !isCapturedInAdvance(job))) return items;
  const targets = new Map<string, string | undefined>();
  function targetOf(step: string): string | undefined {
    const read = (): string | undefined => (lstatSync(step).isSymbolicLink() ? readlinkSync(step) : undefined);
    if (!targets.has(step)) targets.set(step, ifPossible(read));
    return targets.get(step);
  }
  const mayBeLinked = (file: FoundFile): boolean => (file.isLink ?? file.isFolder) || file.location !== path.join(folder, file.path);

  function linksOf(item: ShardItem): InputLinks | undefined {
    const links = new Map<string, string>();
    const note = (step: string): string | undefined => {
      const target = targetOf(step);
      if (target !== undefined) links.set(step, target);
      return target;
    };
    for (const file of [item, ...(item.tree?.files ?? [])].filter(mayBeLinked))
      // A match outside the project has another path in its shard.
      if (followLinks(path.join(folder, file.path), note) !== followLinks(file.location, targetOf)) return undefined;
    if (links.size === 0) return undefined;
    return Buffer.byteLength(JSON.stringify([...links])) > MAX_LINKS_BYTES ? [] : [...links];
  }

  return items.map((item) => {
    const links = linksOf(item);
    return links === undefined ? item : { ...item, links };
  });
}
