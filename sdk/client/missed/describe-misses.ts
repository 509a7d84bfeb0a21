import path from 'node:path';

import { mountPointOf } from '#contract/data/outer-inputs.ts';
import { groupBy } from '#contract/group-by.ts';
import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

import { isPackageFile, isSecretPath, startOf } from '../file-rules/secrets.ts';
import { counted, listed } from '../pack/amounts.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import type { LocalFile } from './local-disk.ts';
import type { Miss, Surroundings } from './miss.ts';

/** Describes the local files that shards looked for but did not have: why they were not sent, and which options send them. */

export const MAX_NAMED_FILES = 8;
/** The warning of a run names the files of this many causes. */
const MAX_CAUSES = 2;
export const MAX_OPTIONS = 32;
/** A larger folder is not searched for secrets, and so is not recommended. */
const MAX_FOLDER_ENTRIES = 50_000;
/** A larger folder is recommended only if many of its files were missed. */
const MAX_FOLDER_BYTES = 10_240 * MIB;

interface Explained {
  readonly miss: Miss;
  /** The text that follows the names of the files. */
  readonly cause: string;
  /** The local paths that `--input` can send: a folder with the file, and else the file alone. */
  readonly inputs?: readonly string[];
  /** Only `--capture` puts the file at its path. */
  readonly needsCapture?: boolean;
}

/** One sentence for each cause. */
export function describeMisses(misses: readonly Miss[], surroundings: Surroundings): string[] {
  return groupsOf(misses, surroundings).map(({ text }) => text);
}

/** The one warning about these files, with the options that send them. `hasMore` says that it leaves some causes out. */
export function adviseOnMisses(
  misses: readonly Miss[],
  surroundings: Surroundings,
): { readonly text: string; readonly hasMore: boolean; readonly needsCapture: boolean } {
  const groups = groupsOf(misses, surroundings);
  const further = groups.slice(MAX_CAUSES).flatMap(({ group }) => group).length;
  const texts = groups.slice(0, MAX_CAUSES).map(({ text }) => text);
  if (further > 0) texts.push(`\`corpgrid jobs JOB\` names ${counted(further, 'further file')}`);
  const options = optionsFor(
    groups.flatMap(({ group }) => group),
    surroundings,
  );
  const advice = options.length === 0 ? '' : `. Add ${options.join(' ')}`;
  return { text: texts.join('; ') + advice, hasMore: further > 0, needsCapture: options.includes('--capture') };
}

function groupsOf(misses: readonly Miss[], surroundings: Surroundings): { readonly group: readonly Explained[]; readonly text: string }[] {
  const groups = groupBy(
    misses.map((miss) => explain(miss, surroundings)),
    ({ miss, cause }) => `${miss.observation.kind} ${cause}`,
  );
  return Array.from(groups.values()).flatMap((group) => {
    const [first] = group;
    if (first === undefined) return [];
    const { kind, shard } = first.miss.observation;
    const names = listed(
      group.map(({ miss: { name, stats } }) => (stats.isDirectory() ? `${name}/` : name)),
      MAX_NAMED_FILES,
    );
    const who = `shard ${shard}${group.some(({ miss }) => miss.observation.shard !== shard) ? ' and others' : ''}`;
    const cause = group.length === 1 ? first.cause : first.cause.replace(/^which (?=was|is|looks)/, 'each of which ');
    return { group, text: `${who} ${ACTIONS[kind] ?? 'looked for'} ${names}, ${cause}` };
  });
}

const ACTIONS: Readonly<Record<string, string>> = {
  created: 'looked for and then created',
  listed: 'listed a folder without',
  imported: 'searched for Python modules without',
};

/** `--bring` cannot be combined with another environment. */
export function mayBring({ software }: Surroundings['origin']): boolean {
  return process.platform === 'linux' && (software === 'machine' || software === 'brought');
}

/** Whether a file must not be recommended for sending. A dishonest device could report it as missing to make the user send it. */
function isPrivate(location: string, { origin: { root }, disk }: Pick<Surroundings, 'origin' | 'disk'>): boolean {
  return [location, disk.find(location)?.real ?? location].some((file) => {
    const name = path.relative(root, file).split(path.sep).join('/');
    return (isSecretPath(name) && !isPackageFile(name)) || (pathBelow(root, file) === null && /(^|\/)\.(?!\.(\/|$))/.test(name));
  });
}

function explain(miss: Miss, { origin, omissionOf }: Surroundings): Explained {
  const { area, name, location } = miss;
  if (miss.isSecret) return { miss, cause: 'which looks secret and was not sent. If the program needs credentials, use --secret' };
  if (area === 'project') {
    const omission = omissionOf(name);
    const cause = omission === undefined ? 'which was not sent' : `which was not sent because ${omission.reason}`;
    const folder =
      omission?.location === location && !miss.stats.isDirectory()
        ? path.dirname(location)
        : (omission?.location ?? path.dirname(location));
    // An input arrives at its path from the job's folder.
    return origin.root === origin.folder ? { miss, cause, inputs: [folder, location] } : { miss, cause, needsCapture: true };
  }
  if (area === 'moved') {
    const top = path.resolve(location, '../'.repeat(name.split('/').length - 1));
    return { miss, cause: 'which is beside an input and was not sent', inputs: [top] };
  }
  const cause = 'which is outside the working directory';
  if (area === 'above' && mountPointOf(name) !== null) return { miss, cause, inputs: [path.dirname(location), location] };
  return {
    miss,
    cause: pathBelow(origin.root, location) === null ? cause : 'but the working directory has another path there',
    needsCapture: true,
  };
}

function isProgram({ real, stats }: LocalFile): boolean {
  const mayBe = stats.isFile() && ((stats.mode & 0o111) !== 0 || /\.(so|node)\b/.test(real));
  return isPackageFile(real) || (mayBe && ifPossible(() => startOf(real))?.startsWith('\x7fELF') === true);
}

/** What an `--input` would send. Null if some of it may be private. */
export function contentsOf(
  top: string,
  surroundings: Omit<Surroundings, 'omissionOf'>,
): { readonly bytes: number; readonly hasPrograms: boolean } | null {
  const { disk, origin, home } = surroundings;
  const real = disk.find(top)?.real ?? top;
  if ([origin.root, home].some((folder) => pathBelow(real, folder) !== null) || /\p{C}/u.test(top)) return null;
  const pending = [top];
  const found = { bytes: 0, hasPrograms: false };
  for (const location of pending) {
    if (pending.length > MAX_FOLDER_ENTRIES || isPrivate(location, surroundings)) return null;
    const file = disk.find(location);
    found.bytes += file?.stats.size ?? 0;
    found.hasPrograms ||= file !== undefined && isProgram(file);
    if (found.hasPrograms && origin.mayCapture === true) break;
    // The packer follows only the link that an option names.
    if (file?.stats.isDirectory() === true && (location === top || file.real === location))
      for (const name of disk.namesIn(location)) pending.push(path.join(file.real, name));
  }
  return found;
}

function optionsFor(all: readonly Explained[], surroundings: Surroundings): string[] {
  const { origin } = surroundings;
  const known = new Map<string, ReturnType<typeof contentsOf>>();
  function contentsAt(location: string): ReturnType<typeof contentsOf> {
    if (!known.has(location)) known.set(location, contentsOf(location, surroundings));
    return known.get(location) ?? null;
  }
  const maxBytes = all.length > MAX_NAMED_FILES ? Infinity : MAX_FOLDER_BYTES;
  const chosen = new Set<string>();
  const uncaptured: Miss[] = [];
  for (const { miss, inputs = [], needsCapture = false } of all) {
    const input = inputs.find((location) =>
      location === inputs.at(-1) ? contentsAt(location) : (contentsAt(location)?.bytes ?? Infinity) < maxBytes,
    );
    const isSoftware = inputs.length > 0 && (isProgram(miss) || (input !== undefined && contentsAt(input)?.hasPrograms === true));
    if (needsCapture || (isSoftware && origin.mayCapture === true)) uncaptured.push(miss);
    else if (input !== undefined && chosen.size < MAX_OPTIONS) chosen.add(input);
  }
  const options = [...chosen]
    .filter((location) => ![...chosen].some((other) => pathBelow(other, location)))
    .map((location) => `--input ${shellWord(path.relative(origin.folder, location).replace(/^-/, './-'))}`);
  const programs = uncaptured.filter(({ location }) => /\/s?bin\/[^/]+$/.test(location) && !isPrivate(location, surroundings));
  if (origin.mayCapture !== true && mayBring(origin)) options.push(...programs.map(({ location }) => `--bring ${shellWord(location)}`));
  if (origin.mayCapture === true && uncaptured.length > 0) options.unshift('--capture');
  return options;
}
