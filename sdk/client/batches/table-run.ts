import { FILE_LIMIT, MAX_BATCH_LINE_BYTES, MAX_BATCH_LINES } from '#contract/inference/batch-limits.ts';
import { generatesText } from '#contract/inference/model-kind.ts';
import { asRelevances } from '#contract/inference/relevance.ts';
import { nullIfNotFound } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';

import { type Batch, BATCH_ENDPOINTS, type CallableModel } from '../api/models.ts';
import type { GridApi } from '../grid-api.ts';
import { counted, sizeText } from '../pack/amounts.ts';
import type { InputTable } from './input-table.ts';
import { freeNames, tableBytes, type TableFormat } from './output-table.ts';
import { hasEnded, problemLines, progressMeter } from './progress.ts';
import { answerOf, DEFAULT_COLUMN, type Question, type Questions, type rowFiller } from './questions.ts';
import { type Failure, failureLines, failureOf, linesOfFile, type ResponseLine } from './responses.ts';

/**
 * Asks a model about each row of a table, for the CLI and the web UI: `planTable`, then `start`, `finish` and `bytes`.
 *
 * A request's `custom_id` is a hash of the model's fingerprint and the request, so equal rows are sent once, and an answer is valid wherever
 * it is found: in what the caller has stored, or in an earlier batch. Those batches are recognized by a digest in their metadata.
 * They are read newest first. One with `ask_again` in its metadata supersedes the older answers to its own requests, even where it fails.
 */

/** What a caller may keep for the next run. */
export interface StoredAnswers {
  /** The ended batches whose answers are all among these, so that they need not be read again. */
  readonly batches: readonly string[];
  /** By `custom_id`. */
  readonly answers: ReadonlyMap<string, string>;
  /** The newest batch, of any table, that their run knew. Later batches take precedence over these answers. */
  readonly newest?: Pick<Batch, 'id' | 'created_at'> | undefined;
}

export const NO_ANSWERS: StoredAnswers = { batches: [], answers: new Map() };

export interface TableHost {
  readonly api: Pick<GridApi, 'callableModel' | 'addFile' | 'openFile' | 'createBatch' | 'batches' | 'batch'>;
  /** Repeats `poll` until `isOver`, also through an outage of the grid. */
  readonly follow: <T>(poll: () => Promise<T>, isOver: (state: T) => boolean) => Promise<T>;
  /** False asks about all rows again. It throws if nobody can be asked. @param answers such as "3 answers" */
  readonly keepsAnswers: (cause: string, answers: string) => Promise<boolean>;
  readonly onProgress: (text: string) => void;
}

/** A character has at most three bytes, and the rest of the form needs room too. */
const MAX_BATCH_CHARACTERS = FILE_LIMIT / 3 - 1_024;
const SEARCHED_BATCHES = 100;
/** Takes the place of an id. */
const NO_TEXT = 'there is no text for the prompt';

type Problem = Omit<Failure, 'where'>;

export const digestOf = (...parts: unknown[]): string => sha256Of(Buffer.from(JSON.stringify(parts))).slice(0, 32);

const asksAgain = ({ metadata }: Batch): boolean => metadata?.['ask_again'] === 'true';
const supersedes = (batch: Batch): boolean => asksAgain(batch) && batch.status !== 'cancelled';

/** A running batch of an earlier run. */
interface Joinable {
  readonly batch: Batch;
  /** Its requests that allow enough tokens, and are not superseded. */
  readonly ids: readonly string[];
  readonly size: number;
}

interface Plan {
  readonly model: CallableModel;
  readonly questions: Questions;
  readonly table: InputTable;
  readonly stored: StoredAnswers;
  /** The context at which texts are truncated, if they are. */
  readonly truncatedAt: number | null;
  readonly sameWeights: boolean;
  readonly askAgain: boolean;
  readonly fillerOf: ReturnType<typeof rowFiller>;
  readonly metadata: { readonly table: string; readonly model: string; readonly name: string };
}

export class TableRun {
  /** The batches that this run waits for. */
  batches: readonly Batch[] = [];
  /** The requests that needed no batch, and those that this run has uploaded. */
  readonly counts = { reused: 0, sent: 0 };
  readonly #host: TableHost;
  readonly #plan: Plan;
  /** For each row, the ids of its questions, or why it is not sent. */
  readonly #rows: (readonly string[] | string)[];
  /** The first row and the question of each id. */
  readonly #requests = new Map<string, readonly [row: number, question: Question]>();
  readonly #answers = new Map<string, string>();
  readonly #problems = new Map<string, Problem>();
  readonly #collected = new Set<string>();
  /** The requests whose older answers do not count. It grows while the earlier batches are read. */
  readonly #superseded = new Set<string>();
  /** The requests that this run takes from each batch that it has joined. */
  readonly #joined = new Map<string, ReadonlySet<string>>();
  /** What the model's servers have reported about their weights during this run. */
  readonly #weights = new Set<string>();
  #newest: Batch | undefined;
  #askingAgain: 'no' | 'sending' | 'sent' = 'no';

  constructor(host: TableHost, plan: Plan) {
    this.#host = host;
    this.#plan = plan;
    this.#rows = plan.table.rows.map(({ problem, isBlank }, row) => {
      if (isBlank === true) return [];
      const fill = plan.fillerOf(row);
      if (problem !== undefined) return problem;
      return plan.questions.all.map((question) => {
        const texts: string[] = [];
        const body = question.body((template) => (texts[texts.length] = fill(template)));
        if (texts.includes('')) return NO_TEXT;
        const id = digestOf(plan.model.fingerprint, plan.truncatedAt, body);
        if (!this.#requests.has(id)) this.#requests.set(id, [row, question]);
        return id;
      });
    });
  }

  get rows(): number {
    return this.#rows.length;
  }

  /** The option with which the next run continues this one without a question. */
  get optionToContinue(): '--same-weights' | '--ask-again' | undefined {
    // Requests that were never sent, or whose batch was given up, would get their earlier answers back.
    const isGivenUp = this.batches.some((batch) => asksAgain(batch) && ['failed', 'cancelled'].includes(batch.status));
    if (this.#askingAgain === 'sending' || isGivenUp || this.#weights.size > 1) return '--ask-again';
    return this.#plan.model.weights_identified ? undefined : '--same-weights';
  }

  /** Collects earlier answers, joins the running batches that have missing ones, and submits the rest. @throws what `keepsAnswers` throws */
  async start(): Promise<void> {
    const { model, sameWeights, askAgain } = this.#plan;
    if (askAgain) return this.#askAgain();
    const running = await this.#readEarlier();
    const missing = new Set([...this.#requests.keys()].filter((id) => !this.#answers.has(id)));
    for (const joinable of running) this.#join(joinable, missing);
    this.#problems.clear();
    const earlier = this.#requests.size - missing.size;
    if (earlier > 0 && !model.weights_identified && !sameWeights) {
      const cause = `The grid cannot tell whether ${model.id} still has the weights of an earlier run`;
      if (!(await this.#host.keepsAnswers(cause, counted(earlier, 'answer')))) return this.#askAgain();
    }
    this.counts.reused = this.#answers.size;
    this.batches = running.map(({ batch }) => batch).filter(({ id }) => this.#joined.has(id));
    await this.#send(missing);
  }

  async #askAgain(): Promise<void> {
    this.#answers.clear();
    this.#collected.clear();
    this.#askingAgain = 'sending';
    await this.#send(new Set(this.#requests.keys()));
    this.#askingAgain = 'sent';
  }

  /** Takes the newest answer to each request, and returns the batches that still run. */
  async #readEarlier(): Promise<Joinable[]> {
    const { stored, metadata } = this.#plan;
    const { data: listed } = await this.#retry(() => this.#host.api.batches(SEARCHED_BATCHES));
    this.#newest = listed[0];
    const { id: newest, created_at: storedAt = -1 } = stored.newest ?? {};
    const isListed = listed.some(({ id }) => id === newest);
    // A colleague's batch is not listed.
    const known = listed.findIndex((batch) => (isListed ? batch.id === newest : batch.created_at <= storedAt));
    // The input may have had another name when its rows were asked again.
    const isRelated = (batch: Batch): boolean =>
      batch.metadata?.['table'] === metadata.table ||
      (stored.answers.size > 0 && asksAgain(batch) && batch.metadata?.['model'] === metadata.model);
    const isAllKept = [...stored.answers.keys()].every((id) => this.#requests.has(id));
    const running: Joinable[] = [];
    for (const source of listed.map((batch): Batch | 'stored' => batch).toSpliced(known < 0 ? listed.length : known, 0, 'stored')) {
      if (source === 'stored') {
        for (const [id, answer] of stored.answers)
          if (this.#requests.has(id) && !this.#answers.has(id) && !this.#superseded.has(id)) this.#answers.set(id, answer);
      } else if (!isRelated(source)) continue;
      else if (isAllKept && stored.batches.includes(source.id)) this.#collected.add(source.id);
      // Its files may have been deleted. The requests are then sent again.
      else if (this.#answers.size < this.#requests.size) running.push(...((await this.#read(source).catch(nullIfNotFound)) ?? []));
    }
    return running;
  }

  /** Collects an earlier batch that has ended, and returns one that runs. */
  async #read(listed: Batch): Promise<Joinable[]> {
    const { api, follow } = this.#host;
    let batch = listed.status === 'cancelling' ? await follow(() => api.batch(listed.id), hasEnded) : listed;
    if (!hasEnded(batch)) {
      const joinable = await this.#retry(() => this.#readInput(listed)).catch(nullIfNotFound);
      if (joinable !== null) return [joinable];
      // A batch that has ended since has lost its input.
      batch = await this.#retry(() => api.batch(listed.id));
    }
    const ids = await this.#retry(() => this.#collect(batch, (id) => !this.#superseded.has(id)));
    if (supersedes(batch)) for (const id of ids) this.#superseded.add(id);
    return [];
  }

  async #send(ids: ReadonlySet<string>): Promise<void> {
    for (const lines of this.#parts(ids)) {
      this.#host.onProgress(`sending ${counted(ids.size, 'request')}`);
      const batch = await this.#submit(lines);
      this.batches = [...this.batches, batch];
      this.#newest = batch;
      this.counts.sent += lines.length;
    }
  }

  /** Waits for the batches, and collects their answers and failures. */
  async finish(): Promise<void> {
    if (this.batches.length === 0) return;
    const { api, follow, onProgress } = this.#host;
    const describe = progressMeter();
    const poll = async (): Promise<boolean> => {
      this.batches = await Promise.all(this.batches.map(async (batch) => (hasEnded(batch) ? batch : api.batch(batch.id))));
      onProgress(describe(this.batches));
      return this.batches.every(hasEnded);
    };
    await follow(poll, (isOver) => isOver);
    for (const batch of this.batches) await this.#retry(() => this.#collect(batch, (id) => this.#joined.get(batch.id)?.has(id) ?? true));
  }

  /** The answers of this run's rows. */
  get stored(): StoredAnswers {
    const newest = this.#newest && { id: this.#newest.id, created_at: this.#newest.created_at };
    return { batches: [...this.#collected], answers: this.#answers, newest };
  }

  /** Also has the stored answers of other rows. Later batches may have superseded those, so `newest` stays. */
  get storedWithOthers(): StoredAnswers {
    const { stored } = this.#plan;
    const others = [...stored.answers].filter(([id]) => !this.#requests.has(id));
    return { ...stored, answers: new Map([...others, ...this.#answers]) };
  }

  /** One for each row that lacks an answer. */
  failures(): Failure[] {
    return this.#plan.table.rows.flatMap(({ where }, row) => {
      const problem = this.#problemOf(row);
      return problem === undefined ? [] : { where, ...problem };
    });
  }

  /** Says why rows have failed, and what to do. Empty if none has. @param repeat how the user continues this run */
  failureNotes(repeat: string): string[] {
    const { id, kind } = this.#plan.model;
    const failures = this.failures();
    const notes = failureLines(failures);
    if (notes.length === 0) return [];
    if (!generatesText(kind ?? undefined) && failures.some(({ code }) => code === 'context_length_exceeded'))
      notes.push('to use only the start of a long text, add --truncate, or choose "Truncate long texts" in the form');
    notes.push(`the column "${this.#addedNames().at(-1)}" has each reason. To try the failed rows again, ${repeat}`);
    if (
      kind === null &&
      // Nobody asks an embedding model questions, and these codes are about a row.
      this.#plan.questions.all.every(({ columns }) => columns.join() === DEFAULT_COLUMN) &&
      !failures.some(({ code }) => code === 'context_length_exceeded' || code === 'content_filter') &&
      this.batches.length > 0 &&
      this.batches.every(({ status, output_file_id: file }) => status === 'completed' && file === null) &&
      this.#answers.size === 0
    )
      notes.push(`the kind of ${id} is unknown. If it embeds, an admin must run \`corpgrid models set ${id} --kind embeddings\``);
    return notes;
  }

  /** The table with a column for each answer, and `error`. */
  bytes(format: TableFormat): Generator<Uint8Array> {
    const { table, questions } = this.#plan;
    const scores = questions.endpoint === BATCH_ENDPOINTS.rerank && asRelevances(Array.from(this.#answers.values(), Number));
    const answers = new Map(Array.from(this.#answers, ([id, text], at) => [id, scores ? String(scores[at]) : text]));
    return tableBytes(table, format, this.#addedNames(), (row) => {
      const ids = this.#rows[row];
      const cells = questions.all.flatMap((question, at) => {
        const answer = typeof ids === 'object' ? answers.get(ids[at] ?? '') : undefined;
        return (answer === undefined ? undefined : question.cells(answer)) ?? question.columns.map(() => null);
      });
      const text = this.#problemOf(row)?.reason;
      return [...cells, text === undefined ? null : { text, json: JSON.stringify(text) }];
    });
  }

  /** A digest of each answer in `bytes`, with its row and its columns. */
  contents(): Set<string> {
    const { table, questions } = this.#plan;
    const digests = new Set<string>();
    for (const [row, ids] of this.#rows.entries()) {
      for (const [at, id] of typeof ids === 'string' ? [] : ids.entries()) {
        const answer = this.#answers.get(id);
        if (answer !== undefined) digests.add(digestOf(table.csv?.head, table.rows[row]?.text, questions.all[at]?.columns, answer));
      }
    }
    return digests;
  }

  /** The columns that `bytes` adds. */
  #addedNames(): string[] {
    const { table, questions } = this.#plan;
    return freeNames([...questions.all.flatMap(({ columns }) => columns), 'error'], table);
  }

  #problemOf(row: number): Problem | undefined {
    const ids = this.#rows[row] ?? [];
    if (typeof ids === 'string') return { reason: ids };
    const id = ids.find((each) => !this.#answers.has(each));
    if (id === undefined) return undefined;
    if (id === NO_TEXT) return { reason: NO_TEXT };
    const ended = this.batches.find(({ status }) => status !== 'completed');
    const { reason, code } = this.#problems.get(id) ?? {};
    return { reason: reason ?? (ended && problemLines(ended)[0]) ?? `the batch ended as ${ended?.status} without an answer`, code };
  }

  #retry<T>(request: () => Promise<T>): Promise<T> {
    return this.#host.follow(request, () => true);
  }

  /** Takes the answers and failures of an ended batch. Returns all its ids. */
  async #collect(batch: Batch, isUsable: (id: string) => boolean): Promise<string[]> {
    const { api } = this.#host;
    const { fingerprint } = this.#plan.model;
    const ids: string[] = [];
    for await (const { custom_id: id, response } of linesOfFile<ResponseLine>(api, batch.output_file_id)) {
      ids.push(id);
      const [, question] = this.#requests.get(id) ?? [];
      if (question === undefined || this.#answers.has(id) || !isUsable(id)) continue;
      // The user has vouched for the answers of earlier runs.
      if (response?.model_weights !== undefined && this.batches.includes(batch)) this.#weights.add(response.model_weights);
      const hasOtherWeights = this.#weights.size > 1 && response?.model_weights !== [...this.#weights][0];
      const isOther = hasOtherWeights || (response?.model_fingerprint ?? fingerprint) !== fingerprint;
      const answer = isOther
        ? { reason: 'the model or its settings were changed during the run' }
        : answerOf(response?.body ?? {}, this.#plan.questions);
      if (typeof answer !== 'string') this.#problems.set(id, answer);
      else if (question.cells(answer) === undefined)
        this.#problems.set(id, { reason: 'the answer is not a JSON object with only the fields of the schema' });
      else this.#answers.set(id, answer);
    }
    for await (const line of linesOfFile<ResponseLine>(api, batch.error_file_id)) {
      ids.push(line.custom_id);
      if (isUsable(line.custom_id)) this.#problems.set(line.custom_id, failureOf(line));
    }
    // The next run must read the failures of a superseding batch again, or it would take older answers.
    const covered = supersedes(batch) ? this.#answers : this.#requests;
    if (hasEnded(batch) && ids.every((id) => covered.has(id))) this.#collected.add(batch.id);
    return ids;
  }

  async #readInput(batch: Batch): Promise<Joinable> {
    const { limits } = this.#plan.questions;
    const all: string[] = [];
    const ids: string[] = [];
    const lines = linesOfFile<{ custom_id: string; body: Questions['limits'] }>(this.#host.api, batch.input_file_id);
    for await (const { custom_id: id, body } of lines) {
      all.push(id);
      if ((body.max_tokens ?? 0) >= (limits.max_tokens ?? 0) && !this.#superseded.has(id)) ids.push(id);
    }
    if (supersedes(batch)) for (const id of all) this.#superseded.add(id);
    return { batch, ids, size: all.length };
  }

  /** A batch delivers only at its end, so one that mostly has other requests is not worth the wait. */
  #join({ batch, ids, size }: Joinable, missing: Set<string>): void {
    const useful = ids.filter((id) => missing.has(id));
    if (useful.length === 0 || useful.length < size / 2) return;
    for (const id of useful) missing.delete(id);
    this.#joined.set(batch.id, new Set(useful));
  }

  /** The lines of each batch. The questions about one row are neighbours. */
  *#parts(ids: ReadonlySet<string>): Generator<string[]> {
    const { model, questions, fillerOf } = this.#plan;
    let lines: string[] = [];
    let length = 0;
    for (const [id, [row, question]] of this.#requests) {
      if (!ids.has(id)) continue;
      const body = { model: model.id, ...question.body(fillerOf(row)), ...questions.limits };
      const line = `${JSON.stringify({ custom_id: id, method: 'POST', url: questions.endpoint, body })}\n`;
      if (line.length > MAX_BATCH_LINE_BYTES) {
        this.#problems.set(id, { reason: `the request is longer than ${sizeText(MAX_BATCH_LINE_BYTES)}` });
        continue;
      }
      if (lines.length === MAX_BATCH_LINES || length + line.length > MAX_BATCH_CHARACTERS) {
        yield lines;
        lines = [];
        length = 0;
      }
      lines.push(line);
      length += line.length;
    }
    if (lines.length > 0) yield lines;
  }

  async #submit(lines: string[]): Promise<Batch> {
    const { api } = this.#host;
    const { questions, metadata } = this.#plan;
    const form = new FormData();
    form.set('purpose', 'batch');
    form.set('file', new Blob(lines), 'requests.jsonl');
    const { id } = await this.#retry(() => api.addFile(form));
    const order = {
      input_file_id: id,
      endpoint: questions.endpoint,
      completion_window: '24h',
      metadata: { ...metadata, ...(this.#askingAgain !== 'no' && { ask_again: 'true' }), delete_input: 'true' },
    };
    let tries = 0;
    return this.#retry(async () => {
      // A coordinator may have created the batch before it failed.
      const listed = tries++ === 0 ? [] : (await api.batches(SEARCHED_BATCHES)).data;
      return listed.find((batch) => batch.input_file_id === id) ?? api.createBatch(order);
    });
  }
}
