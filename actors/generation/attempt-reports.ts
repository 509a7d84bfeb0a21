import { MAX_SIGNING_MS, type SeenAnswer } from '#actors/audit/answers.protocol.ts';
import { CONTEXT_MARGIN } from '#contract/inference/sampling.ts';
import { stagesOf } from '#contract/inference/split-plan.ts';

import type { GenerationAttempt } from './attempt.ts';
import type { Attempts } from './attempts.ts';
import type { GenerationEnd } from './generation-end.ts';
import type { GenerationResult } from './generation-sink.ts';
import { chargeable, type WorkFailure, type TokenUsage, maxValuesOf } from './generation-work.ts';
import type { GenerationRef } from './generation.protocol.ts';
import type { Generation } from './generation.ts';

/** Progress reports without output extend the first-token timeout to at most this multiple. */
const MAX_TIMEOUT_EXTENSION = 10;

type Report<K extends 'tokens' | 'values' | 'ending' | 'ended'> = Parameters<GenerationRef[K]>[0];
type ReportedEnd = Pick<SeenAnswer, 'outcome' | 'routes'> & Pick<GenerationResult, 'signs'> & TokenUsage;

/** Checks what a device reports about its attempt. Whatever reaches the sink is in the token log, in order and without a gap. */
export class AttemptReports {
  readonly #generation: Generation;
  readonly #attempts: Attempts;
  readonly #end: GenerationEnd;

  constructor(generation: Generation, attempts: Attempts, end: GenerationEnd) {
    this.#generation = generation;
    this.#attempts = attempts;
    this.#end = end;
  }

  tokens({ generation: id, sequence, from, tokens, text, logprobs = [], promptTokens }: Report<'tokens'>): void {
    const { phase, deadline, limits, log, work, args, context } = this.#generation;
    // A progress report extends the wait for the signature, because the engine's last step may share its batch with a long prompt.
    if (phase.name === 'signing' && phase.attempt.id === id) return deadline.prolong(limits.silenceMs, MAX_SIGNING_MS);
    const attempt = this.#attemptOf(id, sequence);
    if (attempt === undefined) return;
    if (promptTokens !== undefined) args.sink.prompt?.(promptTokens);
    if (tokens.length + logprobs.length === 0 && text === '') return this.#onProgress();
    const isOfUpstream =
      tokens.length === 0 && 'request' in work && work.request.givenFields !== undefined && work.request.sampling.logprobs !== undefined;
    // The link neither loses nor repeats messages, so a gap is a defect of the agent.
    if (from !== log.tokens.length || (logprobs.length > 0 && logprobs.length !== tokens.length && !isOfUpstream))
      return this.#reject(`token ${log.tokens.length} expected, got ${from}`);
    if (log.wouldOverflow(work, tokens, text, logprobs.length)) return this.#reject();
    this.#attempts.expectOutput(limits.silenceMs);
    const isFirst = args.revived === undefined && log.countFor(work) === 0;
    attempt.output.add(text);
    log.add(tokens, text, logprobs);
    attempt.speed.output(context.clock.now(), log.countFor(work), isFirst ? this.#generation.askedAt : null);
    args.sink.text(text, tokens.length, logprobs);
  }

  values({ generation: id, sequence, from, vectors, scores, gaps, likelihoods, prompt, texts, tokens, text }: Report<'values'>): void {
    const { log, work, args, firstTokenTimeoutMs } = this.#generation;
    const attempt = this.#attemptOf(id, sequence);
    if (attempt === undefined) return;
    const lengths = [vectors, scores, gaps, likelihoods].map((list) => list?.length ?? 0);
    const count = Math.max(...lengths, (tokens ?? text) === undefined ? 0 : 1);
    if (from + count > maxValuesOf(work)) return this.#reject();
    if (from + count <= attempt.values) return this.#onProgress();
    attempt.values = from + count;
    if ((vectors ?? scores) !== undefined && attempt.values === maxValuesOf(work))
      attempt.speed.computed(this.#generation.context.clock.now());
    this.#attempts.expectOutput(firstTokenTimeoutMs);
    if (from > log.values) return this.#reject(`value ${log.values} expected, got ${from}`);
    // A task that moved restarts; results that are already known are not sent twice, except for an audit.
    const skip = log.values - from;
    if (skip >= count) return;
    const fresh = {
      vectors: vectors?.slice(skip),
      scores: scores?.slice(skip),
      gaps: gaps?.slice(skip),
      likelihoods: likelihoods?.slice(skip),
    };
    args.sink.values?.({ from: log.values, ...fresh, prompt, texts, tokens, text });
    log.values = from + count;
  }

  ending({ generation: id, sequence, ...report }: Report<'ending'>): void {
    const { args, quorum, context } = this.#generation;
    const attempt = this.#attemptOf(id, sequence);
    if (attempt === undefined || quorum > 1) return;
    if (this.#isCutEarly(attempt, report)) return this.#attempts.outgrown(attempt);
    args.answers?.signing({ id: args.generation, generation: context.self });
    const { outcome, promptTokens } = report;
    this.#end.succeed(this.#resultOf(attempt, report), { name: 'signing', attempt, outcome, promptTokens });
  }

  ended(message: Report<'ended'>): void {
    const { generation: id, sequence, outcome, cachedTokens = 0, code = 'ENGINE', retryAfterMs, retryable, receipt, ...report } = message;
    const { reason = 'the generation failed', promptTokens, routes } = report;
    const { phase, quorum } = this.#generation;
    if (phase.name === 'signing' && phase.attempt.id === id) {
      const announced = { outcome: phase.outcome, promptTokens: phase.promptTokens, ...(routes && { routes }) };
      if (receipt !== undefined) this.#end.submitReceipt(phase.attempt, receipt, announced);
      return this.#end.stop();
    }
    const attempt = this.#attemptOf(id, sequence);
    if (attempt === undefined) return;
    const failure: WorkFailure = { code, reason, promptTokens, ...(retryAfterMs === undefined ? {} : { retryAfterMs }) };
    if (outcome === 'failed') return this.#attempts.failed(attempt, failure, retryable);
    // The generation did not cancel the attempt, so the agent is releasing its work.
    if (outcome === 'cancelled') return this.#attempts.lose({ ...failure, code: 'UNLOADED', reason: 'the device released it' }, 'stopped');
    if (this.#isCutEarly(attempt, { ...report, outcome })) return this.#attempts.outgrown(attempt);
    if (receipt !== undefined) this.#end.submitReceipt(attempt, receipt, { outcome, promptTokens, ...(routes && { routes }) });
    const result = this.#resultOf(attempt, { ...report, outcome, cachedTokens });
    if (quorum === 1) this.#end.succeed(result);
    else if (receipt !== undefined) this.#end.confirm(result);
    else
      this.#end.fail(
        'its engine does not report what it computed, so no quorum can confirm the completion',
        undefined,
        result.promptTokens,
      );
  }

  /** Whether a smaller context has ended the reply, and not `maxTokens`. */
  #isCutEarly({ device }: GenerationAttempt, { outcome, promptTokens, completionTokens }: Omit<ReportedEnd, 'cachedTokens'>): boolean {
    const { args, work, log } = this.#generation;
    // A batch that keeps to one server moves to a larger one by itself.
    const context = args.lane && args.deviceLimits ? undefined : args.smallerContexts?.get(device);
    if (outcome !== 'length' || context === undefined || !('request' in work)) return false;
    const written = Math.max(completionTokens, log.tokens.length);
    return written < work.request.sampling.maxTokens && promptTokens + written >= context - CONTEXT_MARGIN;
  }

  /** The running attempt, if the report belongs to it and no earlier report is missing. A missing report ends the attempt. */
  #attemptOf(id: string, sequence: number | undefined): GenerationAttempt | undefined {
    const { attempt } = this.#generation;
    if (attempt?.id !== id) return undefined;
    if (sequence === undefined || sequence === attempt.reports++) return attempt;
    this.#reject('an overloaded coordinator dropped a part of the output');
    return undefined;
  }

  /** The device is computing, but has no output yet. */
  #onProgress(): void {
    const { deadline, firstTokenTimeoutMs } = this.#generation;
    deadline.prolong(firstTokenTimeoutMs, MAX_TIMEOUT_EXTENSION * firstTokenTimeoutMs);
  }

  #reject(reason = 'the replica sent more output than the request allows'): void {
    this.#attempts.lose({ code: 'ENGINE', reason, promptTokens: 0 }, 'cancel');
  }

  #resultOf(attempt: GenerationAttempt, { outcome, routes, signs, ...counts }: ReportedEnd): GenerationResult {
    const used = chargeable(counts, this.#generation.work, { tokens: this.#generation.log.tokens.length, output: attempt.output });
    return { finish: outcome, device: attempt.device, ...used, ...(signs && { signs }), ...(routes && { stages: stagesOf(routes) }) };
  }
}
