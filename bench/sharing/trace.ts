import { readFile } from 'node:fs/promises';

import { DEFAULT_RUN_MIB } from '#contract/agent/auto-memory.ts';
import { GridError } from '#runtime/errors.ts';
import { columnNameOf, usedWidthOf } from '#sdk/client/pack/csv-layout.ts';
import { readRecords } from '#sdk/client/pack/csv-table.ts';
import { lineError, type RowSource } from '#sdk/client/pack/read-lines.ts';

import { DAY, type Job, type Machine } from './workload.ts';

/** CorpGrid's longest time limit. */
export const MAX_SECONDS = 14 * DAY;
const MAX_SPAN = 1_000 * DAY;
const REQUIRED = ['submit_s', 'user', 'run_s'];

interface NumberColumn {
  readonly least: number;
  readonly most: number;
  /** A column with a default takes only whole numbers. */
  readonly byDefault?: number;
}

const NUMBERS = {
  submit_s: { least: 0, most: 10_000_000_000 },
  run_s: { least: 0, most: MAX_SPAN },
  cores: { least: 1, most: 1_000_000, byDefault: 1 },
  gpus: { least: 0, most: 1_000_000, byDefault: 0 },
  memory_mib: { least: 1, most: 1_048_576, byDefault: DEFAULT_RUN_MIB },
  shards: { least: 1, most: 100_000, byDefault: 1 },
} satisfies Record<string, NumberColumn>;
const COLUMNS = ['user', ...Object.keys(NUMBERS)];

/** Reads `64x8g` or `20x16c`. A machine has eight cores for each GPU, and 4 GiB for each core. */
export function parseMachines(text: string): Machine[] {
  const [, count, size, unit] = /^([1-9]\d{0,2})x([1-9]\d{0,2})([cg])$/.exec(text.toLowerCase()) ?? [];
  const gpus = unit === 'g' ? Number(size) : 0;
  const cores = unit === 'g' ? 8 * gpus : Number(size);
  if (count === undefined || gpus > 16 || cores > 256) {
    const fix = 'write 64x8g for 64 machines of eight GPUs, or 20x16c for 20 of 16 cores; the limits are 999 machines, 16g and 256c';
    throw new GridError('BAD_SPEC', `--machines cannot be "${text}"`, { fix });
  }
  return Array.from({ length: Number(count) }, () => ({ cores, gpus, memoryMiB: 4_096 * cores }));
}

export async function readTrace(name: string, warn: RowSource['warn']): Promise<Job[]> {
  const bytes = await readFile(name).catch((error: Error) => {
    throw new GridError('BAD_SPEC', `${name} cannot be read: ${error.message}`, { fix: 'give --trace the path of a CSV file' });
  });
  return parseTrace({ name, bytes: [bytes], warn });
}

/** The jobs in the order of submission, with the first at time 0. */
export async function parseTrace(source: RowSource): Promise<Job[]> {
  const { name } = source;
  const batches = [];
  for await (const batch of readRecords(source, COLUMNS)) batches.push(batch);
  const [header, ...rows] = batches.flat().filter(({ cells }) => usedWidthOf(cells) > 0);
  if (header === undefined || rows.length === 0)
    throw new GridError('BAD_SPEC', `${name} has no jobs`, { fix: `write the header ${REQUIRED.join()}, and one row for each job` });
  const columns = columnsOf(header.cells, header.line, source);
  const jobs = rows.map(({ line, cells }) => {
    if (usedWidthOf(cells) > columns.length || cells.length < columns.length)
      throw lineError(
        name,
        line,
        `has ${cells.length} fields, but the header has ${columns.length}`,
        'give every row one field per column',
      );
    return jobOf((column) => cells[columns.indexOf(column)]?.trim() ?? '', name, line);
  });
  jobs.sort((a, b) => a.submitAt - b.submitAt);
  const first = jobs[0]?.submitAt ?? 0;
  if (jobs.some(({ submitAt }) => submitAt - first > MAX_SPAN))
    throw new GridError('BAD_SPEC', `${name} spans more than ${MAX_SPAN / DAY} days`, {
      fix: 'give submit_s in seconds, or use fewer rows',
    });
  return jobs.map((job) => ({ ...job, submitAt: job.submitAt - first }));
}

function columnsOf(cells: readonly string[], line: number, { name, warn }: RowSource): string[] {
  const columns = cells.slice(0, usedWidthOf(cells)).map((cell) => columnNameOf(cell).toLowerCase().replaceAll(/[ -]/g, '_'));
  const missing = REQUIRED.find((column) => !columns.includes(column));
  if (missing !== undefined) throw lineError(name, line, `has no column ${missing}`, `name the columns ${REQUIRED.join(', ')} in a header`);
  const repeated = COLUMNS.find((column) => columns.indexOf(column) !== columns.lastIndexOf(column));
  if (repeated !== undefined) throw lineError(name, line, `has two columns named ${repeated}`, 'remove one of them');
  for (const column of columns.filter((each) => each !== '' && !COLUMNS.includes(each)))
    warn(`The column "${column}" of ${name} is ignored. The known ones are ${COLUMNS.join(', ')}.`);
  return columns;
}

function jobOf(cell: (column: string) => string, name: string, line: number): Job {
  function number(column: keyof typeof NUMBERS): number {
    const { least, most, byDefault }: NumberColumn = NUMBERS[column];
    const text = cell(column);
    if (text === '' && byDefault !== undefined) return byDefault;
    const refuse = (fix: string): GridError => lineError(name, line, `has "${text}" as ${column}`, fix);
    if (/^[1-9]\d{0,2}[.,]\d{3}$/.test(text)) throw refuse('remove the thousands separator, or round to two decimals');
    const value = /^\+?\d+([.,]\d+)?(e[-+]?\d+)?$/i.test(text) ? Number(text.replace(',', '.')) : Number.NaN;
    if (value >= least && value <= most && (byDefault === undefined || Number.isInteger(value))) return value;
    throw refuse(`write ${byDefault === undefined ? 'seconds' : 'a whole number'} from ${least} to ${most}, without separators or units`);
  }
  if (cell('user') === '') throw lineError(name, line, 'has no user', 'name a person in every row, and remove totals and notes');
  return {
    person: cell('user').normalize(),
    submitAt: number('submit_s'),
    priority: 0,
    shards: number('shards'),
    seconds: number('run_s'),
    spread: 0,
    cores: number('cores'),
    gpus: number('gpus'),
    memoryMiB: number('memory_mib'),
    usedMiB: number('memory_mib'),
  };
}

/** Divides the jobs that exceed the time limit. Each part is submitted when the one before could have ended, so the load stays the same. */
export function withinTimeLimit(jobs: readonly Job[]): Job[] {
  const parts = jobs.flatMap((job) =>
    Array.from({ length: Math.max(1, Math.ceil(job.seconds / MAX_SECONDS)) }, (_, part) => ({
      ...job,
      submitAt: job.submitAt + part * MAX_SECONDS,
      seconds: Math.min(MAX_SECONDS, job.seconds - part * MAX_SECONDS),
      isContinuation: part > 0,
    })),
  );
  return parts.sort((a, b) => a.submitAt - b.submitAt);
}

/** The `count` jobs in the middle of a trace, after the remainders of the earlier jobs that would still be running. */
export function sliceOf(jobs: readonly Job[], count: number): Job[] {
  const first = Math.max(0, Math.floor((jobs.length - count) / 2));
  const from = jobs[first]?.submitAt ?? 0;
  return jobs.slice(0, first + count).flatMap((job, index) => {
    if (index >= first) return { ...job, submitAt: job.submitAt - from };
    const seconds = job.submitAt + job.seconds - from;
    return seconds > 0 ? { ...job, submitAt: 0, seconds, isContinuation: true } : [];
  });
}
