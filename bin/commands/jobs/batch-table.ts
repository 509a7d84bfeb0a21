import { createHash } from 'node:crypto';
import { createReadStream, existsSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { Readable } from 'node:stream';

import { CLI } from '#bin/terminal/cli-name.ts';
import { EXIT, note, printJson, printResult } from '#bin/terminal/print.ts';
import { listenerOf, withProgress } from '#bin/terminal/progress.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { escapeGlob } from '#runtime/files/glob.ts';
import type { TableFormat } from '#sdk/client/batches/output-table.ts';
import { CUT, DEFAULT_MAX_TOKENS } from '#sdk/client/batches/questions.ts';
import { planTable, type StoredAnswers, type TableFlags, type TableHost, type TableRun } from '#sdk/client/batches/table-run.ts';
import { follow } from '#sdk/client/follow.ts';
import { counted } from '#sdk/client/pack/amounts.ts';
import { Packing } from '#sdk/client/pack/packing.ts';
import { readLines } from '#sdk/client/pack/read-lines.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';
import { saveFile } from '#sdk/client/save-file.ts';

import { interruptible } from '../interruptible.ts';
import { clientOf, type GridOptions } from '../settings.ts';
import { TO_STDOUT, writeToStdout } from './write-table.ts';

/** `batches run --model`: the files and messages around `planTable`. */

export interface TableOptions extends GridOptions, TableFlags {
  readonly table?: string | undefined;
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
  const file = `${table}.answers`;
  const found = statSync(table, { throwIfNoEntry: false });
  if (found === undefined) return file;
  if (found.isDirectory()) throw badFlag('--table', `${table} is a folder`, `name a file, such as ${path.join(table, 'answers.csv')}`);
  if (!found.isFile() || table.startsWith('/dev/')) return null;
  const input = statSync(csv ?? jsonl ?? '', { throwIfNoEntry: false });
  if (input?.ino === found.ino && input.dev === found.dev) throw badFlag('--table', `${table} is the input`, 'name another file');
  return file;
}

/** The first line of the file has all but the answers, and each other line has an id and its answer. */
interface AnswersFile extends StoredAnswers {
  /** The hashes of the table before and after the last run. It is written after this file, so it may have either. */
  readonly tables: readonly string[];
}

/** The hash of the table that a run would replace, if any. @throws GridError if that has content which no run has written */
async function replacedTable(table: string, { tables }: AnswersFile): Promise<string[]> {
  if (!statSync(table, { throwIfNoEntry: false })?.size) return [];
  const { sha256 } = await describeFile(realpathSync(table), table);
  if (tables.includes(sha256)) return [sha256];
  const problem = tables.length === 0 ? 'exists, and was not written by this command' : 'has changed since this command wrote it';
  throw badFlag('--table', `${table} ${problem}`, 'move it away and repeat the command, which keeps the answers, or name another file');
}

async function readAnswers(file: string | null): Promise<AnswersFile> {
  const answers = new Map<string, string>();
  let head: Omit<AnswersFile, 'answers'> | undefined;
  try {
    for await (const lines of file === null || !existsSync(file)
      ? []
      : readLines({ name: file, bytes: createReadStream(file), warn() {} })) {
      head ??= JSON.parse(lines.shift() ?? '') as typeof head;
      for (const line of lines) answers.set(...(JSON.parse(line) as [string, string]));
    }
    return head === undefined ? { batches: [], tables: [], answers } : { batches: [...head.batches], tables: [...head.tables], answers };
  } catch {
    throw badFlag('--table', `${file} does not have the answers of an earlier run`, 'move it away, or name another table');
  }
}

async function saveAnswers(file: string | null, { answers, ...head }: AnswersFile): Promise<void> {
  async function* blocks(): AsyncGenerator<Uint8Array> {
    const lines = [JSON.stringify(head)];
    for (const entry of answers) if (lines.push(JSON.stringify(entry)) === 1_000) yield Buffer.from(`${lines.splice(0).join('\n')}\n`);
    if (lines.length > 0) yield Buffer.from(`${lines.join('\n')}\n`);
  }
  if (file !== null) await saveFile(file, blocks(), '--table');
}

/** The table may have been edited during the run, or written by another run. */
async function saveBeforeTable(file: string, table: string, kept: StoredAnswers, bytes: Iterable<Uint8Array>): Promise<void> {
  const hash = createHash('sha256');
  for (const block of bytes) hash.update(block);
  const before = await replacedTable(table, await readAnswers(file));
  await saveAnswers(file, { ...kept, tables: [...before, hash.digest('hex')] });
}

export async function runOnTable(options: TableOptions): Promise<void> {
  const { table = TO_STDOUT, limit } = options;
  const format = formatOf(options);
  const answersFile = answersFileOf(options);
  const stored = await readAnswers(answersFile);
  if (answersFile !== null) await replacedTable(table, stored);
  const api = clientOf(options);
  const folder = realpathSync('.');
  // A pattern of `--each` may match the files of an earlier run.
  const own = answersFile === null ? [] : [table, answersFile].map((file) => path.relative(folder, file).replaceAll(path.sep, '/'));
  const packing = new Packing(folder, {
    fromFlags: true,
    exclude: own.map((file) => (file.startsWith('../') ? '' : '/') + escapeGlob(file)),
  });
  await interruptible(async (signal) => {
    const run = await withProgress(async (progress) => {
      const { onProgress: _onState, ...listener } = listenerOf(progress, String);
      const host: TableHost = {
        api,
        follow: (poll, isOver) => follow(poll, isOver, listener, { signal }),
        onProgress: (text) => progress.update(text),
      };
      const planned = await planTable(host, packing, options);
      for (const warning of packing.warnings) note(`warning: ${warning}`);
      // A folder that cannot be written must fail before the work.
      if (stored.tables.length === 0) await saveAnswers(answersFile, stored);
      try {
        await planned.start(stored);
        if (options.wait) await planned.finish();
      } catch (error) {
        progress.end();
        if (planned.batches.length > 0) note(wayBack(planned));
        throw error;
      }
      return planned;
    });
    if (!options.wait && run.batches.length > 0) return printResult(options, summaryOf(run), wayBack(run));
    // A trial on the first rows must not drop the answers of the others.
    const kept = limit === undefined ? run.stored : { ...stored, answers: new Map([...stored.answers, ...run.stored.answers]) };
    if (answersFile !== null) await saveBeforeTable(answersFile, table, kept, run.bytes(format));
    const bytes = Readable.from(run.bytes(format));
    await (table === TO_STDOUT ? writeToStdout(bytes, signal) : saveFile(table, bytes, '--table'));
    report(run, options);
  });
}

function wayBack({ batches }: TableRun): string {
  const cancel = batches.map(({ id }) => `\`${CLI} batches cancel ${id}\``).join(' and ');
  return `the grid continues the work: repeat this command to get the table, or stop it with ${cancel}`;
}

function summaryOf({ rows, counts, batches }: TableRun): object {
  return { rows, ...counts, batches: batches.map(({ id }) => id) };
}

function report(run: TableRun, { table = TO_STDOUT, json, maxTokens = DEFAULT_MAX_TOKENS }: TableOptions): void {
  const failures = run.failures();
  if (json === true) printJson({ table: path.resolve(table), ...summaryOf(run), failed: failures.length });
  const reused = run.counts.reused === 0 ? '' : ` (${counted(run.counts.reused, 'answer')} reused)`;
  note(`${run.rows - failures.length} of ${counted(run.rows, 'row')} answered${table === TO_STDOUT ? '' : ` in ${table}`}${reused}`);
  if (failures.length === 0) return;
  for (const line of run.failureNotes()) note(`  ${line}`);
  if (failures.some(({ code }) => code === CUT)) note(`Some answers need more tokens. Add --max-tokens ${4 * maxTokens}`);
  process.exitCode = EXIT.failed;
}
