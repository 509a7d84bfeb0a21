import { homedir } from 'node:os';
import path from 'node:path';

import { type JobObservation, type JobWatchRecord, recordNotes } from '#contract/agent/watch-record.ts';
import { ifPossible } from '#runtime/errors.ts';
import type { Mounts } from '#runtime/os/mounts.ts';
import { programDigest } from '#runtime/os/program-digest.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

import { searchedFolders } from '../installed/locate-program.ts';
import { listed } from '../pack/amounts.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { adviseOnMisses, describeMisses, mayBring } from './describe-misses.ts';
import { MissFinder, SYSTEM_PATH } from './find-misses.ts';
import { omissionFinder } from './left-out.ts';
import { LocalDisk } from './local-disk.ts';
import type { Missed, Surroundings } from './miss.ts';
import { timeZoneNotes, variableWarnings } from './unsent-settings.ts';

export interface Compared extends Missed {
  /** Further notes, which a run does not print. */
  readonly details?: readonly string[];
  /** A warning recommends `--capture`. */
  readonly needsCapture?: true;
}

export function withDetails({ warnings, notes, details = [] }: Compared): Missed {
  return { warnings, notes: [...details, ...notes] };
}

interface Machine {
  readonly home?: string;
  readonly mounts?: Mounts;
  readonly variables?: Readonly<Record<string, string | undefined>>;
}

/**
 * Compares the record of the files and programs that a job's shards looked for with this machine. The comparison only reads the user's files,
 * and its result stays on this machine. Captured jobs have ../capture/check-shards.ts instead.
 */
export function compareRecord(record: JobWatchRecord, origin: JobOrigin, machine: Machine = {}): Compared {
  const { home = homedir(), mounts, variables = process.env } = machine;
  const disk = new LocalDisk(origin.root, mounts);
  const around = { origin, disk, home, omissionOf: omissionFinder(origin, disk) };
  const finder = new MissFinder(record.observations, around);
  const misses = finder.all();
  const likely = misses.filter(({ isDoubtful }) => !isDoubtful);
  const doubtful = misses.filter(({ isDoubtful }) => isDoubtful);
  const unchecked = finder.onNetwork();
  const advice = likely.length === 0 ? undefined : adviseOnMisses(likely, around);
  const details = describeMisses([...(advice?.hasMore === true ? likely : []), ...doubtful], around).map(printable);
  return {
    ...(details.length > 0 && { details }),
    ...(advice?.needsCapture === true && { needsCapture: true }),
    warnings: [...(advice === undefined ? [] : [advice.text]), ...variableWarnings(record.observations, around)].map(printable),
    notes: [
      ...(unchecked.length === 0 ? [] : [`the shards did not find ${listed(unchecked)}. Paths on a network drive are not compared`]),
      ...otherPrograms(record.observations, around, searchedFolders(variables)),
      ...timeZoneNotes(record.observations, around),
      ...recordNotes(record),
    ].map(printable),
  };
}

export function printable(text: string): string {
  return text.replaceAll(/[\p{C}\p{Zl}\p{Zp}]/gu, '\ufffd');
}

function otherPrograms(observations: readonly JobObservation[], { disk, origin }: Surroundings, searched: readonly string[]): string[] {
  const differing = new Map<string, JobObservation>();
  for (const observation of observations) {
    const { kind, subject, detail } = observation;
    if (kind !== 'started' || !/^[\w+./-]+$/.test(subject) || subject.includes('..')) continue;
    const candidates = subject.includes('/')
      ? [subject].filter((name) => SYSTEM_PATH.test(name))
      : searched.map((folder) => path.resolve(folder, subject));
    const location = candidates.find((each) => disk.find(each)?.stats.isFile() === true);
    if (location === undefined || differing.has(location)) continue;
    if ((ifPossible(() => programDigest(location)) ?? detail) !== detail) differing.set(location, observation);
  }
  // Shells and the tools of scripts differ between any two distributions, so they come last.
  const locations = [...differing.keys()].sort((a, b) => Number(SCRIPT_TOOL.test(a)) - Number(SCRIPT_TOOL.test(b)));
  const first = differing.get(locations[0] ?? '');
  if (first === undefined) return [];
  const option = origin.mayCapture === true ? '--capture' : `--bring ${shellWord(first.subject)}`;
  const fix = mayBring(origin) ? `${option} sends yours` : '--conda chooses a version';
  return [
    `shard ${first.shard} ran its machine’s ${first.subject}, which differs from your ${locations[0]}; ${fix}${also(locations.slice(1))}`,
  ];
}

const SCRIPT_TOOL = /\/((ba|da)?sh|env|cat|ls|cp|mv|rm|mkdir|basename|dirname|readlink|uname|expr|grep|sed|awk|tr|cut|head|tail|sleep)$/;

function also(locations: readonly string[]): string {
  return locations.length === 0 ? '' : `. Also different: ${listed(locations.map((location) => path.basename(location)))}`;
}
