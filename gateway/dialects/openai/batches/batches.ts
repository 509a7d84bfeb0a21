import { ASK } from '#actors/ask-deadlines.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { FILE_LIMIT } from '#contract/inference/batch-limits.ts';
import { nowInSeconds, type InferenceContext } from '#gateway/inference/intake.ts';
import { withAliases } from '#gateway/inference/model-names.ts';
import { GridError } from '#runtime/errors.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';
import type { BatchResultRow, BatchRow, BatchUpdate } from '#store/rows.ts';

import { findFile, openFile } from '../files.ts';
import { recordUnanswered, saveAnswers } from './batch-answers.ts';
import { BatchInput, validateInput } from './batch-input.ts';
import { type BatchError, type BatchObject, batchText, parseBatch } from './batch-object.ts';
import { CrashGuard } from './crash-guard.ts';
import { LanePlanner, type Lanes } from './lanes.ts';
import { LineMemory } from './line-memory.ts';
import { type Endpoint, LineRunner } from './line-runner.ts';
import { RunningBatch } from './running-batch.ts';

/**
 * Runs batches: files of requests that are served when capacity is free.
 *
 *   validating ──▶ in_progress ──all lines answered──▶ finalizing ──▶ completed
 *       └─▶ failed       └─ cancelling ─▶ cancelled      (expired: its completion window has passed)
 *
 * However a batch ends, the responses so far are written to its output files. A cancelled or expired batch lists its other lines as errors.
 *
 * Each response is stored once under its line number, before the batch's next state. An open batch belongs to one coordinator, which
 * renews its claim every RENEW_MS. After CLAIM_MS without a renewal, another coordinator takes over and skips the finished lines.
 */

const CLAIM_MS = 10_000;
const RENEW_MS = 3_000;
/** After a failover, devices reconnect one by one, so a missing model may still appear within this time. */
const DEVICES_RECONNECT_MS = 60_000;

const OPEN_STATUSES: ReadonlySet<BatchObject['status']> = new Set(['validating', 'in_progress', 'finalizing', 'cancelling']);

const CRASHED: BatchError = {
  code: 'coordinator_crashed',
  message:
    'The coordinator died repeatedly while it worked on this batch, probably for lack of memory. Split its largest requests, or ask an admin to give the coordinator more memory.',
  param: null,
  line: null,
};

type Endpoints = Readonly<Record<string, Endpoint>>;

interface ValidInput {
  readonly input: BatchInput;
  /** The lines without a result. */
  readonly lanes: Lanes;
}

export class Batches {
  readonly #context: InferenceContext;
  readonly #endpoints: Endpoints;
  readonly #running = new Map<string, RunningBatch>();
  readonly #memory = new LineMemory();
  /** A validation holds one line and all ids of its input. */
  readonly #validations = oneAtATime();
  readonly #probationSteps = oneAtATime();
  readonly #holder: string;
  readonly #startedAt: number;
  #claiming: Promise<void> = Promise.resolve();
  #renewTimer: { cancel(): void } | undefined;
  #closing = false;

  constructor(context: InferenceContext, endpoints: Endpoints) {
    this.#context = context;
    this.#endpoints = endpoints;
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
    const guard = new CrashGuard({ suspicion: row.suspicion, update: (update) => this.#update(row, update), inTurn: this.#probationSteps });
    const running = new RunningBatch(host, batch, startedAt + DEVICES_RECONNECT_MS, guard);
    this.#running.set(row.id, running);
    void this.#run(row, running)
      .catch((error: unknown) => {
        // Cancel the batch's other lines, which are still in flight.
        running.handOver();
        if (!this.#closing) services.log.error({ batch: row.id, error }, 'batch stopped; it will be resumed');
      })
      .finally(() => this.#running.delete(row.id));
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

  /** The update applies only while this coordinator still holds the batch. */
  async #update(row: BatchRow, update: BatchUpdate): Promise<void> {
    const { services } = this.#context.args;
    // A stopping coordinator has withdrawn the risk together with its claims.
    await services.retrying(() => services.store.updateBatch(row.id, this.#holder, { ...update, ...(this.#closing && { risk: 0 }) }));
  }

  #save(row: BatchRow, batch: BatchObject): Promise<void> {
    return this.#update(row, { open: OPEN_STATUSES.has(batch.status), body: batchText(batch) });
  }

  async #run(row: BatchRow, running: RunningBatch): Promise<void> {
    const { services, models } = this.#context.args;
    const { store } = services;
    // The batch may have ended since the store listed it as ours.
    if ((await store.findBatch(row.id))?.open !== true) return;
    await running.guard.save();
    if (running.guard.hasFailed) return this.#fail(row, running, [CRASHED]);
    const by = { ...principalOf(row), models: (await store.findApiKey(row.apiKey))?.models };
    for (const [name] of withAliases(await models.names(undefined, ASK), by)) running.models.add(name);
    const begun = await this.#validations(() => running.guard.step(() => this.#begin(row, running)));
    if (running.isHandedOver) return;
    if (Array.isArray(begun)) {
      if (running.takesLines) return this.#fail(row, running, begun);
      running.batch = { ...running.batch, errors: { object: 'list', data: begun } };
      return running.guard.step(() => this.#finish(row, running, null));
    }
    const write = async (results: readonly BatchResultRow[]): Promise<void> => {
      if (results.length > 0) await services.retrying(() => store.recordBatchResults(row.id, results));
      // Other coordinators report the batch's progress from the store.
      if (!running.isHandedOver) await this.#save(row, running.batch);
    };
    const endpoint = this.#endpoints[running.batch.endpoint];
    if (endpoint === undefined) throw new Error(`no handler for ${running.batch.endpoint}`);
    await new LineRunner({ context: this.#context, endpoint, by, running, ...begun, memory: this.#memory, write }).run();
    if (!running.isHandedOver) await running.guard.step(() => this.#finish(row, running, begun.input));
  }

  /** Validates the input. */
  async #begin(row: BatchRow, running: RunningBatch): Promise<ValidInput | BatchError[]> {
    if (running.isHandedOver) return [];
    const answered = await this.#context.args.services.store.answeredLines(row.id);
    const valid = await this.#read(row, running, new Map(answered.map(({ line, failed }) => [line, failed])));
    const counts = countsOf(answered, Array.isArray(valid) ? running.batch.request_counts.total : valid.input.lines);
    running.batch = { ...running.batch, request_counts: counts };
    if (Array.isArray(valid)) return valid;
    const status = running.cancelled ? running.batch.status : 'in_progress';
    running.batch = { ...running.batch, status, in_progress_at: running.batch.in_progress_at ?? nowInSeconds(this.#context) };
    if (!running.isHandedOver) await this.#save(row, running.batch);
    return valid;
  }

  /** A deleted file is reported like an invalid one. @param done whether each answered line has failed */
  async #read(row: BatchRow, running: RunningBatch, done: ReadonlyMap<number, boolean>): Promise<ValidInput | BatchError[]> {
    const { input_file_id: id, endpoint } = running.batch;
    const { services, host } = this.#context.args;
    try {
      const file = await findFile(this.#context, id, principalOf(row));
      // A batch's output is a file too, and may exceed the upload limit.
      if (file.size > FILE_LIMIT) return inputFileError('file_too_large', `A batch reads at most ${sizeText(FILE_LIMIT)}.`);
      // The sweep then spares the content for longer than the batch runs, even if the file is deleted.
      await services.store.recordObjects([file], host.clock.wall());
      const planner = new LanePlanner();
      const { index, errors } = await validateInput(await openFile(this.#context, file), endpoint, (request, line) => {
        planner.add(request);
        if (done.get(line) === false) running.models.add(request.body['model']);
      });
      return errors.length > 0 ? errors : { input: new BatchInput(services, file, index), lanes: planner.plan((line) => !done.has(line)) };
    } catch (error) {
      return inputFileError('file_not_found', messageIfMissing(error));
    }
  }

  /** Delivers the responses so far, unless that is what has failed. */
  async #fail(row: BatchRow, running: RunningBatch, errors: BatchError[]): Promise<void> {
    const files = running.guard.hasFailedAgain ? {} : await running.guard.step(() => this.#saveFiles(row));
    const end = { status: 'failed', failed_at: nowInSeconds(this.#context), errors: { object: 'list', data: errors } } as const;
    running.batch = { ...running.batch, ...end, ...files };
    await this.#save(row, running.batch);
  }

  /** Writes the output file and the error file. The batch fails if the object of a response is lost. */
  async #saveFiles(row: BatchRow): Promise<Partial<BatchObject>> {
    try {
      const answers = await saveAnswers(this.#context, row, false);
      const errors = await saveAnswers(this.#context, row, true);
      return { output_file_id: answers.file, error_file_id: errors.file, usage: answers.usage };
    } catch (error) {
      const data = [{ code: 'response_lost', message: messageIfMissing(error), param: null, line: null }];
      return { status: 'failed', failed_at: nowInSeconds(this.#context), completed_at: null, errors: { object: 'list', data } };
    }
  }

  /** @param input null if it cannot be read */
  async #finish(row: BatchRow, running: RunningBatch, input: BatchInput | null): Promise<void> {
    const { store } = this.#context.args.services;
    const { cancelled } = running;
    const { total } = running.batch.request_counts;
    const answered = new Set((await store.answeredLines(row.id)).map(({ line }) => line));
    const now = nowInSeconds(this.#context);
    // The expiry is stored first, because the next coordinator may find a result for every line.
    const expiry = (total === 0 || answered.size < total) && { expired_at: now };
    if (!cancelled) running.batch = { ...running.batch, status: 'finalizing', finalizing_at: now, ...expiry };
    await this.#save(row, running.batch);
    if (input !== null) await recordUnanswered(this.#context, row, input, answered, cancelled ? 'batch_cancelled' : 'batch_expired');
    const files = await this.#saveFiles(row);
    const counts = countsOf(await store.answeredLines(row.id), total);
    const end = running.cancelled
      ? ({ status: 'cancelled', cancelled_at: now } as const)
      : running.batch.expired_at === null
        ? ({ status: 'completed', completed_at: now } as const)
        : ({ status: 'expired' } as const);
    running.batch = { ...running.batch, request_counts: counts, ...end, ...files };
    await this.#save(row, running.batch);
  }
}

function countsOf(answered: readonly { readonly failed: boolean }[], total: number): BatchObject['request_counts'] {
  const failed = answered.filter((line) => line.failed).length;
  return { total, completed: answered.length - failed, failed };
}

function inputFileError(code: string, message: string): BatchError[] {
  return [{ code, message, param: 'input_file_id', line: null }];
}

function messageIfMissing(error: unknown): string {
  if (error instanceof GridError && (error.code === 'NOT_FOUND' || error.code === 'OBJECT_MISSING')) return error.message;
  throw error;
}

/** A batch acts for the key that created it. That key's access to the input file was checked then. */
function principalOf({ id, apiKey, tenant }: BatchRow): Principal {
  return { keyId: apiKey, tenant, name: id, role: 'submitter', sharesWork: true };
}
