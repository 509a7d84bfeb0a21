import { globSync } from 'node:fs';
import path from 'node:path';

import { messageOf } from '#runtime/errors.ts';
import { ROOT } from '#runtime/programs/locations.js';

import { changedSince } from './checkouts.ts';
import { isShort, isSlow, secondsOf } from './durations.ts';
import { filesOf, groupNamed, groupsCalledFor, nightlyFiles } from './groups.ts';

/** What the arguments of `npm test` select. */
export interface Selection {
  readonly isFull: boolean;
  readonly files: readonly string[];
  /** The quick files that the short tier leaves out. Undefined for every other selection. */
  readonly onlyInCi?: readonly string[];
  /** Whether the Python client's quick tests run. */
  readonly hasPython: boolean;
  /** Only `--changed-since` selects groups, and the changes call for none. */
  readonly isNothingDue?: true;
  /** Null if Vitest has nothing to run. */
  readonly vitestArgs: readonly string[] | null;
}

export function testFiles(): string[] {
  return globSync('tests/**/*.test.ts', { cwd: ROOT })
    .map((file) => file.replaceAll(path.sep, '/'))
    .sort();
}

/** Divides files into parts of similar length. Neighbouring files stay together where they can, because they need the same tools. */
export function divide(files: readonly string[], count: number, seconds = secondsOf): string[][] {
  const share = files.reduce((sum, file) => sum + seconds(file), 0) / count;
  // A file that exceeds a part's length gets a part of its own, which leaves less for the others.
  const alone = files.find((file) => seconds(file) > share);
  if (alone !== undefined) return [[alone], ...divide(files.toSpliced(files.indexOf(alone), 1), count - 1, seconds)];
  const parts = Array.from({ length: count }, () => ({ files: [] as string[], length: 0 }));
  const isLong = (file: string): boolean => seconds(file) > share / 8;
  const longFirst = [...files.filter(isLong).sort((a, b) => seconds(b) - seconds(a)), ...files.filter((file) => !isLong(file))];
  for (const file of longFirst) {
    const withRoom = isLong(file) ? undefined : parts.find(({ length }) => length + seconds(file) <= share);
    const part = withRoom ?? parts.reduce((shortest, each) => (each.length < shortest.length ? each : shortest));
    part.files.push(file);
    part.length += seconds(file);
  }
  return parts.map((part) => part.files);
}

/** Removes `NAME VALUE` and `NAME=VALUE` from the arguments, and returns the values. */
export function takeOption(args: string[], name: string): string[] {
  const at = args.findIndex((arg) => arg === name || arg.startsWith(`${name}=`));
  if (at < 0) return [];
  const value = args[at] === name ? args.splice(at, 2)[1] : args.splice(at, 1)[0]?.slice(name.length + 1);
  return [value ?? '', ...takeOption(args, name)];
}

/** The options of Vitest whose values may look like paths. */
const WITH_PATH = /^(-t|--testNamePattern|--exclude|--outputFile[\w.]*|--reporter|-c|--config|--shard)$/;

/** Vitest selects the files whose paths contain an argument, other than an option and its value. */
const isFilter = (arg: string, at: number, args: readonly string[]): boolean =>
  !arg.startsWith('-') && !(arg.includes('/') ? WITH_PATH : /^-[^=]*$/).test(args[at - 1] ?? '');

/** Vitest's arguments for exactly these files, with the options of the given arguments. */
export function argumentsFor(files: readonly string[], args: readonly string[]): string[] | null {
  return files.length === 0 ? null : [...files, ...args.filter((arg, at) => !isFilter(arg, at, args))];
}

/** @throws for an unknown group or commit, for a path without a file in a full run, and if `--part` is not followed by a valid K/N */
export function select(args: readonly string[]): Selection {
  const given = args.filter((arg) => !['--full', '--ci', '--nightly'].includes(arg));
  const part = takeOption(given, '--part').at(-1);
  const named = takeOption(given, '--group');
  const bases = takeOption(given, '--changed-since');
  const isNightly = args.includes('--nightly');
  const isByGroup = isNightly || named.length + bases.length > 0;
  const isFull = args.includes('--full') || isByGroup;
  const groups = [...named.map(groupNamed), ...groupsCalledFor(bases.flatMap(changedSince))];
  const all = testFiles().filter((file) => isFull || !isSlow(file));
  const scheduled = new Set(isByGroup ? [...(isNightly ? nightlyFiles(all) : []), ...groups.flatMap((group) => filesOf(group, all))] : all);
  if (scheduled.size === 0) return { isFull, files: [], hasPython: false, vitestArgs: null, isNothingDue: true };
  const filters = given.filter(isFilter).map((arg) => path.relative(ROOT, arg).replaceAll(path.sep, '/').replace(/:\d+$/, ''));
  const files = all.filter((file) => scheduled.has(file) && (filters.length === 0 || filters.some((filter) => file.includes(filter))));
  const unmatched = filters.find((filter) => !/^sdk\/python$/.test(filter) && !files.some((file) => file.includes(filter)));
  if (isFull && unmatched !== undefined) throw new Error(`No selected test file has "${unmatched}" in its path.`);
  if (args.length === 0)
    return { isFull, files: files.filter(isShort), onlyInCi: files.filter((file) => !isShort(file)), hasPython: false, vitestArgs: [] };
  const others = given.filter((arg) => !/^sdk\/python\/?$/.test(arg));
  const hasPython = (given.length === 0 && (isNightly || !isByGroup)) || others.length < given.length;
  if (part === undefined && isByGroup) return { isFull, files, hasPython, vitestArgs: argumentsFor(files, others) };
  if (part === undefined) return { isFull, files, hasPython, vitestArgs: given.length > 0 && others.length === 0 ? null : others };

  const [, index = 0, count = 0] = (/^(\d+)\/(\d+)$/.exec(part) ?? []).map(Number);
  const own = count <= files.length && count > 0 ? divide(files, count)[index - 1] : undefined;
  if (own === undefined) throw new Error(`--part takes K/N with 1 <= K <= N <= ${files.length}, such as 2/8, but got "${part}".`);
  return { isFull, files: own, hasPython: hasPython && index === count, vitestArgs: argumentsFor(own, others) };
}

/** Ends the script with the message of an error in its arguments. */
export function orExit<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    process.stderr.write(`${messageOf(error)}\n`);
    return process.exit(2);
  }
}
