import { text } from 'node:stream/consumers';

import { ASK } from '#actors/ask-deadlines.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { isInScope } from '#contract/api/access.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { RateLimited } from '#gateway/inference/admission.ts';
import type { Whole } from '#gateway/inference/http-reply.ts';
import { IGNORED_HEADER, SCHEMA_HEADER } from '#gateway/inference/ignored-header.ts';
import { type EndpointCall, nowInSeconds, type InferenceContext } from '#gateway/inference/intake.ts';
import { withAliases } from '#gateway/inference/model-names.ts';
import { GridError } from '#runtime/errors.ts';
import type { BatchResultRow, BatchRow } from '#store/rows.ts';

import { openAiError } from '../errors.ts';
import { FILE_LIMIT, findFile, openFile } from '../files.ts';
import { saveAnswers } from './batch-answers.ts';
import { BatchInputs } from './batch-inputs.ts';
import { type BatchLine, BatchObject, batchText, parseBatch, readLines, WINDOW_SECONDS } from './batch-object.ts';
import { type LineResponse, LineTries } from './batch-tries.ts';
import { OpenLines } from './open-lines.ts';
import { RunningBatch } from './running-batch.ts';

/**
 * Runs batches: files of requests that are served when capacity is free.
 *
 *   validating ──▶ in_progress ──all lines answered──▶ finalizing ──▶ completed
 *       └─▶ failed       └─ cancelling ─▶ cancelled      (expired: its completion window has passed)
 *
 * However a batch ends, the responses so far are written to its output files.
 *
 * Each response is stored once under its line number, before the batch's next state. An open batch belongs to one coordinator, which
 * renews its claim every RENEW_MS. After CLAIM_MS without a renewal, another coordinator takes over and skips the finished lines.
 *
 * A batch that gets no responses, because its model is unavailable or busy, keeps only the lines in flight in memory. The rest is read
 * again when one of those finishes (open-lines.ts).
 */

/** The concurrent lines of one batch. Beyond that, the model's queue keeps keys fair. */
const CONCURRENT_LINES = 32;
const RESULTS_PER_WRITE = 50;
const CLAIM_MS = 10_000;
const RENEW_MS = 3_000;
/** After a failover, devices reconnect one by one, so a missing model may still appear within this time. */
const DEVICES_RECONNECT_MS = 60_000;

const OPEN_STATUSES: ReadonlySet<BatchObject['status']> = new Set(['validating', 'in_progress', 'finalizing', 'cancelling']);

export type Endpoints = Readonly<Record<string, (context: InferenceContext, call: EndpointCall) => Promise<Whole>>>;

export class Batches {
  readonly #context: InferenceContext;
  readonly #endpoints: Endpoints;
  readonly #running = new Map<string, RunningBatch>();
  readonly #inputs: BatchInputs;
  readonly #holder: string;
  readonly #startedAt: number;
  #claiming: Promise<void> = Promise.resolve();
  #renewTimer: { cancel(): void } | undefined;
  #closing = false;

  constructor(context: InferenceContext, endpoints: Endpoints) {
    this.#context = context;
    this.#endpoints = endpoints;
    this.#inputs = new BatchInputs(context.args.host);
    this.#holder = context.args.randomId();
    this.#startedAt = context.args.host.clock.now();
  }

  serves(endpoint: string): boolean {
    return Object.hasOwn(this.#endpoints, endpoint);
  }

  /** Periodically claims new and orphaned batches, and renews the claim on this coordinator's own. */
  hold(): Promise<void> {
    // Calls are serialized, so that each acts on the latest state of the store.
    this.#claiming = this.#claiming.then(() => this.#claimOnce());
    return this.#claiming;
  }

  async #claimOnce(): Promise<void> {
    const { host, services } = this.#context.args;
    if (this.#closing) return;
    this.#renewTimer?.cancel();
    try {
      const now = host.clock.wall();
      const rows = await services.store.holdBatches(this.#holder, now, now + CLAIM_MS);
      const held = new Set(rows.map(({ id }) => id));
      for (const [id, running] of this.#running) if (!held.has(id)) running.handOver();
      for (const row of rows) this.#startOrCancel(row);
    } catch (error) {
      services.log.warn({ error }, 'batch leases could not be renewed');
    }
    if (!this.#closing) this.#renewTimer = host.scheduler.after(RENEW_MS, () => void this.hold());
  }

  #startOrCancel(row: BatchRow): void {
    const { services, host } = this.#context.args;
    const known = this.#running.get(row.id);
    if (known !== undefined && row.cancelAt !== null) known.cancel(nowInSeconds(this.#context));
    if (known !== undefined || this.#closing) return;
    const batch = parseBatch(row);
    const startedAt = batch.in_progress_at === null ? this.#startedAt : host.clock.now();
    const running = new RunningBatch(host, batch, startedAt + DEVICES_RECONNECT_MS);
    this.#running.set(row.id, running);
    void this.#run(row, running)
      .catch((error: unknown) => {
        // Cancel the batch's other lines, which are still in flight.
        running.handOver();
        if (!this.#closing) services.log.error({ batch: row.id, error }, 'batch stopped; it will be resumed');
      })
      .finally(() => {
        this.#running.delete(row.id);
        this.#inputs.leave(running);
      });
  }

  /** Cancels a batch on any coordinator, and returns its new state. */
  async cancel(row: BatchRow): Promise<BatchObject> {
    const { store } = this.#context.args.services;
    await store.cancelBatch(row.id, this.#context.args.host.clock.wall());
    const running = this.#running.get(row.id);
    running?.cancel(nowInSeconds(this.#context));
    return running?.batch ?? parseBatch((await store.findBatch(row.id)) ?? row);
  }

  /** The current state of a batch that runs here, which is newer than the stored one; otherwise null. */
  current(id: string): BatchObject | null {
    return this.#running.get(id)?.batch ?? null;
  }

  /** Stops the batches and releases their claims, so that other coordinators can take over at once. */
  close(): void {
    const { host, services } = this.#context.args;
    this.#closing = true;
    this.#renewTimer?.cancel();
    for (const running of this.#running.values()) running.handOver();
    const now = host.clock.wall();
    // No other coordinator can claim them while the database is unavailable.
    void this.#claiming.then(() => services.store.holdBatches(this.#holder, now, now)).catch(() => {});
  }

  async #save(row: BatchRow, batch: BatchObject): Promise<void> {
    const { services } = this.#context.args;
    const open = OPEN_STATUSES.has(batch.status);
    // The update applies only while this coordinator still holds the batch.
    await services.retrying(() => services.store.updateBatch(row.id, this.#holder, { open, body: batchText(batch) }));
  }

  async #run(row: BatchRow, running: RunningBatch): Promise<void> {
    const { services, models } = this.#context.args;
    // The batch may have ended since the store listed it as ours.
    if ((await services.store.findBatch(row.id))?.open !== true) return;
    const by = { ...principalOf(row), models: (await services.store.findApiKey(row.apiKey))?.models };
    for (const [name] of withAliases(await models.names(undefined, ASK), by)) running.models.add(name);
    const open = await this.#begin(row, running);
    if (open === null) return;
    await this.#runLines(row, by, running, open).finally(() => open.close());
    if (!running.isHandedOver) await this.#finish(row, running);
  }

  /**
   * Returns the unfinished lines, or null if there is nothing to do here. Nothing else may refer to them, so that `OpenLines` can free
   * them.
   */
  async #begin(row: BatchRow, running: RunningBatch): Promise<OpenLines | null> {
    const { store } = this.#context.args.services;
    const { lines, errors } = await this.#read(row, running);
    if (running.isHandedOver) return null;
    const now = nowInSeconds(this.#context);
    if (errors.length > 0) {
      // The input file may have been deleted mid-run, so save the responses so far.
      const files = await this.#saveFiles(row);
      running.batch = { ...running.batch, ...files, status: 'failed', failed_at: now, errors: { object: 'list', data: errors } };
      await this.#save(row, running.batch);
      return null;
    }
    const done = await store.answeredLines(row.id);
    const failed = done.filter((result) => result.failed).length;
    for (const { line, failed: hasFailed } of done) if (!hasFailed) running.models.add(lines[line]?.body['model']);
    // The input of a stopped batch is not read, so keep its stored total.
    const total = lines.length || running.batch.request_counts.total;
    const counts = { total, completed: done.length - failed, failed };
    const status = running.cancelled ? running.batch.status : 'in_progress';
    running.batch = { ...running.batch, status, in_progress_at: running.batch.in_progress_at ?? now, request_counts: counts };
    await this.#save(row, running.batch);
    const read = async (): Promise<readonly BatchLine[]> => {
      const reread = await this.#read(row, running);
      const [firstError] = reread.errors;
      // Throwing stops this run of the batch. The run that resumes it validates the input again, and fails the batch with this error.
      if (firstError !== undefined) throw new Error(firstError.message);
      return reread.lines;
    };
    const options = { host: this.#context.args.host, read, releaseMemory: () => this.#inputs.leave(running) };
    return new OpenLines(options, lines, new Set(done.map(({ line }) => line)));
  }

  /** Reads the input. A deleted file is reported like an invalid one. Nothing is read for a batch that has stopped or expired. */
  async #read(row: BatchRow, running: RunningBatch): ReturnType<typeof readLines> {
    const { input_file_id: id, endpoint } = running.batch;
    const { scheduler } = this.#context.args.host;
    try {
      const file = await findFile(this.#context, id, principalOf(row));
      // A batch's output is a file too, and may exceed the upload limit.
      if (file.size > FILE_LIMIT) return inputFileError('file_too_large', `A batch reads at most ${sizeText(FILE_LIMIT)}.`);
      await this.#inputs.enter(running, file.size, this.#remainingMs(running.batch));
      if (running.stopped || this.#isExpired(running.batch)) return { lines: [], errors: [] };
      const content = await text(await openFile(this.#context, file));
      return await readLines(content, endpoint, () => new Promise((resume) => scheduler.yieldThen(resume)));
    } catch (error) {
      if (!(error instanceof GridError) || (error.code !== 'NOT_FOUND' && error.code !== 'OBJECT_MISSING')) throw error;
      return inputFileError('file_not_found', error.message);
    }
  }

  /** Runs the unfinished lines, several at once. */
  async #runLines(row: BatchRow, by: Principal, running: RunningBatch, open: OpenLines): Promise<void> {
    const { store, retrying } = this.#context.args.services;
    let unwritten: BatchResultRow[] = [];
    const write = async (): Promise<void> => {
      const results = unwritten;
      if (results.length === 0) return;
      unwritten = [];
      await retrying(() => store.recordBatchResults(row.id, results));
      // Other coordinators report the batch's progress from the store.
      if (!running.isHandedOver) await this.#save(row, running.batch);
    };
    const worker = async (): Promise<void> => {
      for (;;) {
        if (running.stopped || this.#isExpired(running.batch)) return;
        if (open.needsReread) await write();
        const next = await open.next();
        if (next === null) return;
        const result = await this.#runLine(by, running, next.request);
        if (result === null) return;
        open.restartIdleTimer();
        const { completed, failed, total } = running.batch.request_counts;
        const counts = { total, completed: completed + (result.failed ? 0 : 1), failed: failed + (result.failed ? 1 : 0) };
        running.batch = { ...running.batch, request_counts: counts };
        unwritten.push({ line: next.line, ...result });
        if (unwritten.length >= RESULTS_PER_WRITE) await write();
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_LINES }, worker));
    await write();
  }

  #isExpired(batch: BatchObject): boolean {
    return this.#remainingMs(batch) <= 0;
  }

  /** The time left in the batch's completion window. */
  #remainingMs({ created_at: createdAt, expires_at: expiresAt }: BatchObject): number {
    return (expiresAt ?? createdAt + WINDOW_SECONDS) * 1_000 - this.#context.args.host.clock.wall();
  }

  /** Runs one line. Null if it was interrupted and has no result. */
  async #runLine(
    by: Principal,
    running: RunningBatch,
    { custom_id: customId, body }: BatchLine,
  ): Promise<Omit<BatchResultRow, 'line'> | null> {
    const { randomId, host } = this.#context.args;
    const tries = new LineTries();
    for (;;) {
      const requestId = randomId();
      const answer = await this.#callEndpoint(running, { by, body, requestId, isOfBatch: true });
      if (running.stopped) return null;
      if (answer.status === 200) running.models.add(body['model']);
      const isAwaited = host.clock.now() < running.reconnectDeadline && isInScope(by.models, String(body['model']));
      const mayModelAppear = running.models.has(body['model']) || isAwaited;
      const pause = tries.pauseAfter(answer, mayModelAppear, () => host.random());
      if (pause === null) {
        const failed = answer.status !== 200;
        const response = {
          status_code: answer.status,
          request_id: requestId,
          body: answer.body,
          ...(answer.headers && { headers: answer.headers }),
        };
        return { failed, body: JSON.stringify({ id: `batch_req_${randomId()}`, custom_id: customId, response, error: null }) };
      }
      if (this.#isExpired(running.batch)) return null;
      await running.pause(pause);
    }
  }

  async #callEndpoint(running: RunningBatch, call: EndpointCall): Promise<LineResponse & { readonly headers?: object }> {
    try {
      const whole = await this.#endpoints[running.batch.endpoint]?.(this.#context, call);
      if (whole === undefined) throw new Error(`no handler for ${running.batch.endpoint}`);
      const answer = await running.wait(whole);
      const notes = Object.entries(whole.headers).filter(([name]) => name === IGNORED_HEADER || name === SCHEMA_HEADER);
      return { ...answer, ...(notes.length > 0 && { headers: Object.fromEntries(notes) }) };
    } catch (error) {
      // An exhausted budget is not retried: it lasts for a month, and a batch only for a day.
      const limited = error instanceof RateLimited && error.admission.limit !== 'budget';
      return { ...openAiError(error, call.requestId), ...(limited ? { limitedMs: error.admission.retryAfterMs } : {}) };
    }
  }

  /** Writes the output file and the error file. */
  async #saveFiles(row: BatchRow): Promise<Pick<BatchObject, 'output_file_id' | 'error_file_id' | 'usage'>> {
    const answers = await saveAnswers(this.#context, row, false);
    const errors = await saveAnswers(this.#context, row, true);
    return { output_file_id: answers.file, error_file_id: errors.file, usage: answers.usage };
  }

  async #finish(row: BatchRow, running: RunningBatch): Promise<void> {
    const { store } = this.#context.args.services;
    const finalizing = nowInSeconds(this.#context);
    if (!running.cancelled) running.batch = { ...running.batch, status: 'finalizing', finalizing_at: finalizing };
    await this.#save(row, running.batch);
    const now = nowInSeconds(this.#context);
    const files = await this.#saveFiles(row);
    // The input of a batch that never got capacity was never read.
    const { total } = running.batch.request_counts;
    const complete = total > 0 && (await store.answeredLines(row.id)).length === total;
    const end = running.cancelled
      ? ({ status: 'cancelled', cancelled_at: now } as const)
      : complete
        ? ({ status: 'completed', completed_at: now } as const)
        : ({ status: 'expired', expired_at: now } as const);
    running.batch = { ...running.batch, ...files, ...end };
    await this.#save(row, running.batch);
  }
}

function inputFileError(code: string, message: string): Awaited<ReturnType<typeof readLines>> {
  return { lines: [], errors: [{ code, message, param: 'input_file_id', line: null }] };
}

/** A batch acts for the key that created it. That key's access to the input file was checked then. */
function principalOf({ id, apiKey, tenant }: BatchRow): Principal {
  return { keyId: apiKey, tenant, name: id, role: 'submitter', sharesWork: true };
}
