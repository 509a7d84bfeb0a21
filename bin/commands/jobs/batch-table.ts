import { createReadStream, existsSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { Readable } from 'node:stream';

import { CLI } from '#bin/terminal/cli-name.ts';
import { canAsk, confirm } from '#bin/terminal/confirm.ts';
import { movedLines } from '#bin/terminal/job-summary.ts';
import { EXIT, note, printJson, printResult } from '#bin/terminal/print.ts';
import { listenerOf, withProgress } from '#bin/terminal/progress.ts';
import { GridError } from '#runtime/errors.ts';
import { escapeGlob } from '#runtime/files/glob.ts';
import type { TableFormat } from '#sdk/client/batches/output-table.ts';
import { planTable, type TableFlags } from '#sdk/client/batches/plan-table.ts';
import { hasEnded } from '#sdk/client/batches/progress.ts';
import { CUT, DEFAULT_MAX_TOKENS } from '#sdk/client/batches/questions.ts';
import { ANSWERS_SUFFIX } from '#sdk/client/batches/side-files.ts';
import { type KeepChoice, NO_ANSWERS, type StoredAnswer, type StoredAnswers, type TableHost } from '#sdk/client/batches/table-plan.ts';
import type { TableRun } from '#sdk/client/batches/table-run.ts';
import { follow } from '#sdk/client/follow.ts';
import { counted } from '#sdk/client/pack/amounts.ts';
import { Packing } from '#sdk/client/pack/packing.ts';
import { readLines } from '#sdk/client/pack/read-lines.ts';
import { commonReaders, NOBODY, type Readers, readersOf } from '#sdk/client/readers.ts';
import type { MovedAside } from '#sdk/client/results/earlier-results.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';
import { saveFile } from '#sdk/client/save-file.ts';

import { interruptible } from '../interruptible.ts';
import { clientOf, type GridOptions } from '../settings.ts';
import { excludesOf } from './batch-excludes.ts';
import { redirectionOf } from './run/destinations.ts';
import { TO_STDOUT } from './table-file.ts';
import { saveTable } from './write-table.ts';

/** `batches run --model`: the files and messages around `planTable`. */

export interface TableOptions extends GridOptions, TableFlags {
  readonly table?: string | undefined;
  readonly exclude?: readonly string[] | undefined;
  readonly wait: boolean;
}

function formatOf({ table = TO_STDOUT, jsonl }: TableOptions): TableFormat {
  if (table === '' || /(\.(xlsx?|ods|json|parquet)|\/)$/i.test(table))
    throw badFlag('--table', 'the table is a CSV or JSONL file', 'give a name such as answers.csv');
  if (/\.(jsonl|ndjson)$/i.test(table) || (table === TO_STDOUT && jsonl !== undefined)) return 'jsonl';
  return /\.tsv$/i.test(table) ? 'tsv' : 'csv';
}

/** The file that keeps the answers beside the table; null for a pipe or a device. */
function answersFileOf({ table = TO_STDOUT, csv, jsonl, json }: TableOptions): string | null {
  if (table === TO_STDOUT && json === true) throw badFlag('--json', 'the table takes the standard output', 'name a file with --table');
  if (table === TO_STDOUT) return null;
  const file = table + ANSWERS_SUFFIX;
  const found = statSync(table, { throwIfNoEntry: false });
  if (found === undefined) return file;
  if (found.isDirectory()) throw badFlag('--table', `${table} is a folder`, `name a file, such as ${path.join(table, 'answers.csv')}`);
  if (!found.isFile() || table.startsWith('/dev/')) return null;
  const input = statSync(csv ?? jsonl ?? '', { throwIfNoEntry: false });
  if (input?.ino === found.ino && input.dev === found.dev) throw badFlag('--table', `${table} is the input`, 'name another file');
  if (found.size > 0 && !existsSync(file))
    throw badFlag('--table', `${table} exists, and is not the table of an earlier run`, 'move it away, or name another file');
  return file;
}

/** The first line of the file. Each other line has an id, its answer, and the position of the rest of its entry in `origins`. */
interface Head extends Omit<StoredAnswers, 'answers'> {
  readonly origins?: readonly Omit<StoredAnswer, 'text'>[];
}

async function readAnswers(file: string | null): Promise<StoredAnswers> {
  const answers = new Map<string, StoredAnswer>();
  let head: Head | undefined;
  try {
    for await (const lines of file === null || !existsSync(file) ? [] : readLines({ name: file, bytes: createReadStream(file) })) {
      head ??= JSON.parse(lines.shift() ?? '') as typeof head;
      for (const line of lines) {
        const [id, text, origin] = JSON.parse(line) as [string, string, number];
        answers.set(id, { text, ...head?.origins?.[origin] });
      }
    }
    return head === undefined ? NO_ANSWERS : { ...head, batches: [...head.batches], answers };
  } catch {
    throw badFlag('--table', `${file} does not have the answers of an earlier run`, 'move it away, or name another table');
  }
}

async function saveAnswers(file: string | null, { answers, ...head }: StoredAnswers, readers: Readers): Promise<void> {
  const origins = new Map<string, number>();
  const entries = Array.from(answers, ([id, { text, ...rest }]) => {
    const origin = JSON.stringify(rest);
    if (!origins.has(origin)) origins.set(origin, origins.size);
    return [id, text, origins.get(origin)];
  });
  async function* blocks(): AsyncGenerator<Uint8Array> {
    const lines = [JSON.stringify({ ...head, origins: Array.from(origins.keys(), (origin): unknown => JSON.parse(origin)) })];
    for (const entry of entries) if (lines.push(JSON.stringify(entry)) === 1_000) yield Buffer.from(`${lines.splice(0).join('\n')}\n`);
    if (lines.length > 0) yield Buffer.from(`${lines.join('\n')}\n`);
  }
  if (file !== null) await saveFile(file, blocks(), '--table', readers);
}

async function keepsAnswers({ cause, condition, answers, option }: KeepChoice, { askAgain }: TableOptions): Promise<boolean> {
  const proviso = condition === undefined ? '' : `, which helps only if ${condition}`;
  if (canAsk()) note(`${cause}.`);
  const question = `Keep its ${answers}? Otherwise they are discarded, also for your colleagues, and all rows are asked again${proviso}.`;
  const isKept = canAsk() ? await confirm(question, null) : null;
  if (isKept !== null) return isKept;
  const keeping = askAgain === true ? `replace --ask-again with ${option}` : `add ${option}`;
  throw new GridError('CONFLICT', cause, {
    fix: `${keeping} to keep its ${answers}, or use --ask-again to ask about all rows again${proviso}`,
  });
}

export async function runOnTable(options: TableOptions): Promise<void> {
  const { table = TO_STDOUT, limit, exclude = [] } = options;
  if (exclude.length > 0 && options.each === undefined) throw badFlag('--exclude', 'it omits only files of --each', 'omit this option');
  const format = formatOf(options);
  const answersFile = answersFileOf(options);
  const stored = await readAnswers(answersFile);
  const api = clientOf(options);
  const folder = realpathSync('.');
  // A pattern of `--each` may match the files that this command writes.
  const own = [...(answersFile === null ? [] : [table]), ...[1, 2].flatMap(redirectionOf)]
    .map((file) => path.relative(folder, file).replaceAll(path.sep, '/'))
    .map((file) => (file.startsWith('../') ? '' : '/') + escapeGlob(file));
  const packing = new Packing(folder, { fromFlags: true, exclude: [...(await excludesOf(folder, options.each ?? [], exclude)), ...own] });
  let readers = NOBODY;
  // The table is as private as its inputs, and the answers as private as the table.
  const answerReaders = (): Readers => commonReaders(readers, readersOf(existsSync(table) ? [table] : [], table + ANSWERS_SUFFIX));
  await interruptible(async (signal) => {
    const run = await withProgress(async (progress) => {
      const { onProgress: _onState, ...listener } = listenerOf(progress, String);
      const host: TableHost = {
        api,
        follow: (poll, isOver) => follow(poll, isOver, listener, { signal }),
        onProgress: (text) => progress.update(text),
        keepsAnswers(choice) {
          progress.end();
          return keepsAnswers(choice, options);
        },
      };
      const planned = await planTable(host, packing, options, stored);
      for (const warning of packing.warnings) note(`warning: ${warning}`);
      readers = readersOf(packing.locations, table);
      // A folder that cannot be written must fail before the work.
      if (stored.answers.size === 0) await saveAnswers(answersFile, stored, answerReaders());
      try {
        await planned.start();
        if (options.wait) await planned.finish();
      } catch (error) {
        progress.end();
        if (!planned.batches.every(hasEnded)) note(wayBack(planned, options));
        throw error;
      }
      return planned;
    });
    if (options.wait && (await run.hasMistakenKind())) return runOnTable(options);
    if (!options.wait && run.batches.length > 0) return printResult(options, summaryOf(run), wayBack(run, options));
    async function onSaved({ edited }: MovedAside): Promise<void> {
      // A trial on the first rows must not drop the answers of the others.
      const kept = limit === undefined ? run.stored : run.storedWithOthers;
      if (answersFile !== null && edited !== undefined && existsSync(answersFile)) {
        const copy = path.join(edited.folder, path.basename(answersFile));
        await saveFile(copy, createReadStream(answersFile), '--table', readersOf([answersFile], copy));
      }
      await saveAnswers(answersFile, kept, answerReaders());
    }
    const saved = await saveTable(table, Readable.from(run.bytes(format)), signal, { readers, contents: run.contents(), onSaved });
    report(run, options, saved);
  });
}

/** How the user continues this run, also without a terminal. */
function repetition({ optionToContinue: needed }: TableRun, { askAgain, sameWeights, mixedWeights }: TableOptions): string {
  const keeping = mixedWeights === true ? '--mixed-weights' : sameWeights === true ? '--same-weights' : undefined;
  const given = askAgain === true ? '--ask-again' : keeping;
  if (needed === given || given === '--mixed-weights') return 'repeat this command';
  if (needed === undefined) return `repeat this command without ${given}`;
  return `repeat this command with ${needed}${given === undefined ? '' : ` instead of ${given}`}`;
}

function wayBack(run: TableRun, options: TableOptions): string {
  const cancel = run.batches.map(({ id }) => `\`${CLI} batches cancel ${id}\``).join(' and ');
  return `the grid continues the work: ${repetition(run, options)} to get the table, or stop it with ${cancel}`;
}

function summaryOf({ rows, counts, batches }: TableRun): object {
  return { rows, ...counts, batches: batches.map(({ id }) => id) };
}

function report(run: TableRun, options: TableOptions, moved: MovedAside): void {
  const { table = TO_STDOUT, json, maxTokens = DEFAULT_MAX_TOKENS } = options;
  const failures = run.failures();
  if (json === true) printJson({ table: path.resolve(table), ...summaryOf(run), failed: failures.length, edited: moved.edited });
  const reused = run.counts.reused === 0 ? '' : ` (${counted(run.counts.reused, 'answer')} reused)`;
  note(`${run.rows - failures.length} of ${counted(run.rows, 'row')} answered${table === TO_STDOUT ? '' : ` in ${table}`}${reused}`);
  for (const line of movedLines(moved)) note(line);
  if (failures.length === 0) return;
  for (const line of run.failureNotes(repetition(run, options))) note(`  ${line}`);
  if (failures.some(({ code }) => code === CUT)) note(`Some answers need more tokens. Add --max-tokens ${4 * maxTokens}`);
  process.exitCode = EXIT.failed;
}
