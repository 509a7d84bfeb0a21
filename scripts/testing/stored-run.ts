import { randomInt } from 'node:crypto';
import { appendFileSync, globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';

import { nameOfSources, RUNS_FOLDER } from './checkouts.ts';

/** A run is stored as JSON lines: its settings, a result for each try of a file, and a mark if it has reached its end. */

export interface FileResult {
  readonly file: string;
  /** A result replaces an earlier one of the same try, which was stored before the file ended. */
  readonly tryId?: string;
  readonly passed: number;
  /** At least 1 if the file failed in any way. */
  readonly failed: number;
  readonly skipped: number;
  /** The tests that have run, or whose hook has failed. */
  readonly tried?: number;
  readonly seconds: number;
  /** Of the file's process and of the processes that it has waited for. */
  readonly cpuSeconds?: number | undefined;
  /** The sources had changed since the start of the run. */
  readonly isEdited?: boolean | undefined;
}

/** The results of each file, in the order of its tries. */
export type Tries = ReadonlyMap<string, readonly FileResult[]>;

export interface Run {
  readonly file: string;
  /** The result of `nameOfSources`. Empty for a run that is not kept. */
  readonly sources: string;
  readonly args: readonly string[];
  readonly seed: number;
}

/** Stands for the errors that Vitest attributes to no running file. */
export const UNHANDLED = 'errors outside any test';
const END = 'end';

/** A line that a power failure has cut off is ignored, and the next one starts on a new line. */
const linesOf = (file: string): unknown[] =>
  readFileSync(file, 'utf8')
    .split('\n')
    .flatMap((line) => ifPossible((): unknown => JSON.parse(line)) ?? []);

export function store(file: string, line: FileResult | typeof END): void {
  appendFileSync(file, `\n${JSON.stringify(line)}`);
}

export const markEnd = ({ file }: Run): void => store(file, END);
export const readRun = (file: string): Run => ({ ...(linesOf(file)[0] as Run), file });

/** A result of edited sources counts only until the file has run again. A try that runs fewer tests does not replace a failure. */
export function triesOf({ file }: Run): Tries {
  const results = linesOf(file).filter((line, n) => n > 0 && line !== END) as FileResult[];
  const tries = Map.groupBy(results, (result) => result.file);
  for (const [name, own] of tries) {
    const latest = [...new Map(own.map((result) => [result.tryId ?? result, result])).values()];
    const [first, ...later] = latest.filter(({ isEdited }) => isEdited === own.at(-1)?.isEdited);
    if (first !== undefined) tries.set(name, [first, ...later.filter(({ tried = 1 }) => tried >= (first.tried || 1))]);
  }
  return tries;
}

/** Notes that this process runs it. @throws if another one does */
export function claimRun(run: Run): Run {
  const pid = Number(ifPossible(() => readFileSync(`${run.file}.pid`, 'utf8')));
  if (ifPossible(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8'))?.includes('scripts/test.ts') === true && pid !== process.pid)
    throw new Error(`Process ${pid} is still running ${run.file}. Wait for it, or end it first.`);
  writeFileSync(`${run.file}.pid`, String(process.pid));
  return run;
}

/** The run is kept with its commit, unless a temporary folder is given. @throws for a bad TEST_SEED */
export function createRun(args: readonly string[], folder?: string): Run {
  const given = process.env['TEST_SEED'];
  if (given !== undefined && !/^\d{1,10}$/.test(given)) throw new Error(`TEST_SEED must be a whole number, but is "${given}".`);
  const settings = { sources: folder === undefined ? nameOfSources() : '', args, seed: Number(given ?? randomInt(1e6, 1e9)) };
  const name = `${new Date().toISOString().replaceAll(':', '-')}.jsonl`;
  const file = path.join(folder ?? path.join(RUNS_FOLDER, settings.sources), name);
  mkdirSync(path.dirname(file), { recursive: true });
  writeFileSync(file, JSON.stringify(settings), { flush: true });
  return { ...settings, file };
}

/**
 * The newest run of these sources that has these arguments, or any if none are given. An interrupted run comes before a complete one.
 *
 * @throws if there is none
 */
export function findRun(args: readonly string[]): Run {
  const sources = nameOfSources();
  const files = globSync('*.jsonl', { cwd: path.join(RUNS_FOLDER, sources) }).sort();
  const runs = files.map((name) => readRun(path.join(RUNS_FOLDER, sources, name)));
  const matching = runs.filter((run) => args.length === 0 || run.args.toSorted().join() === args.toSorted().join());
  const run = matching.findLast(({ file }) => !linesOf(file).includes(END)) ?? matching.at(-1);
  if (run !== undefined) return run;
  const fix = 'Start one without --resume, or add `--commit COMMIT` to continue the run of another commit';
  throw new Error(`No run${args.length === 0 ? '' : ` with ${args.join(' ')}`} is stored for ${describeSources(sources)}. ${fix}.`);
}

export function describeSources(sources: string): string {
  return sources === 'unknown' ? 'sources outside git' : `commit ${sources.replace(/\+.*/, ' with uncommitted changes')}`;
}
