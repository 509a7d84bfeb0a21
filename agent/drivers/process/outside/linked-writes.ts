import { lstatSync, type Stats } from 'node:fs';
import { posix as path } from 'node:path';

import type { TreeFiles } from '#agent/sandbox/process-tree.ts';
import { OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import { declaredBy } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { literalOf, patternsBehind } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { CapturedLayers } from '../captured-layers.ts';
import { walkFolder } from '../walk-folder.ts';
import { CACHE_TAGS } from '../working-directory.ts';
import { CACHE_FOLDER, leadsToUser } from './outer-writes.ts';
import { presentLinksOf } from './shared-links.ts';

/** Finds the outputs that a command has written through a link which leads out of its working directory. No search collects them. */

interface LinkedWrites {
  /** Its path in the working directory. */
  readonly link: string;
  /** The user has the link. Otherwise the command has made it. */
  readonly isInput: boolean;
  /** The absolute paths of the files. */
  readonly locations: string[];
}

/** Each file and link at or below a path on the disk, by the rest of its path. */
async function leavesAt(top: string): Promise<Map<string, Stats>> {
  const leaves = new Map<string, Stats>();
  const stats = ifPossible(() => lstatSync(top));
  if (stats?.isFile()) leaves.set('', stats);
  if (stats?.isDirectory())
    await walkFolder(top, (name, found) => {
      if (found.isFile() || found.isSymbolicLink()) leaves.set(`/${Buffer.from(name, 'latin1').toString()}`, found);
      return true;
    });
  return leaves;
}

/** Without patterns, or with `.`, every file is an output unless it is hidden or in a cache. */
const isVisible = (name: string): boolean => name.split('/').every((part) => !part.startsWith('.') && !CACHE_FOLDER.test(part));

/** Returns those of the first such link. @param isGiven whether a file is as the command got it, or is collected in another way */
export async function writesBehindLinks(
  files: TreeFiles,
  captured: CapturedLayers,
  isGiven: (location: string, stats: Stats) => boolean,
  patterns: readonly string[],
): Promise<LinkedWrites | undefined> {
  const { workdir, outside, changes } = files;
  const { links, view } = captured;
  const { realOf } = presentLinksOf(files, captured);
  const given = new Set(links.entries.flatMap((entry) => (entry.type === 'link' ? entry.path : [])));
  // The search for outputs refuses a link of the command, unless only a wildcard leads through it.
  const written = patterns.some((pattern) => pattern.includes('/')) ? await leavesAt(changes ?? workdir) : [];
  const made = [...written].flatMap(([name, stats]) => (stats.isSymbolicLink() ? name.slice(1) : []));
  const named = patterns.filter((pattern) => literalOf(pattern) !== '');
  const isDeclared = declaredBy(named);
  const isSwept = (name: string): boolean => (patterns.length === 0 || named.length < patterns.length) && isVisible(name);
  const leavesByEnd = new Map<string, Map<string, Stats>>();
  for (const link of new Set([...given, ...made])) {
    if (!isSwept(link) && !isDeclared(link) && patternsBehind(named, link).length === 0) continue;
    const end = realOf(path.join(view.workdir, link));
    if (end === undefined || leadsToUser([end], view.workdir)) continue;
    const leaves = leavesByEnd.get(end) ?? (await leavesAt(`${outside}${end}`));
    leavesByEnd.set(end, leaves);
    const isInCache = (rest: string): boolean =>
      ['', ...parentsOf(rest)].some((folder) => CACHE_TAGS.values().some((tag) => leaves.has(`${folder}/${tag}`)));
    const locations = [...leaves].flatMap(([rest, stats]) => {
      const location = path.join(end, rest);
      const isOutput = isDeclared(link + rest) || (isSwept(link + rest) && !isInCache(rest));
      const isCollected = view.hasOuterOutputs === true && isDeclared(OUTER_OUTPUTS + location);
      return isOutput && !isCollected && !isGiven(location, stats) ? location : [];
    });
    if (locations.length > 0) return { link, isInput: given.has(link), locations: locations.sort() };
  }
  return undefined;
}
