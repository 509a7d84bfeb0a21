import { lstatSync, type Stats } from 'node:fs';
import path from 'node:path';

import { hasTime, type WorkEntry } from '#agent/sandbox/process-tree.ts';
import type { ShardWarning } from '#contract/agent/attempt-report.ts';
import { shellWord } from '#contract/jobs/command-text.ts';
import { ifPossible } from '#runtime/errors.ts';
import { escapeGlob } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { LeftFiles, PreparedProcess } from '../../driver.ts';
import { maskText } from '../mask-secrets.ts';
import type { BorrowedSandbox } from '../sandbox-pool.ts';
import { findLeftovers, type Leftover, OF_PROGRAM } from './leftovers.ts';
import { writesBehindLinks } from './linked-writes.ts';
import { leadsToUser, outerWrites } from './outer-writes.ts';
import { credentialsOf, isHidden, returnedLeftovers } from './returned-leftovers.ts';
import { presentLinksOf, sharedLinksOf } from './shared-links.ts';
import { commandText, type Ended, WrittenNames } from './written-names.ts';

/** Finds the results that a successful command has left outside its working directory. */

const MAX_FOUND_FILES = 1000;
const MAX_NAMED_FILES = 5;

/** In a captured job, a folder of inputs may be a link. The inputs are then where it leads. */
function isBelowLink({ own }: BorrowedSandbox, name: string): boolean {
  return parentsOf(name).some((parent) => own.entries.get(parent)?.kind === 'link');
}

/** Whether this is a file of the shard at its real path, or is behind one of the shard's links, through which it is collected. */
function isLinkedInput({ tree, own, linked }: BorrowedSandbox, location: string): boolean {
  if (linked === undefined) return false;
  const { workdir, outside } = tree.files();
  const nameOf = (each: string): string => path.relative(tree.environment['PWD'] ?? '', each);
  const statsOf = (each: string): Stats | undefined =>
    ifPossible(() => lstatSync(nameOf(each).startsWith('../') ? `${outside}${each}` : path.join(workdir, nameOf(each))));
  const input = own.entries.get(nameOf(location));
  if (input?.kind === 'link' && statsOf(location)?.isSymbolicLink()) return true;
  if (input !== undefined && hasTime(statsOf(location)?.mtimeMs ?? NaN, input.time)) return true;
  return linked.outerTargets.entries().some(([link, target]) => leadsToUser([location], target) && statsOf(link)?.isSymbolicLink());
}

/** The user's folders that this sandbox has. */
function foldersOf({ tree: { environment } }: BorrowedSandbox): string[] {
  return [environment['PWD'] ?? '', environment['HOME'] ?? ''];
}

/** Returns a test of whether a path outside the working directory is as the command got it, or is collected through a link. */
function inputTest(borrowed: BorrowedSandbox): (location: string, stats: Stats) => boolean {
  const { tree, captured, shared } = borrowed;
  const { outside, seenAs = [] } = tree.files();
  if (outside === undefined || captured === undefined) return (location) => isLinkedInput(borrowed, location);
  const { ends: sharedEnds, targetOf } = sharedLinksOf(captured);
  const present = presentLinksOf(tree.files(), captured);
  const isKept = (link: string): boolean => present.targetOf(link) === targetOf(link);
  const collectedEnds = [...new Set([...sharedEnds].flatMap(([link, end]) => (isKept(link) ? end : [])))];
  let movedByName: Map<string, WorkEntry[]> | undefined;
  return (location, stats) => {
    const { size, mtimeMs } = stats;
    if (isLinkedInput(borrowed, location) || collectedEnds.some((end) => leadsToUser([location], end))) return true;
    const original = captured.plan.entries.get(location.slice(1));
    // The sandbox has links of its own in the root, and gives those of an image the default time.
    if (stats.isSymbolicLink())
      return original?.kind === 'link' || hasTime(mtimeMs, undefined) || seenAs.includes(location) || location.lastIndexOf('/') === 0;
    // A mount point is empty, and has the default time. `strip -p` keeps the time.
    const givenSize = original?.kind === 'file' ? ifPossible(() => lstatSync(path.join(original.layer, original.path)).size) : undefined;
    if ((size === 0 || (original !== undefined && size === (givenSize ?? size))) && hasTime(mtimeMs, original?.time)) return true;
    movedByName ??= Map.groupBy(
      [...shared.entries.values()].filter((entry) => isBelowLink(borrowed, entry.path)),
      (entry) => path.posix.basename(entry.path),
    );
    return movedByName.get(path.posix.basename(location))?.some(({ time }) => hasTime(mtimeMs, time)) === true;
  };
}

/**
 * Says which results outside the working directory would be lost, if any. `isDeclared`: a link of the working directory makes them
 * outputs.
 */
export async function lostResults(
  borrowed: BorrowedSandbox,
  process: PreparedProcess,
  ended: Ended,
): Promise<{ readonly text: string; readonly isDeclared: boolean } | null> {
  const { outputs = [] } = process;
  const { tree, captured } = borrowed;
  const { outside } = tree.files();
  if (outside === undefined || captured === undefined) return null;
  const { scope, hasOuterOutputs } = captured.view;
  const isInput = inputTest(borrowed);
  const linked = await writesBehindLinks(tree.files(), captured, isInput, outputs);
  // A folder in /tmp is not temporary if the shard's own files are in it. A hidden one may have the caches of other programs.
  const ends = [...(borrowed.linked?.outerTargets ?? []), ...sharedLinksOf(captured).ends]
    .map(([, end]) => end)
    .filter((end) => !end.includes('/.'));
  const collected = hasOuterOutputs === true ? outputs : [];
  const names = linked?.locations ?? [
    ...new Set([
      ...(await outerWrites(outside, isInput, [...foldersOf(borrowed), ...ends], collected)),
      ...(await unreturnedResults(borrowed, process, ended)),
    ]),
  ];
  if (names.length === 0) return null;
  const patterns = new Set(names.map((name) => `${escapeGlob(path.posix.dirname(name))}/*${escapeGlob(path.posix.extname(name))}`));
  // Without `.`, the advice would drop the files that the job gets by default.
  const advised = [...(process.collect === undefined ? ['.'] : []), ...[...patterns].slice(0, MAX_NAMED_FILES)];
  const flags = advised.map((pattern) => `--output ${shellWord(pattern)}`);
  const fix = `write below it, or add ${scope === undefined ? '' : '--capture '}${flags.join(' ')}. To discard such files, name the others with --output, or use --output none`;
  const input =
    linked?.isInput === true && scope !== undefined ? `add --input ${shellWord(linked.link)} to get them below that link, or ` : '';
  return { text: `the command wrote ${listOf(names)} outside the working directory: ${input}${fix}`, isDeclared: linked !== undefined };
}

function leftoversOf(borrowed: BorrowedSandbox, { observed }: Ended, names: WrittenNames): Promise<Leftover[]> {
  const { tree, captured } = borrowed;
  const hasUserPaths = tree.files().outside !== undefined;
  return findLeftovers({
    ...tree.files(),
    home: (hasUserPaths && tree.environment['HOME']) || '/tmp',
    folders: hasUserPaths ? foldersOf(borrowed) : [],
    umask: captured?.view.umask,
    isWritten: (name) => names.has(name),
    unread: observed.flatMap(({ kind, subject }) => (kind === 'unread' ? subject : [])),
    isInput: inputTest(borrowed),
  });
}

/** A command that starts like its user's gets its leftovers back, unless the job has chosen other outputs. */
const startsLikeUser = ({ captured }: BorrowedSandbox, { session }: PreparedProcess): boolean =>
  captured !== undefined && captured.view.scope !== 'project' && session === undefined;

/** The leftovers that look like results, for a command that gets none of them. A private one may come from `mktemp`. */
async function likelyResults(borrowed: BorrowedSandbox, process: PreparedProcess, ended: Ended): Promise<Leftover[]> {
  const names = new WrittenNames(borrowed, process, ended);
  const command = commandText(borrowed, process);
  const likely: Leftover[] = [];
  for (const file of await leftoversOf(borrowed, ended, names)) {
    const { seenAs, top, isPrivate, isLog } = file;
    const isChosen = isHidden(file) ? command.includes(seenAs) : !isPrivate || (await names.has(path.posix.basename(top)));
    if (isChosen && !isLog && !OF_PROGRAM.test(path.posix.basename(seenAs))) likely.push(file);
  }
  return likely;
}

/** For a job with declared outputs. */
async function unreturnedResults(borrowed: BorrowedSandbox, process: PreparedProcess, ended: Ended): Promise<string[]> {
  if (!startsLikeUser(borrowed, process) || process.collect === undefined) return [];
  return (await likelyResults(borrowed, process, ended)).flatMap(({ seenAs, isRead }) => (isRead ? [] : seenAs));
}

/** `LeftFiles.leftovers` of a successful command. `log` gets a line about what is left out. */
export function leftoverSource(
  borrowed: BorrowedSandbox,
  process: PreparedProcess,
  ended: Ended,
  log: (text: string) => void,
): LeftFiles['leftovers'] {
  if (!startsLikeUser(borrowed, process) || process.collect !== undefined) return undefined;
  return async (refuse) => {
    const names = new WrittenNames(borrowed, process, ended);
    const named: Leftover[] = [];
    for (const file of await leftoversOf(borrowed, ended, names)) if (await names.isNamed(file)) named.push(file);
    const { files, withCredentials } = await returnedLeftovers(named, borrowed, process);
    const shown = ({ seenAs }: Leftover): string => maskText(seenAs, credentialsOf(process));
    const result = withCredentials.find((file) => !file.isRead && !file.isLog && !isHidden(file));
    if (result !== undefined) refuse(shown(result), 'looks secret', 'delete it, or write it to the working directory');
    if (withCredentials.length > 0)
      log(`${listOf(withCredentials.map(shown))} looks secret, and is not returned. To get it, write it to the working directory`);
    return files;
  };
}

/** For any other command. If the user gets any text or file from it, only the files that it never read back count. */
export async function tmpWarnings(
  borrowed: BorrowedSandbox,
  process: PreparedProcess,
  ended: Ended,
  hasResult: boolean,
): Promise<ShardWarning[]> {
  const all = startsLikeUser(borrowed, process) ? [] : await likelyResults(borrowed, process, ended);
  const likely = all.filter((file) => !isHidden(file) && !(hasResult && file.isRead));
  const left = likely.flatMap(({ seenAs, top }) => (/^\/tmp\/[^/]+$/.test(top) ? seenAs : []));
  const text = `the command wrote ${listOf(left)}, but /tmp is discarded. Write to the working directory`;
  return left.length === 0 ? [] : [{ code: 'temporary', text }];
}

function listOf(names: readonly string[]): string {
  const more =
    names.length >= MAX_FOUND_FILES
      ? ' and many more'
      : names.length > MAX_NAMED_FILES
        ? ` and ${names.length - MAX_NAMED_FILES} more`
        : '';
  return (
    names
      .slice(0, MAX_NAMED_FILES)
      .map((name) => shellWord(name.slice(0, 150)))
      .join(', ') + more
  );
}
