import { FILE_LIMIT, MAX_BATCH_LINE_BYTES, MAX_BATCH_LINES } from '#contract/inference/batch-limits.ts';
import { generatesText } from '#contract/inference/model-kind.ts';
import { asRelevances } from '#contract/inference/relevance.ts';
import { GridError, nullIfNotFound } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';

import { type Batch, BATCH_ENDPOINTS } from '../api/models.ts';
import { counted, sizeText } from '../pack/amounts.ts';
import { readEarlier, revisionsOf } from './earlier-answers.ts';
import { freeNames, tableBytes, type TableFormat } from './output-table.ts';
import { hasEnded, problemLines, progressMeter } from './progress.ts';
import { DEFAULT_COLUMN, type Question } from './questions.ts';
import { type Failure, failureLines } from './responses.ts';
import { differ, type Problem, TableAnswers } from './table-answers.ts';
import { latestBatches, retried, type StoredAnswers, type TableHost, type TablePlan } from './table-plan.ts';
import { explain } from './weight-doubts.ts';

/**
 * Asks a model about each row of a table, for the CLI and the web UI: `planTable`, then `start`, `finish` and `bytes`.
 *
 * A request's `custom_id` is a hash of the model's fingerprint and the request, so equal rows are sent once, and an answer is valid wherever
 * it is found: in what the caller has stored, or in an earlier batch. To discard answers, the grid gives their requests a new revision, which
 * follows the hash in the id. No copy of those answers then matches a request.
 */

/** A character has at most three bytes, and the rest of the form needs room too. */
const MAX_BATCH_CHARACTERS = FILE_LIMIT / 3 - 1_024;
/** Takes the place of an id. */
const NO_TEXT = 'there is no text for the prompt';

const DIGEST_LENGTH = 32;

export const digestOf = (...parts: unknown[]): string => sha256Of(Buffer.from(JSON.stringify(parts))).slice(0, DIGEST_LENGTH);

export class TableRun {
  /** The batches that this run waits for. */
  batches: readonly Batch[] = [];
  /** The requests that needed no batch, and those that this run has uploaded. */
  readonly counts = { reused: 0, sent: 0 };
  readonly #host: TableHost;
  readonly #plan: TablePlan;
  /** For each row, the ids of its questions, or why it is not sent. */
  #rows: (readonly string[] | string)[];
  /** The first row and the question of each id. */
  readonly #requests = new Map<string, readonly [row: number, question: Question]>();
  /** The requests that this run takes from each batch that it has joined. */
  readonly #joined = new Map<string, ReadonlySet<string>>();
  #answers: TableAnswers;
  #reused: readonly string[] = [];
  #newest: Batch | undefined;

  constructor(host: TableHost, plan: TablePlan) {
    this.#host = host;
    this.#plan = plan;
    this.#answers = new TableAnswers(host.api, plan, this.#requests);
    this.#rows = plan.table.rows.map(({ problem, isBlank }, row) => {
      if (isBlank === true) return [];
      const fill = plan.fillerOf(row);
      if (problem !== undefined) return problem;
      return plan.questions.all.map((question) => {
        const texts: string[] = [];
        const body = question.body((template) => (texts[texts.length] = fill(template)));
        if (texts.includes('')) return NO_TEXT;
        const id = digestOf(plan.model.fingerprint, body);
        if (!this.#requests.has(id)) this.#requests.set(id, [row, question]);
        return id;
      });
    });
  }

  /** Without blank ones. */
  get rows(): number {
    return this.#plan.table.rows.filter(({ isBlank }) => isBlank !== true).length;
  }

  /** The option with which the next run continues this one without a question. */
  get optionToContinue(): '--same-weights' | '--mixed-weights' | undefined {
    if (this.#answers.doubted.size > 0) return '--mixed-weights';
    return this.#plan.model.weights_identified ? undefined : '--same-weights';
  }

  /** Collects earlier answers, joins the running batches that have missing ones, and submits the rest. @throws what `keepsAnswers` throws */
  async start(): Promise<void> {
    const { model, sameWeights, askAgain } = this.#plan;
    if (askAgain) return this.#askAgain();
    await this.#revise(false);
    const listed = await retried(this.#host, () => latestBatches(this.#host));
    this.#newest = listed[0];
    const { joined, missing } = await readEarlier(this.#host, this.#plan, { requests: this.#requests, answers: this.#answers, listed });
    const earlier = this.#requests.size - missing.size;
    if (earlier === 0) this.#checkOnline();
    if (!(await this.#keepsAnswers(model.weights_identified || sameWeights ? 0 : earlier))) return this.#askAgain();
    this.#reused = [...this.#answers.texts.keys()];
    this.counts.reused = this.#reused.length;
    this.batches = joined.map(([batch]) => batch);
    for (const [{ id }, ids] of joined) this.#joined.set(id, ids);
    const { problems } = this.#answers;
    if (this.#plan.isOffline) for (const id of missing) problems.set(id, problems.get(id) ?? { reason: 'no machine offers the model now' });
    else {
      problems.clear();
      await this.#send(missing);
    }
  }

  /** Asks if the table may have mixed weights, or else about this number of an earlier run's answers. */
  async #keepsAnswers(earlier: number): Promise<boolean> {
    const { model, mixedWeights, isOffline } = this.#plan;
    const doubt = this.#answers.takeDoubt(this.batches);
    if (doubt !== undefined && !mixedWeights) {
      const { cause: sign, condition } = await explain(this.#host, doubt);
      const cause = `Some answers of ${model.id} may have other weights or settings than the rest: ${sign}`;
      return this.#host.keepsAnswers({ cause, condition, answers: counted(this.#answers.texts.size, 'answer'), option: '--mixed-weights' });
    }
    const grid = isOffline ? `The model ${model.id} is offline or was removed, so the grid` : 'The grid';
    const cause = `${grid} cannot tell whether ${model.id} still has the weights of an earlier run`;
    return earlier === 0 || this.#host.keepsAnswers({ cause, answers: counted(earlier, 'answer'), option: '--same-weights' });
  }

  async #askAgain(): Promise<void> {
    this.#checkOnline();
    await this.#revise(true);
    this.#answers = new TableAnswers(this.#host.api, this.#plan, this.#requests);
    this.batches = [];
    this.#reused = [];
    this.counts.reused = 0;
    await this.#send(new Set(this.#requests.keys()));
  }

  /** Gives the ids their current revisions, or new ones. */
  async #revise(discards: boolean): Promise<void> {
    const digestIn = (id: string): string => id.slice(0, DIGEST_LENGTH);
    const revisions = await revisionsOf(this.#host, Array.from(this.#requests.keys(), digestIn), discards);
    const revised = (id: string): string => (revisions.has(digestIn(id)) ? `${digestIn(id)}-${revisions.get(digestIn(id))}` : id);
    const requests = [...this.#requests];
    this.#requests.clear();
    for (const [id, request] of requests) this.#requests.set(revised(id), request);
    this.#rows = this.#rows.map((ids) => (typeof ids === 'string' ? ids : ids.map(revised)));
  }

  #checkOnline(): void {
    const { size } = this.#requests;
    if (!this.#plan.isOffline || size === 0) return;
    throw new GridError(
      'NOT_FOUND',
      `No machine offers the model ${this.#plan.model.id} now, and the table needs ${counted(size, 'answer')}`,
      {
        fix: 'start the model’s server and its agent, and repeat the run. If the model was removed or renamed, name another',
      },
    );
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

  /** Waits for the batches, and collects their answers and failures. @throws what `keepsAnswers` throws */
  async finish(): Promise<void> {
    if (this.batches.length === 0) return;
    await this.#wait('');
    this.#answers.keepServer(this.#newestServer);
    await this.#collect();
    const { moved } = this.#answers;
    if (moved.size > 0 && this.batches.every(({ status }) => status === 'completed')) {
      await this.#send(moved);
      await this.#wait(`; ${counted(moved.size, 'request')} repeated, because another server has taken over`);
      await this.#collect();
    }
    this.#answers.dropOtherWeights();
    this.counts.reused = this.#reused.filter((id) => this.#answers.texts.has(id) && !moved.has(id)).length;
    if (await this.#keepsAnswers(0)) return;
    await this.#askAgain();
    await this.finish();
  }

  async #wait(remark: string): Promise<void> {
    const { api, follow, onProgress } = this.#host;
    const describe = progressMeter();
    const poll = async (): Promise<boolean> => {
      this.batches = await Promise.all(this.batches.map(async (batch) => (hasEnded(batch) ? batch : api.batch(batch.id))));
      onProgress(describe(this.batches) + remark);
      return this.batches.every(hasEnded);
    };
    await follow(poll, (isOver) => isOver);
  }

  async #collect(): Promise<void> {
    for (const batch of this.batches) await retried(this.#host, () => this.#answers.collect(batch, 'this run', this.#joined.get(batch.id)));
  }

  get #newestServer(): string | undefined {
    return this.batches.findLast(({ server }) => server)?.server?.origin;
  }

  /** The answers of this run's rows. */
  get stored(): StoredAnswers {
    const newest = this.#newest && { id: this.#newest.id, created_at: this.#newest.created_at };
    const { collected, stored: answers, weights } = this.#answers;
    return { batches: [...collected], answers, newest, weights, model: this.#plan.model };
  }

  /** Also has the stored answers of other rows. Later batches may have newer ones, so `newest` stays. */
  get storedWithOthers(): StoredAnswers {
    const { stored } = this.#plan;
    const { model, answers, weights } = this.stored;
    // The next run finds this run's answers in their batches.
    if (differ(weights, stored.weights)) return stored;
    const others = [...stored.answers].filter(([id]) => !this.#requests.has(id));
    return { ...stored, answers: new Map([...answers, ...others]), weights: weights ?? stored.weights, model };
  }

  /** Whether this run has taken the model for a chat model, and its server has since shown another kind. It must then be planned again. */
  async hasMistakenKind(): Promise<boolean> {
    const { model, questions } = this.#plan;
    if (model.kind !== null || this.batches.length === 0 || questions.endpoint !== BATCH_ENDPOINTS.chat) return false;
    const now = await this.#host.api.callableModel(model.id).catch(nullIfNotFound);
    return (now?.kind ?? 'chat') !== 'chat';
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
    const { texts, problems } = this.#answers;
    const mayPass = [...this.#requests.keys()].some((request) => !texts.has(request) && problems.get(request)?.isLasting !== true);
    const when = mayPass ? 'To try the failed rows again' : 'These rows fail in each run. After you have corrected the cause';
    notes.push(`the column "${this.#addedNames().at(-1)}" has each reason. ${when}, ${repeat}`);
    if (kind === null && this.#mayEmbed())
      notes.push(`the kind of ${id} is unknown. If it embeds, an admin must run \`corpgrid models set ${id} --kind embeddings\``);
    return notes;
  }

  /** An encoder's server refuses each request. A decoder that embeds writes text that is mostly empty or endless. */
  #mayEmbed(): boolean {
    // Nobody asks an embedding model questions.
    if (this.#plan.questions.all.some(({ columns }) => columns.join() !== DEFAULT_COLUMN)) return false;
    const { texts, problems } = this.#answers;
    const all = [...problems.values()];
    const refused = all.filter(({ code }) => code === 'invalid_prompt' || code === 'unsupported_parameter').length;
    return (refused > 0 && refused === this.#requests.size) || all.filter(({ isNoise }) => isNoise).length > texts.size;
  }

  /** The table with a column for each answer, and `error`. */
  bytes(format: TableFormat): Generator<Uint8Array> {
    const { table, questions } = this.#plan;
    const scores = questions.endpoint === BATCH_ENDPOINTS.rerank && asRelevances(Array.from(this.#answers.texts.values(), Number));
    const answers = new Map(Array.from(this.#answers.texts, ([id, text], at) => [id, scores ? String(scores[at]) : text]));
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
        const answer = this.#answers.texts.get(id);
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
    const id = ids.find((each) => !this.#answers.texts.has(each));
    if (id === undefined) return undefined;
    if (id === NO_TEXT) return { reason: NO_TEXT };
    const ended = this.batches.find(({ status }) => status !== 'completed');
    const { reason, code } = this.#answers.problems.get(id) ?? {};
    return { reason: reason ?? (ended && problemLines(ended)[0]) ?? `the batch ended as ${ended?.status} without an answer`, code };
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
        this.#answers.problems.set(id, { isLasting: true, reason: `the request is longer than ${sizeText(MAX_BATCH_LINE_BYTES)}` });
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
    const { questions, metadata, allServers, stored } = this.#plan;
    const earlier = [...stored.answers.values()].find(({ isReplaced }) => isReplaced !== true);
    const server = !allServers && { one_server: this.#newestServer ?? this.#answers.server ?? earlier?.signs?.origin ?? 'any' };
    const form = new FormData();
    form.set('purpose', 'batch');
    form.set('file', new Blob(lines), 'requests.jsonl');
    const { id } = await retried(this.#host, () => api.addFile(form));
    const order = {
      input_file_id: id,
      endpoint: questions.endpoint,
      completion_window: '24h',
      metadata: { ...metadata, ...server, run: this.batches[0]?.metadata?.['run'] ?? id, delete_input: 'true' },
    };
    let tries = 0;
    return retried(this.#host, async () => {
      // A coordinator may have created the batch before it failed.
      const listed = tries++ === 0 ? [] : await latestBatches(this.#host);
      return listed.find((batch) => batch.input_file_id === id) ?? api.createBatch(order);
    });
  }
}
