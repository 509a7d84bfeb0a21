import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { isInScope } from '#contract/api/access.ts';
import { RateLimited } from '#gateway/inference/admission.ts';
import type { Whole } from '#gateway/inference/http-reply.ts';
import { IGNORED_HEADER, SCHEMA_HEADER } from '#gateway/inference/ignored-header.ts';
import type { EndpointCall, InferenceContext } from '#gateway/inference/intake.ts';
import type { BatchResultRow } from '#store/rows.ts';

import { openAiError } from '../errors.ts';
import { keepAnswer } from './batch-answers.ts';
import type { BatchInput } from './batch-input.ts';
import { type LineResponse, LineTries } from './batch-tries.ts';
import type { LineMemory } from './line-memory.ts';
import type { RunningBatch } from './running-batch.ts';

/** The concurrent lines of one batch. Beyond that, the model's queue keeps keys fair. */
const CONCURRENT_LINES = 32;
const RESULTS_PER_WRITE = 50;
const CHARACTERS_PER_WRITE = 512 * 1024;

export type Endpoint = (context: InferenceContext, call: EndpointCall) => Promise<Whole>;
type Answer = LineResponse & { readonly headers?: object };

interface LineRunnerOptions {
  readonly context: InferenceContext;
  readonly endpoint: Endpoint;
  readonly by: Principal;
  readonly running: RunningBatch;
  readonly input: BatchInput;
  readonly memory: LineMemory;
  /** Stores results, and then the batch's progress. */
  readonly write: (results: readonly BatchResultRow[]) => Promise<void>;
}

/** Runs the open lines of a batch. A line is in memory only during a try, so a batch whose model is unavailable holds up no other. */
export class LineRunner {
  readonly #options: LineRunnerOptions;
  readonly #unwritten: BatchResultRow[] = [];

  constructor(options: LineRunnerOptions) {
    this.#options = options;
  }

  async run(lines: Uint32Array): Promise<void> {
    const { running } = this.#options;
    const open = lines.entries();
    const work = async (goesOn: () => boolean): Promise<void> => {
      while (goesOn() && running.takesLines) {
        const { done, value } = open.next();
        if (done === true) return;
        const [position, line] = value;
        if (await this.#runLine(line)) await running.guard.answered(position);
      }
    };
    await work(() => running.guard.isOnProbation);
    await Promise.all(Array.from({ length: CONCURRENT_LINES }, () => work(() => true)));
    await this.#write();
  }

  /** False if the line was interrupted and has no result. */
  async #runLine(line: number): Promise<boolean> {
    const { running } = this.#options;
    const tries = new LineTries();
    while (running.takesLines) {
      const pause = await this.#tryLine(line, tries);
      if (pause === null) return true;
      await running.pause(pause);
    }
    return false;
  }

  /** Returns the delay before the next try, or null once the line has its result. */
  async #tryLine(line: number, tries: LineTries): Promise<number | null> {
    const { context, by, running, input, memory } = this.#options;
    const { randomId, host, services } = context.args;
    using _reserved = await memory.reserve(running, input.memoryOf(line), running.remainingMs);
    if (!running.takesLines) return 0;
    const requestId = randomId();
    const { customId, model, response } = await running.guard.step(async () => {
      const { custom_id: id, body } = await input.read(line);
      return { customId: id, model: body['model'], ...(await this.#start({ by, body, requestId, isOfBatch: true })) };
    }, 'waiting');
    const answer = await response;
    return await running.guard.step(async () => {
      if (running.stopped) return 0;
      if (answer.status === 200) running.models.add(model);
      const isAwaited = host.clock.now() < running.reconnectDeadline && isInScope(by.models, String(model));
      const pause = tries.pauseAfter(answer, running.models.has(model) || isAwaited, () => host.random());
      if (pause !== null) return pause;
      const { status, body, headers } = answer;
      const result = {
        id: `batch_req_${randomId()}`,
        custom_id: customId,
        response: { status_code: status, request_id: requestId, body, headers },
        error: null,
      };
      await this.#record({ line, failed: status !== 200, ...(await services.retrying(() => keepAnswer(context, result))) });
      return null;
    });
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
    if (this.#unwritten.length > 0) await this.#options.write(this.#unwritten.splice(0));
  }
}
