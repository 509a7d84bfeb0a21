import { homedir } from 'node:os';
import path from 'node:path';

import { groupBy } from '#contract/group-by.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

import { sharedReason } from '../installed/installation-folder.ts';
import { contentsOf, MAX_NAMED_FILES, MAX_OPTIONS } from '../missed/describe-misses.ts';
import type { Missed } from '../missed/miss.ts';
import { counted, listed } from '../pack/amounts.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { readCaptureList, tryNext } from './capture-list.ts';
import { shortPath } from './capture-summary.ts';
import { type CheckedShard, type Difference, isMarked } from './checked-shard.ts';
import type { UserDisk } from './user-disk.ts';

/** Says how captured shards differed from the user's disk, and which options repair that. */

const GAPS: Readonly<Record<string, string>> = {
  bound: 'used too many paths to check them all',
  hidden: 'had a process that could not be watched',
  name: 'used a path that cannot be reported',
  resumed: 'continued from a checkpoint, and the work before that was not checked',
  unrecorded: 'was not watched, or a restart lost the record',
};

export const INSTEAD_OF_EACH = 'so the results may differ from a local run. Put the paths into a table, instead of using --each';

const MISSES = {
  entry: (names: string) => `looked for ${names}, which the capture lacks`,
  listing: (names: string) => `listed ${names} without some entries`,
  remote: (names: string) => `did not find ${names} on a network drive, which is not compared`,
  secret: (names: string) =>
    `tried to read ${names}, which was withheld because it looks secret. If the program needs credentials, use --secret`,
  beside: (names: string) => `lacked ${names} beside the copy of its file, ${INSTEAD_OF_EACH}`,
  results: (names: string) => `created ${names} as a new folder, without the results of earlier jobs that you have there`,
  unreadable: (names: string) => `looked for ${names}, which you may not read, and which was not sent`,
};

function who(shards: readonly CheckedShard[]): string {
  return `shard ${shards[0]?.shard}${shards.length > 1 ? ` and ${counted(shards.length - 1, 'other')}` : ''}`;
}

/** One clause for each kind of the differences that `pick` returns. */
function clausesOf(shards: readonly CheckedShard[], pick: (shard: CheckedShard) => readonly Difference[], { root }: JobOrigin): string[] {
  return Object.entries(MISSES).flatMap(([kind, text]) => {
    const ofKind = (shard: CheckedShard): string[] => pick(shard).flatMap((each) => (each.kind === kind ? each.location : []));
    const affected = shards.filter((shard) => ofKind(shard).length > 0);
    const names = [...new Set(affected.flatMap(ofKind))].map((location) =>
      location === root ? '.' : shortPath(location, { workdir: root, home: homedir() }),
    );
    return affected.length === 0 ? [] : `${who(affected)} ${text(listed(names, MAX_NAMED_FILES))}`;
  });
}

/** What marked shards have lacked, as one sentence without its end. */
export function describeMarks(marked: readonly CheckedShard[], origin: JobOrigin): string {
  const gaps = Array.from(
    groupBy(marked, ({ gap }) => gap),
    ([gap, shards]) => (gap === undefined ? [] : `${who(shards)} ${GAPS[gap] ?? 'has an incomplete record'}`),
  );
  return [...clausesOf(marked, ({ misses }) => misses, origin), ...gaps.flat()].join('; ');
}

/** The `--input` options that send what the shards have missed: for each path its folder, or else the path itself. */
function optionsFor(marked: readonly CheckedShard[], origin: JobOrigin, disk: UserDisk): string[] {
  const known = new Map<string, boolean>();
  // No machine has chosen these folders, so they may be hidden.
  const used = (origin.captureList === undefined ? undefined : readCaptureList(origin.captureList))?.used ?? [];
  const hasUsedFile = (folder: string): boolean => used.some((each) => path.dirname(each) === folder && disk.find(each)?.stats.isFile());
  function mayBeSent(location: string): boolean {
    const isAllowed = (): boolean =>
      disk.find(location) !== undefined &&
      sharedReason(location) === undefined &&
      ((pathBelow(origin.root, location) === null && hasUsedFile(location)) ||
        contentsOf(location, { origin: { ...origin, mayCapture: false }, disk, home: homedir() }) !== null);
    if (!known.has(location)) known.set(location, isAllowed());
    return known.get(location) === true;
  }
  const misses = [...new Set(marked.flatMap((shard) => shard.misses))].filter(({ kind }) => kind !== 'remote');
  const candidates = ({ location }: Difference): string[] =>
    disk.find(location)?.stats.isDirectory() === true ? [location] : [path.dirname(location), location];
  let chosen = [...new Set(misses.flatMap((miss) => candidates(miss).find(mayBeSent) ?? []))];
  // Each shard may have a folder of its own.
  for (let count = Infinity; chosen.length > MAX_NAMED_FILES && chosen.length < count;) {
    count = chosen.length;
    const parents = [...new Set(chosen.map((location) => (mayBeSent(path.dirname(location)) ? path.dirname(location) : location)))];
    if (parents.length < count) chosen = parents;
  }
  const first = chosen.slice(0, MAX_OPTIONS);
  return first
    .filter((location) => !first.some((other) => pathBelow(other, location)))
    .map((location) => `--input ${shellWord(pathBelow(origin.folder, location)?.replace(/^-/, './-') ?? location)}`);
}

/** For marked shards, it also chooses the next run's trial. `obstacle` says why they were not repaired. */
export function describeChecks(shards: readonly CheckedShard[], origin: JobOrigin, disk: UserDisk, obstacle?: string): Missed {
  const marked = shards.filter(isMarked);
  const next = marked.find(({ misses, gap }) => misses.length > 0 || gap === 'bound')?.shard;
  const isTriedNext = next !== undefined && origin.captureList !== undefined && tryNext(origin.captureList, next, origin.packedAt);
  const options = optionsFor(marked, origin, disk);
  const sentences = [
    `${describeMarks(marked, origin)}, so the results may differ from a local run`,
    obstacle === undefined ? [] : `They were not repeated, because ${obstacle}`,
    isTriedNext ? `The next run with --capture tries shard ${next}` : [],
    options.length === 0 ? [] : `Add ${options.join(' ')}`,
  ];
  const partial = shards.filter(({ isPartial }) => isPartial);
  const matters = ({ failed }: CheckedShard, { kind, location }: Difference): boolean =>
    kind === 'beside' || (kind === 'secret' && (failed || pathBelow(origin.root, location) !== null));
  const withheld = (isWarning: boolean): string[] =>
    clausesOf(shards, (shard) => shard.withheld.filter((each) => matters(shard, each) === isWarning), origin);
  return {
    warnings: [
      marked.length === 0 ? [] : sentences.flat().join('. '),
      withheld(true),
      partial.length === 0
        ? []
        : `${who(partial)} ran with version 0.4.0 of the agent or the CLI, and so the job was checked only in part: a listed folder may have lacked entries`,
    ].flat(),
    notes: withheld(false),
  };
}
