import { NO_MATCH } from '#contract/api/job-status.ts';
import type { ResultTable } from '#contract/api/result-table.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import { answerCell, quotedCell } from '#contract/csv.ts';
import { sizeText } from '#contract/data/size-text.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { isEmptyFileSet } from '#runtime/files/file-set.ts';
import { Spool } from '#runtime/files/spool.ts';
import { mapBounded } from '#runtime/map-bounded.ts';

import { type OpenStored, readResult } from './read-result.ts';
import { DAMAGE_FIELD, MAX_FIELDS, type ResultRecord, type Shape, UnreadResult } from './result-records.ts';
import { familyOf, SharedNames } from './shared-names.ts';

const PARALLEL_READS = 8;
/** Each row repeats the shard's parameters and the names of its fields, so a small result can make many large rows. */
const MAX_SHARD_LENGTH = 32 * MIB;
const MAX_TABLE_BYTES = 1024 * MIB;
/** One table has three: with its header, without it, and a single line. */
const MAX_SHAPES = 4;
const BLOCK_LENGTH = 64 * 1024;
const OUTCOME_KEYS = ['shard', 'state', 'exit_code', 'seconds'];

type Pairs = (readonly [name: string, value: string])[];

/** A row before the columns are known. `outcome` has the shard, its state, its exit code and its seconds. */
type Row = readonly [outcome: (string | null)[], parameters: Pairs, fields: Pairs, error: string | null];

type Column = ResultTable['columns'][number] & { readonly key: string };

interface ShardResult {
  readonly report: ShardReport;
  readonly records: readonly ResultRecord[];
  /** What the records lack. */
  readonly losses: readonly string[];
}

function parametersOf({ input: { file, line, values = {} } }: ShardReport): Map<string, string> {
  const parameters = new Map(Object.entries(values));
  if (file !== undefined && !parameters.has('file')) parameters.set('file', file);
  return line !== undefined && parameters.size === 0 ? parameters.set('line', String(line)) : parameters;
}

function lengthOf(record: ResultRecord): number {
  return [...record].reduce((sum, [name, value]) => sum + name.length + value.length, 0);
}

function stateOf({ state, output, reusedFrom }: ShardReport, hasEnded: boolean): string {
  if (output !== null) return reusedFrom === undefined ? 'done' : 'reused';
  if (state === 'failed') return state;
  return hasEnded ? 'stopped' : state === 'leased' || state === 'voting' ? 'running' : 'waiting';
}

export interface TableOptions {
  readonly open: OpenStored;
  /** Whether the job has ended, so that no shard waits or runs. */
  readonly hasEnded: boolean;
  /** Quotes the stderr of a shard without output files. */
  readonly stderrOf?: (shard: number) => Promise<string>;
  /** The most rows. All shards are still read, because they determine the columns. */
  readonly limit?: number | undefined;
}

/** What names columns in printed text. `families` are the labels that share a column although their numbers differ. */
interface Reads {
  readonly headers: boolean;
  readonly labels: boolean;
  readonly families?: ReadonlySet<string>;
  readonly shape?: Shape;
}

/** The table of a job. Its columns depend on every shard, so the rows wait in a spool until `close`. */
export class TableBuilder {
  rows = 0;
  /** The number of shards whose results are missing from the table, wholly or in part. */
  unread = 0;
  /** False once a row was left out for the limit. */
  complete = true;
  readonly #options: TableOptions;
  readonly #spool = new Spool();
  readonly #parameters = new Set<string>();
  /** For each field of the results, whether it has only ever repeated the parameter of that name. */
  readonly #fields = new Map<string, boolean>();
  #isAscii = true;

  readonly #reads: Reads;
  readonly #headers = new SharedNames();
  readonly #labels = new SharedNames();
  /** The first few different shapes of printed tables, by their JSON. */
  readonly #shapes = new Map<string, Shape | null>();

  private constructor(options: TableOptions, reads: Reads) {
    this.#options = options;
    this.#reads = reads;
  }

  /** Reads all shards, and does so again if their texts do not agree on the names of columns. @throws GridError TOO_LARGE */
  static async of(
    pages: () => AsyncIterable<readonly ShardReport[]> | Iterable<readonly ShardReport[]>,
    options: TableOptions,
    reads: Reads = { headers: true, labels: true },
  ): Promise<TableBuilder> {
    const table = new TableBuilder(options, reads);
    try {
      for await (const reports of pages()) await table.#add(reports);
    } catch (error) {
      table.close();
      throw error;
    }
    const change = table.#disagreement();
    if (change === null) return table;
    table.close();
    return TableBuilder.of(pages, options, { ...reads, ...change });
  }

  /** Headers come first, because other labels may appear once none is read. */
  #disagreement(): Partial<Reads> | null {
    if (!this.#headers.haveWidest) return { headers: false };
    // Some shards print a table without its header, or only one line of it.
    const tables = [...this.#shapes.values()].filter((shape) => shape !== null);
    const headed = tables.filter(({ header }) => header !== null);
    const [shape] = [...headed, ...tables];
    const isOneTable = headed.length < 2 && tables.every(({ delimiter, width }) => delimiter === shape?.delimiter && width === shape.width);
    if (shape && isOneTable && this.#shapes.size > 1 && this.#reads.shape === undefined) return { shape };
    if (this.#labels.areDistinct) return { labels: false };
    return this.#labels.varying.size > 0 ? { families: this.#labels.varying } : null;
  }

  readonly #columnsOfLabels = (names: readonly string[]): readonly string[] | null => {
    const { labels, families } = this.#reads;
    if (families !== undefined) return names.map((name) => (families.has(familyOf(name)) ? familyOf(name) : name));
    return labels && this.#labels.add(names) ? names : null;
  };

  async #add(reports: readonly ShardReport[]): Promise<void> {
    const read = async (report: ShardReport): Promise<ShardResult> => {
      const losses: string[] = [];
      if (report.outputPatterns !== undefined && report.output !== null && isEmptyFileSet(report.output)) {
        const reason = NO_MATCH + ((await this.#options.stderrOf?.(report.shard)) ?? '');
        return { report: { ...report, reason }, records: [], losses };
      }
      try {
        return {
          report,
          records: await readResult(report, this.#options.open, {
            onLoss: (loss) => losses.push(loss),
            acceptsHeader: (names) => this.#reads.headers && this.#headers.add(names),
            columnsOfLabels: this.#columnsOfLabels,
            shape: this.#reads.shape,
            onShape: (shape) => this.#shapes.size < MAX_SHAPES && this.#shapes.set(JSON.stringify(shape), shape),
          }),
          losses,
        };
      } catch (error) {
        if (!(error instanceof UnreadResult)) throw error;
        return { report, records: [], losses: [error.message] };
      }
    };
    for (let from = 0; from < reports.length; from += PARALLEL_READS) {
      const some = reports.slice(from, from + PARALLEL_READS);
      for (const result of await mapBounded(some, PARALLEL_READS, read)) this.#addShard(result);
    }
  }

  #addShard({ report, ...read }: ShardResult): void {
    const parameters = parametersOf(report);
    const problem = this.#sizeProblem(read.records, parameters);
    const { records, losses } = problem === null ? read : { records: [], losses: [problem] };
    let error = losses.length === 0 ? report.reason : losses.join('; ');
    const { shard, exitCode, seconds } = report;
    const time = seconds === null ? null : String(Number(seconds.toFixed(3)));
    const outcome = [String(shard), stateOf(report, this.#options.hasEnded), exitCode === null ? null : String(exitCode), time];
    for (const name of parameters.keys()) this.#parameters.add(name);
    for (const record of records.length === 0 ? [new Map<string, string>()] : records) {
      const damage = record.get(DAMAGE_FIELD);
      const fields = [...record].filter(([name]) => name !== DAMAGE_FIELD);
      for (const [name, value] of fields) this.#fields.set(name, this.#fields.get(name) !== false && parameters.get(name) === value);
      if (this.rows === this.#options.limit) this.complete = false;
      if (!this.complete) continue;
      const line = `${JSON.stringify([outcome, [...parameters], fields, [damage, error].filter(Boolean).join('; ') || null] satisfies Row)}\n`;
      const bytes = Buffer.from(line);
      this.#isAscii &&= bytes.length === line.length;
      this.#spool.write(bytes);
      this.rows += 1;
      // Only the shard's first row reports the losses.
      if (losses.length > 0) error = null;
      if (this.#spool.size <= MAX_TABLE_BYTES) continue;
      throw new GridError('TOO_LARGE', `a table is limited to ${sizeText(MAX_TABLE_BYTES)}`, { fix: 'download the results with --out' });
    }
    if (losses.length > 0 || records.some((record) => record.has(DAMAGE_FIELD))) this.unread += 1;
  }

  #sizeProblem(records: readonly ResultRecord[], parameters: ResultRecord): string | null {
    const length = records.reduce((sum, record) => sum + lengthOf(record), records.length * lengthOf(parameters));
    if (length > MAX_SHARD_LENGTH) return `the rows of this shard would have more than ${sizeText(MAX_SHARD_LENGTH)}`;
    const added = new Set(records.flatMap((record) => [...record.keys()].filter((name) => !this.#fields.has(name))));
    return this.#fields.size + added.size > MAX_FIELDS ? `a table has at most ${MAX_FIELDS} fields of results` : null;
  }

  /** A column whose name is taken gets a prefix. The `kept` parameters come first, and so keep their names. */
  #columns(kept: readonly string[] = []): Column[] {
    const taken = new Set<string>();
    const named = (kind: Column['kind'], key: string): Column => {
      let name = key;
      while (taken.has(name)) name = `${kind === 'parameter' || kind === 'result' ? kind : 'run'}.${name}`;
      taken.add(name);
      return { name, key, kind };
    };
    const first = kept.map((key) => named('parameter', key));
    const shard = named('shard', 'shard');
    const outcome = OUTCOME_KEYS.slice(1).map((key) => named('outcome', key));
    const error = named('outcome', 'error');
    return [
      ...first,
      shard,
      ...[...this.#parameters].flatMap((key) => (kept.includes(key) ? [] : named('parameter', key))),
      ...outcome,
      ...[...this.#fields].flatMap(([key, isRepeat]) => (isRepeat ? [] : named('result', key))),
      error,
    ];
  }

  /** Yields the rows as text, many at a time. */
  async *#blocks(columns: readonly Column[], textOf: (cells: (string | null)[]) => string): AsyncGenerator<string> {
    const decoder = new TextDecoder();
    let unfinished = '';
    let block = '';
    for await (const chunk of this.#spool.read()) {
      const lines = (unfinished + decoder.decode(chunk, { stream: true })).split('\n');
      unfinished = lines.pop() ?? '';
      for (const line of lines) {
        const [outcome, parameters, fields, error] = JSON.parse(line) as Row;
        const own = new Map([...OUTCOME_KEYS.map((key, at) => [key, outcome[at]] as const), ['error', error]]);
        const values = { shard: own, outcome: own, parameter: new Map(parameters), result: new Map(fields) };
        block += textOf(columns.map(({ kind, key }) => values[kind].get(key) ?? null));
        if (block.length < BLOCK_LENGTH) continue;
        yield block;
        block = '';
      }
    }
    yield block;
  }

  /** The columns of a CSV input among the job's `shards` come first, with their names, cells and delimiter. */
  async *csv(shards?: JobSpec['shards']): AsyncGenerator<string> {
    const table = shards !== undefined && 'table' in shards ? shards.table : undefined;
    const { delimiter = ',', columns: kept = 0 } = table?.csv ?? {};
    const columns = this.#columns(table?.columns.slice(0, kept));
    const lineOf = (cells: (string | null)[]): string =>
      `${cells.map((cell, at) => (at < kept ? quotedCell : answerCell)(cell ?? '', delimiter)).join(delimiter)}\r\n`;
    // Excel reads UTF-8 only after a byte order mark, which other programs take for a part of the first name.
    yield (this.#isAscii ? '' : '\uFEFF') + lineOf(columns.map(({ name }) => name));
    yield* this.#blocks(columns, lineOf);
  }

  /** The text of a `ResultTable`. */
  async *json(): AsyncGenerator<string> {
    const columns = this.#columns().map(({ name, kind }) => ({ name, kind }));
    yield `${JSON.stringify({ columns, complete: this.complete, unread: this.unread }).slice(0, -1)},"rows":[`;
    let rows = 0;
    yield* this.#blocks(this.#columns(), (cells) => (rows++ === 0 ? '' : ',') + JSON.stringify(cells));
    yield ']}';
  }

  close(): void {
    this.#spool.close();
  }
}
