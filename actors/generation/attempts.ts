import { hideModels } from '#contract/inference/hidden-models.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { AnyRef } from '#runtime/actor/ref.ts';
import type { GridError } from '#runtime/errors.ts';

import { type GenerationAttempt, newAttempt } from './attempt.ts';
import type { GenerationArgs } from './generation-args.ts';
import type { GenerationEnd } from './generation-end.ts';
import { sealNote } from './generation-note.ts';
import { type WorkFailure, pauseBefore, requestAt } from './generation-work.ts';
import { isDelivered, isEngineLoss, stepAfterFailure } from './generation.state.ts';
import type { AttemptState, Generation } from './generation.ts';

/** An agent gives a server up after five minutes of silence. A request that has waited for most of that time may be the cause. */
const HANG_MS = 240_000;

const withoutTruncation = (task: ModelTask): ModelTask => ('truncation' in task ? { ...task, truncation: undefined } : task);

type Replica = Pick<GenerationAttempt, 'device' | 'ref' | 'pool'>;

/**
 * Moves a generation between `waiting` and `generating`: finds a replica, starts an attempt on it, and replaces an attempt that is lost or
 * should leave. `limits.moves` bounds the retries after failures, and separately the voluntary moves to another device.
 */
export class Attempts {
  readonly #generation: Generation;
  readonly #end: GenerationEnd;
  #followsHang = false;
  /** Until the generation has no attempt, and the pool no other device. */
  #avoided: readonly string[];
  /** The devices that the caller's pools rule out. */
  outside: readonly string[] = [];

  constructor(generation: Generation, end: GenerationEnd) {
    this.#generation = generation;
    this.#end = end;
    this.#avoided = generation.args.avoided ?? [];
  }

  start(): void {
    const { revived } = this.#generation.args;
    this.#expectReplica('no replica had free capacity in time');
    if (revived === undefined) this.#requestReplica();
    else this.#resume(revived);
  }

  granted(found: Replica & { readonly file: string }): void {
    const generation = this.#generation;
    const { attempt, log, history, args } = generation;
    generation.replicaRequest.queuedIn(null);
    if (args.isProbe === true)
      return this.#end.succeed({ finish: 'stop', device: found.device, promptTokens: 0, completionTokens: 0, cachedTokens: 0 });
    const isWanted = !log.lacksTokens && (attempt === undefined ? generation.phase.name === 'waiting' : attempt.leaving !== false);
    // Another file of the same name can neither continue the output nor audit a completion of this one.
    const isBoundToFile = log.tokens.length > 0 || log.values > 0 || generation.isAudit || args.piece !== undefined;
    if (!isWanted || (found.file !== generation.modelFile && isBoundToFile)) {
      found.pool.release({ device: found.device, owner: generation.context.self, tokens: 0, unused: true });
      if (!isWanted) return;
      if (attempt !== undefined) return void (attempt.leaving = false);
      return this.#end.fail('the model was replaced while this completion was running; send the request again');
    }
    generation.modelFile = found.file;
    if (attempt !== undefined) {
      history.left += 1;
      this.#logMove({ device: attempt.device, reason: 'left', left: history.left });
      generation.releaseAttempt('cancel');
    }
    this.#begin(history.started === 0 ? args.generation : args.attemptId(), found);
  }

  /** The pool has no replica apart from the excluded ones. */
  denied(error: GridError): void {
    const { phase, history, replicaRequest, limits, deadline, context } = this.#generation;
    replicaRequest.queuedIn(null);
    if (phase.name === 'generating') phase.attempt.leaving = false;
    if (phase.name !== 'waiting') return;
    if (this.#avoided.length > 0) {
      this.#avoided = [];
      return this.#requestReplica();
    }
    const { lastFailure } = history;
    error.message = hideModels(error.message, this.#generation.args.modelScopes);
    if (lastFailure === null) return this.#end.failWith(error);
    // Not UNREACHABLE: a stopped upstream stays listed, so a batch would wait for it all day.
    if (lastFailure.code === 'CONTEXT_LENGTH' && this.#isLargerDown(lastFailure))
      return this.#end.fail(`the request is too long for the servers that answer, and ${error.message}`);
    if (lastFailure.code === 'CONTEXT_LENGTH') return this.#end.refuse(lastFailure, 0);
    // It has a prompt's tokens only if a server has answered, in violation of the request.
    if (lastFailure.code === 'UNSUPPORTED') return this.#end.refuse(lastFailure, 0, lastFailure.promptTokens);
    const pause = pauseBefore(lastFailure, history.lost, context.random());
    if (pause > limits.waitMs) return this.#end.fail(lastFailure.reason);
    history.failedOn.clear();
    deadline.within(pause, () => {
      this.#expectReplica('no replica was found');
      history.lastFailure = null;
      this.#requestReplica();
    });
  }

  queued(pool: ModelPoolRef): void {
    const { replicaRequest, context } = this.#generation;
    if (replicaRequest.pool === undefined) pool.abandon(context.self);
    else replicaRequest.queuedIn(pool);
  }

  gone(ref: AnyRef): void {
    const { attempt, replicaRequest } = this.#generation;
    // The DeviceActor's coordinator is probably gone: the actor itself would have reported the loss.
    if (ref === attempt?.ref) return this.#loseDevice();
    if (ref !== replicaRequest.pool) return;
    replicaRequest.queuedIn(null);
    this.#requestReplica();
  }

  preempt(): void {
    const { attempt, replicaRequest, log, context } = this.#generation;
    if (attempt === undefined) return;
    if (replicaRequest.pool !== undefined || log.lacksTokens) return void attempt.pool.stays(context.self);
    this.#generation.releaseAttempt('cancel');
    this.#expectReplica('it was not scheduled again in time');
    this.#requestReplica();
  }

  /** Looks for another replica while the attempt continues. */
  leave(id: string, leaving: GenerationAttempt['leaving']): void {
    const { attempt, history, limits, log } = this.#generation;
    if (attempt?.id !== id || history.left >= limits.moves || log.lacksTokens) return;
    attempt.leaving = leaving;
    this.#requestReplica();
  }

  stay(id: string): void {
    const { attempt, replicaRequest } = this.#generation;
    if (attempt?.id !== id || attempt.leaving === false) return;
    attempt.leaving = false;
    replicaRequest.withdraw();
  }

  expectOutput(ms: number): void {
    this.#generation.deadline.within(ms, this.#onSilence);
  }

  /** The attempt has failed, and another one may succeed. */
  lose(failure: WorkFailure, state: AttemptState): void {
    const { phase, attempt, history, log, limits } = this.#generation;
    if (isDelivered(phase)) return;
    const { reason } = failure;
    this.#generation.releaseAttempt(state);
    history.lastFailure = failure;
    history.lost += 1;
    this.#logMove({ device: attempt?.device, reason, moves: history.lost });
    if (log.lacksTokens)
      return this.#end.fail(`${reason}, and the completion cannot continue on another device: its engine does not report tokens`);
    if (history.lost > limits.moves) return this.#end.fail(reason);
    if (attempt !== undefined) history.failedOn.add(attempt.device);
    this.#retry(reason);
  }

  /** The device has reported that the attempt failed. */
  failed({ device, began, output, values }: GenerationAttempt, failure: WorkFailure, retryable: boolean): void {
    const generation = this.#generation;
    const { history } = generation;
    if (isEngineLoss(failure.code)) history.enginesLost += 1;
    const waitedMs = began > 0 && output.text === '' && values === 0 ? generation.context.clock.wall() - began : 0;
    if (isEngineLoss(failure.code) && waitedMs >= HANG_MS) this.#followsHang = true;
    const mayFitElsewhere = failure.code === 'CONTEXT_LENGTH' && generation.args.largestOn !== undefined && !generation.log.lacksTokens;
    switch (mayFitElsewhere ? 'unfit' : stepAfterFailure(failure.code, retryable, history.enginesLost)) {
      case 'retry':
        return this.lose(failure, 'stopped');
      case 'refuse':
        // A server has written a reply that violates the request.
        if ((failure.code === 'PROMPT' || failure.code === 'GRAMMAR') && failure.promptTokens > 0)
          return this.#end.refuse(failure, generation.completionTokens, failure.promptTokens);
        return this.#end.refuse(failure, 0);
      case 'refuse and charge':
        return this.#end.refuse(failure, generation.completionTokens);
      case 'too many engines lost':
        return this.#end.fail(`${history.enginesLost} engines failed while they ran this request; the last: ${failure.reason}`);
      case 'unfit':
        history.unfit.add(device);
        generation.releaseAttempt('stopped');
        // The refusal of the largest context names the model's limit.
        if (history.lastFailure?.code === 'CONTEXT_LENGTH' && generation.args.largestOn?.includes(device)) history.lastFailure = failure;
        history.lastFailure ??= failure;
        return this.#retry(failure.reason);
    }
  }

  /** The attempt has filled a context that is smaller than the model's. */
  outgrown(attempt: GenerationAttempt): void {
    const reason = 'the reply has filled the context of its server, which is smaller than the model’s';
    if (this.#generation.log.lacksTokens) this.#end.fail(`${reason}: send it again when the larger server is available`);
    else this.failed(attempt, { code: 'CONTEXT_LENGTH', reason, promptTokens: 0 }, false);
  }

  readonly #onSilence = (): void => this.lose({ code: 'HOST_SILENT', reason: 'the replica stopped answering', promptTokens: 0 }, 'cancel');

  /** Only smaller servers have refused a request that the model's context may hold. A caller with device limits may have no larger one. */
  #isLargerDown({ promptTokens }: WorkFailure): boolean {
    const { largestOn, deviceLimits, contextSize = Infinity } = this.#generation.args;
    if (largestOn === undefined || largestOn.some((device) => this.#generation.history.unfit.has(device))) return false;
    return deviceLimits === undefined && promptTokens < contextSize && largestOn.some((device) => !this.outside.includes(device));
  }

  #loseDevice(): void {
    this.lose({ code: 'DEVICE_LOST', reason: 'the device was lost', promptTokens: 0 }, 'stopped');
  }

  #retry(reason: string): void {
    this.#generation.deadline.within(this.#generation.limits.loadMs, () => this.#end.fail(reason));
    this.#requestReplica();
  }

  /** The error is UNREACHABLE because no device has failed: a caller that can wait may find a replica later. */
  #expectReplica(timeoutReason: string): void {
    this.#generation.deadline.within(this.#generation.limits.loadMs, () => this.#end.fail(timeoutReason, 'UNREACHABLE'));
  }

  #requestReplica(): void {
    const { phase, attempt, history, replicaRequest } = this.#generation;
    if (isDelivered(phase)) return;
    const admission = replicaRequest.send(
      [...history.excluded, ...this.#avoided, ...(attempt ? [attempt.device] : [])],
      attempt?.leaving === 'for idle',
      this.#avoided.length > 0,
    );
    if (admission === 'accepted' || attempt !== undefined) return;
    if (admission === 'full') this.#end.fail('the model is overloaded', 'BUSY');
    else this.#end.fail('no device serves the model any more', 'UNREACHABLE');
  }

  #enterGenerating(id: string, began: number, { device, ref, pool }: Replica): void {
    const generation = this.#generation;
    generation.history.started += 1;
    const position = { tokensFrom: generation.log.tokens.length, textFrom: generation.log.textLength };
    generation.phase = {
      name: 'generating',
      attempt: newAttempt({ id, began, device, ref, unwatch: generation.watch(ref), pool, ...position }, generation.context.clock.now()),
    };
    this.expectOutput(generation.firstTokenTimeoutMs);
  }

  #begin(id: string, replica: Replica): void {
    const generation = this.#generation;
    const { log, args, context } = generation;
    this.#enterGenerating(id, context.clock.wall(), replica);
    // An audit is one device's opinion, so the results of an earlier device do not count.
    if (generation.isAudit || args.restartsValues === true) log.values = 0;
    args.sink.started(replica.device);
    const { work } = generation;
    const scope = { tenant: args.tenant ?? args.usage.tenant, pools: args.pools };
    const order = { generation: id, model: args.model, ...scope, owner: context.self, ...(this.#followsHang && { followsHang: true }) };
    const admission =
      'task' in work
        ? replica.ref.compute({
            ...order,
            task: args.wholeTextsOn?.includes(replica.device) ? withoutTruncation(work.task) : work.task,
          })
        : replica.ref.generate({
            ...order,
            request: requestAt(work.request, log.tokens, log.textLength),
            home: args.pool,
            receipt: args.answers !== null,
            announceEnd: args.answers !== null && generation.quorum === 1,
            drafts: args.drafts === true,
            ...this.#noteFor(id),
          });
    if (admission !== 'accepted') this.#loseDevice();
  }

  /** Continues an attempt of an earlier coordinator. The note has the output before that attempt, and the device repeats the rest. */
  #resume({ note, ...replica }: NonNullable<GenerationArgs['revived']>): void {
    const { history, log, args, context } = this.#generation;
    history.lost = note.moves;
    for (const { tokens, text, logprobs = [] } of note.pieces) log.add(tokens, text, logprobs);
    log.earlierText = note.pieces.map(({ text }) => text).join('');
    this.#enterGenerating(note.attempt, 0, replica);
    const { device, ref } = replica;
    replica.pool.adopt({ device, ref, owner: context.self, key: args.usage.apiKey, priority: args.priority });
    args.sink.started(device);
    for (const { tokens, text, logprobs = [] } of note.pieces) args.sink.text(text, tokens.length, logprobs);
  }

  /** The note from which another coordinator can resume the attempt. */
  #noteFor(attempt: string): { note?: string } {
    const { args, work, modelFile: file, history, log } = this.#generation;
    const { generation, model, shown, usage, pools, deviceLimits, coordinator } = args;
    if (shown === undefined || !('request' in work)) return {};
    const state = { generation, attempt, model, file, coordinator, ...usage, pools, moves: history.lost, pieces: log.pieces, shown };
    const note = sealNote(args.services.key, { ...state, ...(deviceLimits && { deviceLimits }) }, work.request);
    return note === undefined ? {} : { note };
  }

  #logMove(details: object): void {
    const { args, log } = this.#generation;
    args.services.log.info({ generation: args.generation, model: args.model, tokens: log.tokens.length, ...details }, 'generation moves');
  }
}
