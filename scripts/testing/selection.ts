import { globSync } from 'node:fs';
import path from 'node:path';

import { messageOf } from '#runtime/errors.ts';
import { ROOT } from '#runtime/programs/locations.js';

import { isShort, isSlow, secondsOf } from './durations.ts';

/** What the arguments of `npm test` select. */
export interface Selection {
  readonly isFull: boolean;
  readonly files: readonly string[];
  /** The quick files that the short tier leaves out. Undefined for every other selection. */
  readonly onlyInCi?: readonly string[];
  /** Whether the Python client's quick tests run. */
  readonly hasPython: boolean;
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

/** @throws if `--part` is not followed by a valid K/N */
export function select(args: readonly string[]): Selection {
  const isFull = args.includes('--full');
  const given = args
    .filter((arg) => arg !== '--full' && arg !== '--ci')
    .flatMap((arg) => (arg.startsWith('--part=') ? arg.split('=') : arg));
  const part = given.includes('--part') ? (given.splice(given.indexOf('--part'), 2)[1] ?? '') : undefined;
  // Vitest selects the files whose paths contain an argument, other than an option and its value.
  const isFilter = (arg: string, at: number): boolean =>
    !arg.startsWith('-') && (arg.includes('/') || !/^-[^=]*$/.test(given[at - 1] ?? ''));
  const filters = given.filter(isFilter).map((arg) => path.relative(ROOT, arg).replaceAll(path.sep, '/').replace(/:\d+$/, ''));
  const files = testFiles().filter(
    (file) => (isFull || !isSlow(file)) && (filters.length === 0 || filters.some((filter) => file.includes(filter))),
  );
  if (args.length === 0)
    return { isFull, files: files.filter(isShort), onlyInCi: files.filter((file) => !isShort(file)), hasPython: false, vitestArgs: [] };
  const others = given.filter((arg) => !/^sdk\/python\/?$/.test(arg));
  const hasPython = given.length === 0 || others.length < given.length;
  if (part === undefined) return { isFull, files, hasPython, vitestArgs: given.length > 0 && others.length === 0 ? null : others };

  const [, index = 0, count = 0] = (/^(\d+)\/(\d+)$/.exec(part) ?? []).map(Number);
  const own = count <= files.length && count > 0 ? divide(files, count)[index - 1] : undefined;
  if (own === undefined) throw new Error(`--part takes K/N with 1 <= K <= N <= ${files.length}, such as 2/8, but got "${part}".`);
  const options = given.filter((arg, at) => !isFilter(arg, at));
  return { isFull, files: own, hasPython: hasPython && index === count, vitestArgs: own.length === 0 ? null : [...own, ...options] };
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
