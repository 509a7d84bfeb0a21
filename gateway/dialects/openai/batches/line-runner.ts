import { ASK } from '#actors/ask-deadlines.ts';
import type { Lane } from '#actors/generation/generation-args.ts';
import { knownContext } from '#actors/model-pool/found-models.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { isInScope } from '#contract/api/access.ts';
import { MIB } from '#contract/primitives.ts';
import { RateLimited } from '#gateway/inference/admission.ts';
import type { Whole } from '#gateway/inference/http-reply.ts';
import { IGNORED_HEADER, SCHEMA_HEADER } from '#gateway/inference/ignored-header.ts';
import { type EndpointCall, findModel, type InferenceContext } from '#gateway/inference/intake.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import type { BatchResultRow } from '#store/rows.ts';

import { openAiError } from '../errors.ts';
import { fingerprintOf } from '../models.ts';
import { keepAnswer, outputTokensOf } from './batch-answers.ts';
import type { BatchInput } from './batch-input.ts';
import { errorIn, type LineResponse, LineTries } from './batch-tries.ts';
import type { Lanes } from './lanes.ts';
import type { LineMemory, Reservation } from './line-memory.ts';
import { OneServer, originOf } from './one-server.ts';
import type { RunningBatch } from './running-batch.ts';

/** A batch runs twice as many lanes as its models have slots, within these bounds. Those that wait make the pool start more replicas. */
const MIN_LANES = 32;
const MAX_LANES = 1_024;
/** The memory up to which a batch gets more than `MIN_LANES`. The rest of `LineMemory` stays for other batches. */
const LANES_BYTES = 48 * MIB;
/** How often results are written and the slots are counted. The intervals grow from the first to the last. */
const TICKS = { minMs: 50, maxMs: 1_000 };
const RESULTS_PER_WRITE = 50;
const CHARACTERS_PER_WRITE = 512 * 1024;

export type Endpoint = (context: InferenceContext, call: EndpointCall) => Promise<Whole>;
type Answer = LineResponse & Pick<Awaited<Whole['over']>, 'device' | 'signs'> & { readonly headers?: object };

interface LineRunnerOptions {
  readonly context: InferenceContext;
  readonly endpoint: Endpoint;
  readonly by: Principal;
  readonly running: RunningBatch;
  readonly input: BatchInput;
  readonly lanes: Lanes;
  readonly memory: LineMemory;
  /** Stores results, and then the batch's progress. */
  readonly write: (results: readonly BatchResultRow[]) => Promise<void>;
}

/** Runs the open lines of a batch. A line is in memory only during a try, so a batch whose model is unavailable holds up no other. */
export class LineRunner {
  readonly #options: LineRunnerOptions;
  readonly #unwritten: BatchResultRow[] = [];
  /** By the lines that each running lane has left. */
  readonly #lanes = new Map<number[], Promise<void>>();
  /** The tries of the lines that wait for another one. */
  readonly #retried = new Set<LineTries>();
  /** The existing models that lines have named. */
  readonly #models = new Set<string>();
  /** After a probation, the lines that may have been in flight run in `MIN_LANES`, so that the next crash is among the first open lines. */
  readonly #narrowLines: number;
  readonly #oneServer: OneServer;
  #startedLines = 0;
  #slots = 0;
  #bytes = 0;
  #failure: { readonly error: unknown } | undefined;
  #onIdle = (): void => {};

  constructor(options: LineRunnerOptions) {
    this.#options = options;
    this.#oneServer = new OneServer(options.running, options.context.args.host.clock);
    this.#narrowLines = options.running.guard.isOnProbation ? MAX_LANES : 0;
  }

  async run(): Promise<void> {
    const { running, lanes } = this.#options;
    // The first line of each lane may have been in flight.
    while (running.guard.isOnProbation && running.takesLines) {
      const lines = lanes.next([], false);
      if (lines === undefined) break;
      await this.#runLane(lines.splice(0, 1));
      lanes.postpone(lines);
    }
    this.#startLanes();
    for (let tick = 1; this.#lanes.size > 0 && running.takesLines; tick++) {
      await running.pause(backoffMs(tick, TICKS), (end) => void (this.#onIdle = end));
      await this.#write();
      // A pool that does not answer now still serves the running lanes.
      this.#slots = await this.#countSlots().catch(() => this.#slots);
      this.#startLanes();
    }
    await Promise.all(this.#lanes.values());
    if (this.#failure !== undefined) throw this.#failure.error;
    this.#retried.clear();
    await this.#write();
  }

  async #countSlots(): Promise<number> {
    const { context, by } = this.#options;
    let slots = 0;
    for (const name of this.#models) slots += (await (await findModel(context, by, name))?.pool.report(undefined, ASK))?.slots ?? 0;
    return slots;
  }

  #startLanes(): void {
    const { running, lanes, input } = this.#options;
    const most = this.#startedLines < this.#narrowLines ? MIN_LANES : Math.min(2 * this.#slots, MAX_LANES);
    while (running.takesLines && this.#lanes.size < Math.max(MIN_LANES, this.#bytes < LANES_BYTES ? most : 0)) {
      const lines = lanes.next(this.#lanes.keys(), this.#lanes.size < this.#slots);
      if (lines === undefined) break;
      const bytes = input.memoryOf(lines);
      this.#bytes += bytes;
      const ended = this.#runLane(lines)
        .catch((error: unknown) => {
          this.#failure ??= { error };
          running.handOver();
        })
        .finally(() => {
          this.#bytes -= bytes;
          this.#lanes.delete(lines);
          this.#startLanes();
        });
      this.#lanes.set(lines, ended);
    }
    if (this.#lanes.size === 0) this.#onIdle();
  }

  /** Runs the lines in turn, and removes each when it has its result. */
  async #runLane(lines: number[]): Promise<void> {
    const { context, running, input, memory, lanes } = this.#options;
    let reservation: Reservation | undefined;
    const hasNext = (): boolean => lines.length > 1 && reservation?.isOwed() !== true;
    const lane = { id: context.args.randomId(), batch: { id: running.batch.id, lines: input.lines }, hasNext };
    let tries = new LineTries();
    let position = this.#startedLines++;
    // The lane keeps its memory from line to line, or it would lose its slot while it waits for more.
    const runUntilPause = async (): Promise<number | null> => {
      using reserved = (reservation = await memory.reserve(running, input.memoryOf(lines), running.remainingMs));
      for (let line = lines[0]; line !== undefined && running.takesLines; line = lines[0]) {
        const pause = await this.#tryLine(line, lane, tries);
        if (pause !== null) return pause;
        lines.shift();
        await running.guard.answered(position);
        tries = new LineTries();
        if (lines.length === 0) break;
        position = this.#startedLines++;
        if (reserved.isOwed()) return 0;
      }
      return null;
    };
    for (let pause = await runUntilPause(); pause !== null; pause = await runUntilPause()) {
      await running.pause(pause);
      if (!tries.givesWay) continue;
      this.#retried.delete(tries);
      // A probation ends only when each of the first positions has a result.
      if (running.guard.isOnProbation) this.#startedLines = position;
      lanes.postpone([...lines.splice(1), ...lines.splice(0)]);
      return;
    }
  }

  /** Returns the delay before the next try, or null once the line has its result. */
  async #tryLine(line: number, lane: Lane, tries: LineTries): Promise<number | null> {
    const { context, by, running, input, lanes } = this.#options;
    const { randomId, host, services } = context.args;
    const requestId = randomId();
    const { customId, model, before, choice, response } = await running.guard.step(async () => {
      const { custom_id: id, body } = await input.read(line);
      if (running.models.has(body['model'])) this.#models.add(String(body['model']));
      const found = await this.#find(body['model']);
      const chosen = this.#oneServer.choose(found?.variants?.servers ?? []);
      const caller = chosen?.devices ? { ...by, deviceLimits: { devices: chosen.devices } } : by;
      const known = { customId: id, model: body['model'], before: found, choice: chosen };
      return { ...known, ...(await this.#start({ by: caller, body, requestId, isOfBatch: true, lane })) };
    }, 'waiting');
    const answer = await response;
    // The settings apply at the start, but the file may be replaced while the line waits.
    const after = answer.status === 200 ? await this.#find(model) : null;
    const fingerprints = new Set([before, after].flatMap((found) => (found ? fingerprintOf(found) : [])));
    const planned = Number(running.batch.metadata?.['truncated_at']);
    const actual = [before, after].map((found) => found && knownContext(found)).find((size) => size && size !== planned);
    // A table's texts are all truncated at one length, although its largest server may have left, or its context have been set.
    if (planned > 0 && actual) fingerprints.add(`context ${actual}`);
    return await running.guard.step(async () => {
      if (running.stopped) return 0;
      if (answer.status === 200) running.models.add(model);
      const isAwaited = host.clock.now() < running.reconnectDeadline && isInScope(by.models, String(model));
      const awaitsServer = this.#oneServer.refused(choice, line, answer);
      const pause = tries.pauseAfter(answer, awaitsServer || (answer.status === 404 && (running.models.has(model) || isAwaited)), () =>
        host.random(),
      );
      this.#retried[pause === null ? 'delete' : 'add'](tries);
      const { status, body, headers, device, signs } = answer;
      // The refusal of a pool would blame the tenant's limits.
      if (choice?.hasOthers && errorIn(body).code === 'unreachable') tries.reason = 'the server of this batch is not available';
      if (awaitsServer && errorIn(body).code === 'context_length_exceeded') tries.reason = undefined;
      if (pause !== null) return pause;
      const origin = originOf(answer, [before, after], choice);
      if (origin !== undefined) this.#oneServer.answered(origin, (after ?? before)?.variants?.servers ?? [], device);
      const { seenAt, stoppedAt, isPartial: _isPartial, ...instance } = signs?.instance ?? {};
      lanes.answered(outputTokensOf(body));
      const result = {
        id: `batch_req_${randomId()}`,
        custom_id: customId,
        response: {
          status_code: status,
          request_id: requestId,
          body,
          headers,
          model_fingerprint: status === 200 && fingerprints.size > 0 ? [...fingerprints].join() : undefined,
          answered_at: signs && host.clock.wall(),
          model_weights: signs?.weights,
          model_server: signs?.instance && { device, origin, ...instance, seen_at: seenAt, stopped_at: stoppedAt },
        },
        error: null,
      };
      await this.#record({ line, failed: status !== 200, ...(await services.retrying(() => keepAnswer(context, result))) });
      return null;
    });
  }

  #find(model: unknown): Promise<Awaited<ReturnType<typeof findModel>> | null> {
    return findModel(this.#options.context, this.#options.by, String(model)).catch(() => null);
  }

  /** Resolves when the request has been started or refused. */
  async #start(call: EndpointCall): Promise<{ readonly response: Promise<Answer> }> {
    const { context, endpoint, running } = this.#options;
    function refusal(error: unknown): Answer {
      // An exhausted budget is not retried: it lasts for a month, and a batch only for a day.
      const limited = error instanceof RateLimited && error.admission.limit !== 'budget';
      return { ...openAiError(error, call.requestId), ...(limited ? { limitedMs: error.admission.retryAfterMs } : {}) };
    }
    try {
      const whole = await endpoint(context, call);
      const notes = Object.entries(whole.headers).filter(([name]) => name === IGNORED_HEADER || name === SCHEMA_HEADER);
      const headers = notes.length > 0 && { headers: Object.fromEntries(notes) };
      return { response: running.wait(whole).then((answer) => ({ ...answer, ...headers }), refusal) };
    } catch (error) {
      return { response: Promise.resolve(refusal(error)) };
    }
  }

  async #record(result: BatchResultRow): Promise<void> {
    const { running } = this.#options;
    const counts = running.batch.request_counts;
    const kind = result.failed ? 'failed' : 'completed';
    running.batch = { ...running.batch, request_counts: { ...counts, [kind]: counts[kind] + 1 } };
    const count = this.#unwritten.push(result);
    const characters = this.#unwritten.reduce((sum, { body }) => sum + body.length, 0);
    const isCostly = characters >= CHARACTERS_PER_WRITE || result.object !== undefined;
    if (count >= RESULTS_PER_WRITE || isCostly || running.guard.isOnProbation) await this.#write();
  }

  async #write(): Promise<void> {
    const { running, write } = this.#options;
    const [tries] = this.#retried;
    if (this.#unwritten.length === 0 && tries?.reason === running.batch.retry_reason) return;
    running.batch = { ...running.batch, retry_reason: tries?.reason };
    await write(this.#unwritten.splice(0));
  }
}
