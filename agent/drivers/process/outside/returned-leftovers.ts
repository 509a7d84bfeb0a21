import { createReadStream, lstatSync } from 'node:fs';
import path from 'node:path';

import type { Observed, WorkEntry } from '#agent/sandbox/process-tree.ts';
import { CAPTURE_VARIABLE } from '#contract/environments/capture.ts';
import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { resultEntryProblem } from '#runtime/files/file-set.ts';
import { readSmallFile, SMALL_FILE_BYTES } from '#runtime/files/small-files.ts';

import type { PreparedProcess } from '../../driver.ts';
import { maskText } from '../mask-secrets.ts';
import type { BorrowedSandbox } from '../sandbox-pool.ts';
import type { Leftover } from './leftovers.ts';

/** Chooses the leftovers that a result gets. Nothing tells a result from a scratch file for certain, so small ones return in any case. */

/** For all files that the command has read again, and its logs. */
const MAX_SCRATCH = { bytes: 16 * MIB, files: 1000 };
const MAX_SEARCHED_BYTES = 16 * MIB;
/** `$MAX_NAMES` of the sandbox's record.pl. */
const MAX_UNREAD_NAMES = 300;
/** For `NAME=VALUE`. The client withholds a user's own variable of this kind, so it comes from `--env`. */
const CREDENTIALS = [
  /^(\w*_)?(TOKEN|SECRETS?|CREDENTIALS?|\w*PASS(WORD|WD|PHRASE)|(API|ACCESS|PRIVATE)_?KEY)(_\w*)?=/i,
  /^(\w*_)?(PASS=|(?<=_)PWD=|KEY=(?=.*\d)[\w+/=-]{16,}$)/i,
];
const MIN_CREDENTIAL_LENGTH = 8;

function credentialsIn([name, value]: readonly [string, string]): string[] {
  const password = /:\/\/[^/\s:@]*:([^/\s@]+)@/.exec(value)?.[1];
  const isCredential = password !== undefined || CREDENTIALS.some((pattern) => pattern.test(`${name}=${value}`));
  return isCredential && !name.startsWith('CORPGRID_')
    ? [value, password ?? ''].filter(({ length }) => length >= MIN_CREDENTIAL_LENGTH)
    : [];
}

interface SizedFile {
  readonly location: string;
  readonly size: number;
}

function fileOf(entry: WorkEntry | undefined): SizedFile[] {
  if (entry?.kind !== 'file') return [];
  const location = path.join(entry.layer, entry.source ?? entry.path);
  return ifPossible(() => [{ location, size: lstatSync(location).size }]) ?? [];
}

/** The words of the command, its variables, and the sources and settings that it has used. Each keeps a slash or quote before it. */
async function wordsOf(
  { tree, own, shared, captured }: BorrowedSandbox,
  { argv = [], env }: PreparedProcess,
  observed: readonly Observed[],
): Promise<Set<string>> {
  const variables = [...(captured?.view.variables ?? []), ...Object.entries(env ?? {})];
  const texts = [...argv, ...variables.flatMap(([name, value]) => (name.endsWith('PATH') || name === CAPTURE_VARIABLE ? [] : value))];
  const files = observed.flatMap(({ kind, subject }) => {
    if (kind !== 'source' && kind !== 'text') return [];
    const name = path.relative(tree.environment['PWD'] ?? '', subject);
    const entry = own.entries.get(name) ?? shared.entries.get(name) ?? captured?.plan.entries.get(subject.slice(1));
    return fileOf(entry).filter(({ size }) => kind === 'source' || size <= SMALL_FILE_BYTES);
  });
  let room = MAX_SEARCHED_BYTES;
  for (const { location, size } of files.sort((a, b) => a.size - b.size))
    if ((room -= size) >= 0) texts.push(new TextDecoder().decode(await readSmallFile(location, size)));
  return new Set(texts.join('\n').match(/[/"']?[\p{L}\p{N}_.-]+/gu));
}

/** Compares them with the shard's own files, and with the shared ones that the command names or that have the same name. */
async function copiesOfInputs(files: Leftover[], { own, shared }: BorrowedSandbox, { argv = [] }: PreparedProcess): Promise<Set<Leftover>> {
  const sizes = new Set(files.map(({ stats }) => stats.size).filter((size) => size <= MAX_SCRATCH.bytes));
  if (sizes.size === 0) return new Set();
  const named = argv.flatMap((text) => text.split(/[\s"';<]+/)).map((word) => shared.entries.get(word));
  const names = new Set(files.map(({ seenAs }) => path.posix.basename(seenAs)));
  const namesakes = shared.entries.values().filter((entry) => names.has(path.posix.basename(entry.path)));
  const inputs = new Map<string, number>();
  for (const { location, size } of [...own.entries.values(), ...named, ...namesakes].flatMap(fileOf))
    if (sizes.has(size)) inputs.set(sha256Of(await readSmallFile(location, size)), size);
  const equalSizes = new Set(inputs.values());
  const copies = new Set<Leftover>();
  for (const file of files)
    if (equalSizes.has(file.stats.size) && inputs.has(sha256Of(await readSmallFile(file.location, file.stats.size)))) copies.add(file);
  return copies;
}

function isNamedIn(words: ReadonlySet<string>, { seenAs, doubts }: Leftover): boolean {
  // Without a dot, a bare word may as well be a program or a module.
  const has = (name: string): boolean => ['/', '"', "'", ...(name.includes('.') ? [''] : [])].some((mark) => words.has(mark + name));
  return doubts.every(has) || (path.posix.extname(seenAs) !== '' && has(path.posix.basename(seenAs)));
}

async function hasSecret({ seenAs, location }: Leftover, secrets: readonly string[]): Promise<boolean> {
  let text = seenAs;
  for await (const chunk of createReadStream(location, { encoding: 'utf8', highWaterMark: MIB })) {
    text = text.slice(-MIB / 8) + String(chunk);
    if (maskText(text, secrets) !== text) return true;
  }
  return false;
}

/** `omitted` are the paths that may hold a result, but are not returned. @param roomBytes what the output limit has left */
export async function returnedLeftovers(
  all: readonly Leftover[],
  borrowed: BorrowedSandbox,
  process: PreparedProcess,
  observed: readonly Observed[],
  roomBytes: number,
): Promise<{ readonly files: Leftover[]; readonly omitted: string[] }> {
  const words = all.some(({ doubts }) => doubts.length > 0) ? await wordsOf(borrowed, process, observed) : new Set<string>();
  const secrets = [...(process.secrets ?? []), ...Object.entries(process.env ?? {}).flatMap(credentialsIn)];
  const sizeOf = (files: readonly Leftover[]): number =>
    files.reduce((sum, { seenAs, stats }) => sum + stats.size + seenAs.length + 256, 0);
  const named = all.filter((file) => isNamedIn(words, file));
  // A result may equal an input, so only a copy that was read, or is in a folder that was, counts as one.
  const readTops = new Set(named.flatMap(({ top, isRead }) => (isRead ? top : [])));
  const copies = await copiesOfInputs(
    named.filter(({ top }) => readTops.has(top)),
    borrowed,
    process,
  );
  const made = named.filter((file) => !copies.has(file));
  const { results = [], scratch = [] } = Object.groupBy(made, ({ isRead, isLog }) => (isRead || isLog ? 'scratch' : 'results'));
  const groups = Map.groupBy(scratch, ({ top }) => top);
  let chosen = results;
  const room = { bytes: Math.min(MAX_SCRATCH.bytes, roomBytes - sizeOf(chosen)), files: MAX_SCRATCH.files };
  const isStorable = ({ seenAs }: Leftover): boolean => resultEntryProblem({ type: 'folder', path: seenAs.slice(1) }) === null;
  // A command decodes a key into a file in order to read it.
  const mayReturn = (file: Leftover): boolean => isStorable(file) && !(secrets.length > 0 && file.isRead);
  for (const group of [...groups.values()].sort((a, b) => sizeOf(a) - sizeOf(b))) {
    room.bytes -= sizeOf(group);
    room.files -= group.length;
    if (room.bytes >= 0 && room.files >= 0) chosen.push(...group.filter(mayReturn));
  }
  const rest = new Set(scratch).difference(new Set(chosen));
  // Without a later access time, a file may still be unread. That is likely if the record had no room for its name.
  const unproven = [...rest].filter((file) => !file.isLog && file.stats.atimeMs <= file.stats.mtimeMs && mayReturn(file));
  const isRecordFull = observed.filter(({ kind }) => kind === 'unread').length >= MAX_UNREAD_NAMES;
  if (isRecordFull || sizeOf(chosen) + sizeOf(unproven) <= roomBytes) chosen = chosen.concat(unproven);
  const omitted = [...rest.difference(new Set(chosen))].map(({ seenAs }) => seenAs);
  const files: Leftover[] = [];
  for (const file of chosen)
    if (secrets.length > 0 && (await hasSecret(file, secrets))) omitted.push(file.seenAs);
    else files.push(file);
  return { files, omitted };
}
