import { homedir } from 'node:os';
import path from 'node:path';

import { shellWord } from '#runtime/os/shell-word.ts';

import { fixingOptions, MAX_NAMED_FILES } from '../missed/fixing-options.ts';
import type { Missed } from '../missed/miss.ts';
import { counted, listed } from '../pack/amounts.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { tryNext } from './capture-list.ts';
import { shortPath } from './capture-summary.ts';
import { type CheckedShard, type Difference, isMarked } from './checked-shard.ts';
import type { UserDisk } from './user-disk.ts';

/** Says how shards differed from the local command, and which options repair that. */

const GAPS: Readonly<Record<string, string>> = {
  bound: 'used too many paths',
  device: 'made a hard link or a search that cannot cross the top of the project, which is a file system of its own',
  hidden: 'had a process that could not be watched',
  link: 'had a copy of its input in place of a link',
  java: 'listed /tmp from Java, whose libraries delete their old files there',
  modules: 'lacked a folder of PYTHONPATH, from which its sources import nothing',
  name: 'used a path that cannot be reported',
  remote: 'looked for a path on one of your network drives',
  repository: 'ran git without GIT_DISCOVERY_ACROSS_FILESYSTEM=1, so it could not find the repository above the project',
  resumed: 'continued from a checkpoint',
  saved: 'lacked a file that has been saved since the submission',
  silent: 'read a standard input that is open but has no data yet; --stdin waits for its end',
  sources: 'used too many source files to search them all for withheld variables and missing packages',
  unrecorded: 'ran on a machine that cannot watch commands, or a restart lost the record',
};

const DIFFERENCES: Readonly<Record<Difference['kind'], (names: string, origin: JobOrigin) => string>> = {
  entry: (names) => `lacked ${names}`,
  listing: (names) => `listed ${names} without some entries`,
  software: (names, { software }) => `ran ${software === 'image' ? 'in an image' : 'on a machine'} without ${names}`,
  input: () => 'read the standard input, which was not sent',
  terminal: () => 'waited for input from your terminal',
  secret: (names) => `tried to read ${names}, which was withheld because it looks secret`,
  unreadable: (names) => `looked for ${names}, which you may not read`,
  misnamed: (names) => `listed a folder without ${names}, whose name is not UTF-8 and cannot be sent`,
  excluded: (names) => `looked for ${names}, which --exclude matches by name outside the project`,
  beside: (names) => `lacked ${names} beside the copy of its input`,
  connection: (names) => `could not connect to ${names}, because the job has no network`,
  variable: (names) => `needed the variable ${names}, which was withheld`,
  untouched: () => 'never opened the file of --each, because the command does not name it',
};

/** What else the user can do than to add the options that send it. */
const ALTERNATIVES: Readonly<Partial<Record<Difference['kind'], string>>> = {
  software: 'If the command does not need that software, use --clean, with --env for each of your variables that it needs',
  input: 'If the command needs no input, run it with < /dev/null',
  terminal:
    'Pipe the input to the command and add --stdin, or run it with < /dev/null if it needs none. A program that asks on /dev/tty needs its answer as an option or a variable',
  secret: 'A file that you send is readable on the grid’s machines; --exclude hides it from the command instead',
  unreadable: '--exclude hides it from the command',
  excluded: 'To exclude only in the project, start the pattern with /. To hide this path too, give it to --exclude',
  connection: 'Shards cannot reach the servers on your own loopback or sockets; --clean accepts a connection that fails',
  untouched: 'Put {file} into the command',
};

/** The advice that comes last, because the user must choose. */
function choicesFor(differences: readonly Difference[], { root }: JobOrigin): string[] {
  const namesOf = (wanted: Difference['kind']): string[] => [
    ...new Set(differences.flatMap(({ kind, location }) => (kind === wanted ? location : []))),
  ];
  const flags = (flag: string, values: readonly string[]): string => values.map((value) => `${flag} ${shellWord(value)}`).join(' ');
  const patternOf = (location: string): string =>
    path
      .relative(root, location)
      .replaceAll(/[\\*?[\]!]/g, '\\$&')
      .replaceAll(/\ufffd+/g, '*');
  const patterns = namesOf('misnamed').slice(0, MAX_NAMED_FILES).map(patternOf);
  const variables = namesOf('variable');
  return [
    patterns.length === 0 ? [] : `Rename it, or hide it from the command with ${flags('--exclude', patterns)}`,
    variables.length === 0
      ? []
      : [
          `If the command does not need it, start with env ${flags('-u', variables)} corpgrid`,
          `Otherwise add ${flags('--env', variables)} for an ordinary value; store a credential with \`corpgrid secrets set\`, and add ${flags('--secret', variables)}`,
        ],
  ].flat();
}

function who(shards: readonly CheckedShard[]): string {
  return `shard ${shards[0]?.shard}${shards.length > 1 ? ` and ${counted(shards.length - 1, 'other')}` : ''}`;
}

const differencesOf = ({ misses, withheld }: CheckedShard): Difference[] => [...misses, ...withheld];

/** What these shards have lacked, as one sentence without its end. */
export function describeMarks(shards: readonly CheckedShard[], origin: JobOrigin): string {
  const { root } = origin;
  const nameOf = (location: string): string => (location === root ? '.' : shortPath(location, { workdir: root, home: homedir() }));
  const clauses = Object.entries(DIFFERENCES).flatMap(([kind, text]) => {
    const ofKind = (shard: CheckedShard): string[] => differencesOf(shard).flatMap((each) => (each.kind === kind ? each.location : []));
    const affected = shards.filter((shard) => ofKind(shard).length > 0);
    return affected.length === 0
      ? []
      : `${who(affected)} ${text(listed([...new Set(affected.flatMap(ofKind))].map(nameOf), MAX_NAMED_FILES), origin)}`;
  });
  return clauses.join('; ');
}

/** For marked shards, it also chooses the next run's trial. `obstacle` says why they were not repaired. */
export function describeChecks(shards: readonly CheckedShard[], origin: JobOrigin, disk: UserDisk, obstacle?: string): Missed {
  const notes = Array.from(
    Map.groupBy(shards, ({ gap }) => gap),
    ([gap, own]) => (gap === undefined ? [] : `not checked: ${who(own)} ${GAPS[gap] ?? 'has an incomplete record'}`),
  ).flat();
  if (notes.length > 0 && origin.scope !== undefined) notes.push(...(origin.leftOut ?? []));
  const input = origin.recipe?.options.inputView;
  if (input?.hasUnsentInput && input.inputType !== undefined && shards.some(({ gap }) => gap === 'unrecorded'))
    notes.push('the standard input was not sent; if the command reads it, add --stdin');
  const isRestored = (name: string): boolean =>
    origin.outerLinks?.some((link) => pathBelow(link, path.join(origin.root, name)) !== null) === true;
  const copies = origin.scope === 'user' ? (origin.copies ?? []).filter((name) => !isRestored(name)) : [];
  if (copies.length > 0) notes.push(`not checked: --input or --output has followed a link, so the shards had a copy of ${listed(copies)}`);
  const differences = [...new Set(shards.flatMap(differencesOf))];
  if (differences.length === 0) return { warnings: [], notes };
  const next = shards.find(isMarked)?.shard;
  if (next !== undefined && origin.captureList !== undefined) tryNext(origin.captureList, next, origin.packedAt);
  const options = fixingOptions(differences, origin, disk);
  const sentences = [
    `the result is not the local one: ${describeMarks(shards, origin)}`,
    obstacle === undefined || next === undefined ? [] : `The shards were not repeated, because ${obstacle}`,
    [...new Set(differences.map(({ kind }) => kind))].flatMap((kind) => ALTERNATIVES[kind] ?? []),
    options.length === 0 ? [] : `Add ${options.join(' ')}`,
    choicesFor(differences, origin),
  ];
  return { warnings: [sentences.flat().join('. ')], notes };
}
