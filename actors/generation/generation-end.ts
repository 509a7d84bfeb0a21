import type { SeenAnswer } from '#actors/audit/answers.protocol.ts';
import type { SignedAnswer } from '#contract/receipts/answer-receipt.ts';
import { type ErrorCode, GridError } from '#runtime/errors.ts';

import { type GenerationAttempt, seenOf } from './attempt.ts';
import type { GenerationResult } from './generation-sink.ts';
import type { WorkFailure } from './generation-work.ts';
import { isDelivered, type Signing } from './generation.state.ts';
import type { Generation } from './generation.ts';

/** Ends a generation, through `confirming` or `signing` if needed: records its usage once, notifies the sink, and submits the receipt. */
export class GenerationEnd {
  readonly #generation: Generation;
  readonly #forgetCleanup: () => void;

  constructor(generation: Generation) {
    this.#generation = generation;
    this.#forgetCleanup = generation.context.onStop(() => generation.releaseAll('cancel'));
  }

  /** Goes to `ended`, or with `signing` waits for the device's statement. */
  succeed(result: GenerationResult, signing?: Signing): void {
    const { args, deadline, limits } = this.#generation;
    if (!this.#settle(result.finish, result.completionTokens, result.promptTokens, signing)) return;
    args.sink.ended(result);
    if (signing === undefined) return this.stop();
    const { id, device, ref } = signing.attempt;
    deadline.within(limits.silenceMs, () => {
      args.services.log.warn({ generation: args.generation, model: args.model, device }, 'a completion was not signed in time');
      ref.cancelGeneration(id);
      this.stop();
    });
  }

  /** Goes to `confirming`. The slot is freed, because the other devices of the quorum may be waiting for it. */
  confirm(result: GenerationResult): void {
    const generation = this.#generation;
    generation.releaseAll('stopped');
    generation.phase = { name: 'confirming', result };
    generation.deadline.within(generation.limits.judgeMs, () => this.fail('the other devices of the quorum did not answer in time'));
  }

  judged(agree: number, why: string): void {
    const { phase, quorum } = this.#generation;
    if (phase.name !== 'confirming') return;
    if (agree >= quorum) this.succeed(phase.result);
    else this.fail(`${agree} of ${quorum} devices agree on the completion: ${why}`);
  }

  fail(reason: string, code?: ErrorCode, promptTokens?: number): void {
    const { args, history } = this.#generation;
    const fallback = history.lastFailure?.code === 'BUSY' ? 'BUSY' : 'MODEL_FAILED';
    this.#generation.releaseAttempt('cancel');
    this.failWith(new GridError(code ?? fallback, `model ${args.model}: ${reason}`, { fix: 'try again' }), promptTokens);
  }

  timedOut(): void {
    const { args, limits } = this.#generation;
    const reason = `model ${args.model}: the request has not finished within the limit of ${limits.totalMs / 3_600_000} hours`;
    this.#generation.releaseAttempt('cancel');
    this.failWith(new GridError('MODEL_FAILED', reason, { fix: 'ask for fewer tokens, or use a faster machine' }));
  }

  /** A completion that has begun has had its prompt computed. */
  failWith(error: GridError, promptTokens?: number): void {
    const { completionTokens } = this.#generation;
    if (
      !this.#settle(
        'failed',
        completionTokens,
        promptTokens ?? (completionTokens > 0 ? Math.max(1, this.#estimatedPromptTokens) : undefined),
      )
    )
      return;
    this.#generation.args.sink.failed(error);
    this.stop();
  }

  refuse(failure: WorkFailure, chargedTokens: number, promptTokens?: number): void {
    if (!this.#settle('refused', chargedTokens, promptTokens)) return;
    this.#generation.args.sink.refused(failure);
    this.stop();
  }

  /** @param chargesPrompt a device has processed the prompt or is about to; it reports the real length only at the end */
  cancel(chargesPrompt: boolean): void {
    const { attempt, replicaRequest, completionTokens } = this.#generation;
    replicaRequest.withdraw();
    attempt?.ref.cancelGeneration(attempt.id);
    const promptTokens = chargesPrompt ? this.#estimatedPromptTokens : this.#confirmedPromptTokens;
    this.succeed({ finish: 'cancelled', device: attempt?.device ?? '', promptTokens, completionTokens, cachedTokens: 0 });
  }

  /** Passes the device's signed statement to the AnswersActor. `promptTokens` is the number that the device reported. */
  submitReceipt(attempt: GenerationAttempt, receipt: SignedAnswer, end: Pick<SeenAnswer, 'outcome' | 'promptTokens' | 'routes'>): void {
    const { args, work, log, modelFile, quorum, context } = this.#generation;
    if (args.answers === null || !('request' in work)) return;
    const { generation: id, usage, pools, deviceLimits, model, pool } = args;
    const seen = { ...seenOf(attempt, log), model: modelFile, request: work.request, contextSize: args.contextSize, ...end };
    const confirmation = quorum === 1 ? {} : { quorum: { devices: quorum, apiKey: usage.apiKey, asker: context.self } };
    args.answers.finished({ id, tenant: usage.tenant, pools, deviceLimits, modelName: model, pool, seen, receipt, ...confirmation });
  }

  stop(): void {
    this.#generation.phase = { name: 'ended' };
    this.#generation.deadline.cancel();
    this.#generation.context.stop();
  }

  get #estimatedPromptTokens(): number {
    const { estimatedPromptTokens, args } = this.#generation;
    return this.#confirmedPromptTokens || Math.min(estimatedPromptTokens, args.contextSize ?? Infinity);
  }

  /** A completion that fails during its confirmation has had its prompt computed. */
  get #confirmedPromptTokens(): number {
    const { phase } = this.#generation;
    return phase.name === 'confirming' ? phase.result.promptTokens : 0;
  }

  /** Goes to `ended` or `signing`, and records the usage. False if that has happened before. */
  #settle(outcome: string, completionTokens: number, promptTokens = this.#confirmedPromptTokens, signing?: Signing): boolean {
    const { args, context, phase, attempt, isAudit } = this.#generation;
    if (isDelivered(phase)) return false;
    this.#generation.releaseAll('stopped');
    this.#generation.phase = signing ?? { name: 'ended' };
    this.#forgetCleanup();
    // An audit that no other device could run has used nothing.
    if (args.isProbe === true || (isAudit && promptTokens === 0)) return true;
    const tokens = { promptTokens: args.sharesPrompt === true ? 0 : promptTokens, completionTokens };
    const request = { id: args.generation, ...args.usage, model: args.model, device: attempt?.device ?? null };
    const counting = { outlives: args.shown !== undefined, ...((isAudit || args.piece?.isFirst === false) && { requests: 0 }) };
    const used = { ...request, ...tokens, outcome, at: context.clock.wall(), ...counting };
    if (args.usageLog.record(used) !== 'accepted') args.services.log.error({ used }, 'usage not recorded');
    return true;
  }
}
