import { FILE_LIMIT, MAX_BATCH_LINE_BYTES, MAX_BATCH_LINES } from '#contract/inference/batch-limits.ts';
import { generatesText } from '#contract/inference/model-kind.ts';
import { asRelevances } from '#contract/inference/relevance.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';

import { type Batch, BATCH_ENDPOINTS, type CallableModel } from '../api/models.ts';
import type { GridApi } from '../grid-api.ts';
import { counted, sizeText } from '../pack/amounts.ts';
import type { InputTable } from './input-table.ts';
import { freeNames, tableBytes, type TableFormat } from './output-table.ts';
import { hasEnded, problemLines, progressMeter } from './progress.ts';
import { answerOf, DEFAULT_COLUMN, type Question, type Questions, type rowFiller } from './questions.ts';
import { type Failure, failureLines, failureOf, linesOfFile, type ResponseLine, uploadFile } from './responses.ts';
import { WeightsCheck, type WeightsHost } from './weights-check.ts';

/**
 * Asks a model about each row of a table, for the CLI and the web UI: `planTable`, then `start`, `finish` and `bytes`.
 *
 * A request's `custom_id` is a hash of the model's fingerprint and the request, so equal rows are sent once, and an answer is valid wherever
 * it is found: in what the caller has stored, or in an earlier batch. Those batches are recognized by a digest in their metadata.
 * A `WeightsCheck` decides whether answers still count if the grid cannot identify the model's weights. If they do not, the table gets a
 * new revision, which is part of the hash.
 */

/** What a caller may keep for the next run. */
export interface StoredAnswers {
  /** The ended batches whose answers are all among these, so that they need not be read again. */
  readonly batches: readonly string[];
  /** By `custom_id`. */
  readonly answers: ReadonlyMap<string, string>;
  /** By a model's fingerprint: when the user last had all rows asked again, in ms since 1970. */
  readonly revisions: Readonly<Record<string, number>>;
}

export const NO_ANSWERS: StoredAnswers = { batches: [], answers: new Map(), revisions: {} };

export interface TableHost extends WeightsHost {
  readonly api: WeightsHost['api'] & Pick<GridApi, 'createBatch' | 'batches' | 'batch'>;
  readonly onProgress: (text: string) => void;
}

/** A character has at most three bytes, and the rest of the form needs room too. */
const MAX_BATCH_CHARACTERS = FILE_LIMIT / 3 - 1_024;
const SEARCHED_BATCHES = 100;
/** Takes the place of an id. */
const NO_TEXT = 'there is no text for the prompt';

type Problem = Omit<Failure, 'where'>;

export const digestOf = (...parts: unknown[]): string => sha256Of(Buffer.from(JSON.stringify(parts))).slice(0, 32);

/** The latest batches of a table, by the digest in their metadata. */
export async function batchesOf({ api }: TableHost, table: string): Promise<Batch[]> {
  const { data } = await api.batches(SEARCHED_BATCHES);
  return data.filter(({ metadata }) => metadata?.['table'] === table);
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
  #rows: (readonly string[] | string)[] = [];
  /** The first row and the question of each id. */
  readonly #requests = new Map<string, readonly [row: number, question: Question]>();
  readonly #answers = new Map<string, string>();
  readonly #problems = new Map<string, Problem>();
  readonly #collected = new Set<string>();
  readonly #weights: WeightsCheck;
  #revision = 0;

  constructor(host: TableHost, plan: Plan) {
    this.#host = host;
    this.#plan = plan;
    this.#weights = new WeightsCheck(host, plan.model, plan.sameWeights);
  }

  /** Identifies the requests, and forgets all that belongs to another revision. */
  #setRevision(revision: number): void {
    const plan = this.#plan;
    this.#revision = revision;
    this.batches = [];
    this.counts.reused = 0;
    for (const known of [this.#requests, this.#answers, this.#problems, this.#collected]) known.clear();
    this.#rows = plan.table.rows.map(({ problem, isBlank }, row) => {
      if (isBlank === true) return [];
      const fill = plan.fillerOf(row);
      if (problem !== undefined) return problem;
      return plan.questions.all.map((question) => {
        const texts: string[] = [];
        const body = question.body((template) => (texts[texts.length] = fill(template)));
        if (texts.includes('')) return NO_TEXT;
        const id = digestOf(plan.model.fingerprint, revision, plan.truncatedAt, body);
        if (!this.#requests.has(id)) this.#requests.set(id, [row, question]);
        return id;
      });
    });
  }

  get rows(): number {
    return this.#plan.table.rows.length;
  }

  /** Collects earlier answers, joins the running batches that have missing ones, and submits the rest. @throws what `keepsAnswers` throws */
  async start(): Promise<void> {
    const { api, follow } = this.#host;
    const { model, stored, askAgain, metadata } = this.#plan;
    const earlier = await this.#retry(() => batchesOf(this.#host, metadata.table));
    const revisions = earlier.map((batch) => Number(batch.metadata?.['revision']) || 0);
    this.#setRevision(Math.max(stored.revisions[model.fingerprint] ?? 0, ...revisions));
    if (askAgain) return this.#askAgain();
    for (const [id, answer] of stored.answers) if (this.#requests.has(id)) this.#answers.set(id, answer);
    if (this.#answers.size > 0) this.#weights.usesStored();
    const isAllKept = this.#answers.size === stored.answers.size;
    const running: Batch[] = [];
    for (const found of earlier) {
      const batch = found.status === 'cancelling' ? await follow(() => api.batch(found.id), hasEnded) : found;
      if (!hasEnded(batch)) running.push(batch);
      else if (isAllKept && stored.batches.includes(batch.id)) this.#collected.add(batch.id);
      // Its files may have been deleted. The requests are then sent again.
      else if (this.#answers.size < this.#requests.size) await this.#retry(() => this.#collectEarlier(batch)).catch(() => {});
    }
    const inputs = new Map<Batch, string[]>();
    for (const batch of this.#answers.size < this.#requests.size ? running : []) {
      // A batch that has ended since has lost its input.
      const collect = async (): Promise<void> => this.#collectEarlier(await api.batch(batch.id));
      await this.#retry(async () => inputs.set(batch, await this.#usableIds(batch))).catch(() => this.#retry(collect).catch(() => {}));
    }
    if (!(await this.#weights.keeps(this.#answers.size))) return this.#askAgain();
    const missing = new Set([...this.#requests.keys()].filter((id) => !this.#answers.has(id)));
    this.counts.reused = this.#answers.size;
    for (const [batch, ids] of inputs) this.#join(batch, ids, missing);
    this.#problems.clear();
    await this.#send(missing);
  }

  async #askAgain(): Promise<void> {
    // The time orders revisions that were made without knowing of each other.
    this.#setRevision(Math.max(Date.now(), this.#revision + 1));
    await this.#send(new Set(this.#requests.keys()));
  }

  async #send(ids: ReadonlySet<string>): Promise<void> {
    for (const lines of this.#parts(ids)) {
      this.#host.onProgress(`sending ${counted(ids.size, 'request')}`);
      this.batches = [...this.batches, await this.#submit(lines)];
      this.counts.sent += lines.length;
    }
  }

  /** Waits for the batches, and collects their answers and failures. They then count as delivered. @throws what `keepsAnswers` throws */
  async finish(): Promise<void> {
    while (this.batches.length > 0) {
      await this.#wait();
      if (await this.#weights.keeps(this.#answers.size)) break;
      await this.#askAgain();
    }
    await this.#weights.deliver();
  }

  async #wait(): Promise<void> {
    const { api, follow, onProgress } = this.#host;
    const describe = progressMeter();
    const poll = async (): Promise<boolean> => {
      this.batches = await Promise.all(this.batches.map(async (batch) => (hasEnded(batch) ? batch : api.batch(batch.id))));
      onProgress(describe(this.batches));
      return this.batches.every(hasEnded);
    };
    await follow(poll, (isOver) => isOver);
    await this.#weights.waitedFor(this.batches);
    for (const batch of this.batches) {
      await this.#retry(() => this.#collect(batch));
      await this.#retry(async () => {
        for await (const line of linesOfFile<ResponseLine>(api, batch.error_file_id)) this.#problems.set(line.custom_id, failureOf(line));
      });
    }
  }

  /** The answers of this run's rows. */
  get stored(): StoredAnswers {
    const { stored, model } = this.#plan;
    const revisions = { ...stored.revisions, ...(this.#revision > 0 && { [model.fingerprint]: this.#revision }) };
    return { batches: [...this.#collected], answers: this.#answers, revisions };
  }

  /** One for each row that lacks an answer. */
  failures(): Failure[] {
    return this.#plan.table.rows.flatMap(({ where }, row) => {
      const problem = this.#problemOf(row);
      return problem === undefined ? [] : { where, ...problem };
    });
  }

  /** Says why rows have failed, and what to do. Empty if none has. */
  failureNotes(): string[] {
    const { id, kind } = this.#plan.model;
    const failures = this.failures();
    const notes = failureLines(failures);
    if (notes.length === 0) return [];
    if (!generatesText(kind ?? undefined) && failures.some(({ code }) => code === 'context_length_exceeded'))
      notes.push('to use only the start of a long text, add --truncate, or choose "Truncate long texts" in the form');
    notes.push(`the column "${this.#addedNames().at(-1)}" has each reason. A second run sends only new and failed rows`);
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

  async #collectEarlier(batch: Batch): Promise<void> {
    const before = this.#answers.size;
    try {
      await this.#collect(batch);
    } finally {
      // A broken download has added answers too.
      if (this.#answers.size > before) await this.#weights.uses(batch);
    }
  }

  async #collect(batch: Batch): Promise<void> {
    const { fingerprint } = this.#plan.model;
    let hasOthers = false;
    for await (const { custom_id: id, response } of linesOfFile<ResponseLine>(this.#host.api, batch.output_file_id)) {
      const [, question] = this.#requests.get(id) ?? [];
      hasOthers ||= question === undefined;
      if (question === undefined || this.#answers.has(id)) continue;
      const isOther = (response?.model_fingerprint ?? fingerprint) !== fingerprint;
      const answer = isOther
        ? { reason: 'the model or its settings were changed during the run' }
        : answerOf(response?.body ?? {}, this.#plan.questions);
      if (typeof answer !== 'string') this.#problems.set(id, answer);
      else if (question.cells(answer) === undefined)
        this.#problems.set(id, { reason: 'the answer is not a JSON object with only the fields of the schema' });
      else {
        this.#answers.set(id, answer);
        this.#weights.saw(response?.model_registrations);
      }
    }
    if (!hasOthers && hasEnded(batch)) this.#collected.add(batch.id);
  }

  /** The requests of a running batch that allow enough tokens. */
  async #usableIds(batch: Batch): Promise<string[]> {
    const { limits } = this.#plan.questions;
    const ids: string[] = [];
    const lines = linesOfFile<{ custom_id: string; body: Questions['limits'] }>(this.#host.api, batch.input_file_id);
    for await (const { custom_id: id, body } of lines) if ((body.max_tokens ?? 0) >= (limits.max_tokens ?? 0)) ids.push(id);
    return ids;
  }

  /** A batch delivers only at its end, so one that mostly has other requests is not worth the wait. */
  #join(batch: Batch, ids: readonly string[], missing: Set<string>): void {
    const useful = ids.filter((id) => missing.has(id));
    if (useful.length === 0 || useful.length < ids.length / 2) return;
    for (const id of useful) missing.delete(id);
    this.batches = [...this.batches, batch];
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
    const id = await this.#retry(() => uploadFile(api, 'requests.jsonl', lines));
    const order = {
      input_file_id: id,
      endpoint: questions.endpoint,
      completion_window: '24h',
      metadata: { ...metadata, ...(await this.#weights.newMarker()), revision: String(this.#revision), delete_input: 'true' },
    };
    let tries = 0;
    return this.#retry(async () => {
      // A coordinator may have created the batch before it failed.
      const created =
        tries++ === 0 ? undefined : (await batchesOf(this.#host, this.#plan.metadata.table)).find((batch) => batch.input_file_id === id);
      return created ?? api.createBatch(order);
    });
  }
}
