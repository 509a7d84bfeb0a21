import type { Lane } from '#actors/generation/generation-args.ts';
import type { GenerationResult, GenerationSink } from '#actors/generation/generation-sink.ts';
import { estimateTokenCount, type WorkFailure } from '#actors/generation/generation-work.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import { largestServersOf, smallerContextsOf, smallerServersOf } from '#actors/generation/server-contexts.ts';
import { knownContext } from '#actors/model-pool/found-models.ts';
import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { DraftCounts } from '#contract/inference/drafts.ts';
import type { ServerSigns } from '#contract/inference/generation-end.ts';
import type { GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';
import { NO_TOKEN_LIMIT, positionSeed } from '#contract/inference/sampling.ts';
import { withRevisionMarks } from '#contract/receipts/revision-marks.ts';

import type { GatewayArgs } from '../context.ts';
import { ModelRefused, requestCancelled } from './errors.ts';
import { ReasoningTokens } from './reasoning-tokens.ts';
import { hasSchemas, replyViolation } from './schema-check.ts';
import { computedAs, type Tier, waitingAs } from './tier.ts';

/** A character may be a whole token. */
const ESTIMATE_MARGIN = 4;
const TEMPLATE_TOKENS = 100;
/** Without a bound, servers with a smaller context would get no request that lacks `max_tokens`. */
const UNLIMITED_REPLY_TOKENS = 8_192;

/** Tokens of a whole reply, all its choices together. A prompt that several choices share counts once. */
export interface ReplyUsage {
  readonly promptTokens: number;
  readonly completionTokens: number;
  readonly cachedTokens: number;
  /** The reasoning tokens among `completionTokens`. */
  readonly reasoningTokens?: number;
  /** Absent if no device verified a draft. */
  readonly drafts?: DraftCounts;
  /** The model itself has ended a choice inside its reasoning, so that choice's `length` has no limit as its cause. */
  readonly isUnanswered?: true;
}

/** Receives the choices of a reply. Choices interleave; within each, the parts are in order and `finished` comes last. */
export interface ReplySink {
  started(device: string): void;
  /** As `GenerationSink.prompt`. */
  prompt?(index: number, tokens: number): void;
  text(index: number, text: string, logprobs: readonly TokenLogprob[]): void;
  finished(index: number, reason: 'stop' | 'length'): void;
}

export type ReplyEnd =
  | { readonly ok: true; readonly usage: ReplyUsage; readonly signs?: ServerSigns }
  | { readonly ok: false; readonly error: unknown; readonly usage: ReplyUsage };

export interface Reply {
  /** Cancels all choices; `over` then resolves with an error. */
  cancel(): void;
  readonly over: Promise<ReplyEnd>;
}

/** A reply whose choices are generated concurrently, regardless of what starts them. The first failure ends them all. */
export interface OpenReply extends Reply {
  /** The sink for the generation of one choice. */
  sinkOf(index: number): GenerationSink;
  /** Registers a started generation, so that it can be cancelled. */
  begun(ref: GenerationRef): void;
}

export interface OpenReplyOptions {
  /** The number of choices over all prompts. */
  readonly choices: number;
  /** The number of choices per prompt. Their prompt tokens count once. */
  readonly n: number;
  readonly sink: ReplySink;
  /** One of the reply's requests, which differ only in their prompts. */
  readonly request?: GenerationRequest | undefined;
  /** Creates the error for a request that the model refuses. */
  readonly refused: (why: WorkFailure) => Error;
}

export interface ReplyOptions {
  readonly by: Principal;
  readonly found: FoundModel;
  /** The receipt id of each choice. */
  readonly answers: readonly string[];
  /** One request per prompt; each gets `n` choices. */
  readonly requests: readonly GenerationRequest[];
  readonly n: number;
  /** The number of devices that must agree on each choice. */
  readonly quorum: number;
  readonly tier: Tier;
  readonly lane?: Lane | undefined;
  readonly sink: ReplySink;
  /** Earlier work for this reply has read the prompts, and the key was charged for them. */
  readonly isPromptCharged?: boolean;
  /** See `Completion.resumeState`. Undefined if the stream cannot be resumed. */
  readonly resumeState?: ((index: number) => string) | undefined;
}

export function openReply({ choices, n, sink, request, refused }: OpenReplyOptions): OpenReply {
  const { promise, resolve } = Promise.withResolvers<ReplyEnd>();
  const refs: GenerationRef[] = [];
  const prompts: ReplyUsage[] = [];
  let unfinished = choices;
  let completionTokens = 0;
  let reasoningTokens = 0;
  const drafts = { proposed: 0, accepted: 0 };
  let failure: { readonly error: unknown } | null = null;
  let isRefused = false;
  let isCancelled = false;
  let isUnanswered = false;
  let signs: ServerSigns | undefined;
  const checked = request !== undefined && hasSchemas(request) && request;

  function usage(): ReplyUsage {
    const sum = (pick: (prompt: ReplyUsage) => number): number => prompts.reduce((total, prompt) => total + pick(prompt), 0);
    const output = { completionTokens, reasoningTokens, ...(drafts.proposed > 0 && { drafts }), ...(isUnanswered && { isUnanswered }) };
    return { promptTokens: sum((p) => p.promptTokens), cachedTokens: sum((p) => p.cachedTokens), ...output };
  }

  /** Called when one choice has ended. The reply waits for all of them, so that its usage is complete. */
  function onChoiceEnded(): void {
    unfinished -= 1;
    if (unfinished > 0) return;
    resolve(failure === null ? { ok: true, usage: usage(), ...(signs && { signs }) } : { ok: false, error: failure.error, usage: usage() });
  }

  function fail(error: unknown, refusal = false): void {
    if (failure === null) {
      failure = { error };
      isRefused = refusal;
      refs.forEach(stop);
    }
    onChoiceEnded();
  }

  /** Stops a generation that is no longer needed because another choice has failed. */
  function stop(ref: GenerationRef): void {
    if (isRefused) ref.refused();
    else ref.cancel();
  }

  function ended(index: number, result: GenerationResult, reasoning: ReasoningTokens, whole: string): void {
    signs ??= result.signs;
    completionTokens += result.completionTokens;
    reasoningTokens += reasoning.of(result.completionTokens);
    drafts.proposed += result.drafts?.proposed ?? 0;
    drafts.accepted += result.drafts?.accepted ?? 0;
    const { promptTokens, cachedTokens } = result;
    const prompt = Math.floor(index / n);
    // Choices copy the prompt from the one that has computed it. A choice that was cancelled in the queue has no prompt tokens.
    if (promptTokens > 0 && cachedTokens < (prompts[prompt]?.cachedTokens ?? Infinity))
      prompts[prompt] = { promptTokens, cachedTokens, completionTokens: 0 };
    if (result.finish === 'cancelled') return fail(requestCancelled());
    // A choice that ends inside its reasoning has no answer, and is reported as incomplete.
    const isCut = result.finish === 'stop' && request?.thinking !== undefined && reasoning.isOpen;
    const reason = checked && failure === null && result.finish === 'stop' && !isCut ? replyViolation(checked, whole) : undefined;
    if (reason !== undefined) return fail(refused({ code: 'GRAMMAR', reason, promptTokens }));
    isUnanswered ||= isCut;
    if (failure === null) sink.finished(index, isCut ? 'length' : result.finish);
    onChoiceEnded();
  }

  return {
    over: promise,
    cancel() {
      isCancelled = true;
      for (const ref of refs) ref.cancel();
    },
    begun(ref) {
      refs.push(ref);
      if (failure !== null || isCancelled) stop(ref);
    },
    sinkOf(index) {
      const reasoning = new ReasoningTokens();
      let whole = '';
      return {
        started: (device) => sink.started(device),
        prompt: (tokens) => sink.prompt?.(index, tokens),
        text(text, tokens, logprobs) {
          reasoning.add(text, tokens);
          if (checked) whole += text;
          if (failure === null) sink.text(index, text, logprobs);
        },
        ended: (result) => ended(index, result, reasoning, whole),
        failed: (error) => fail(error),
        refused: (why) => fail(refused(why), true),
      };
    },
  };
}

/** Starts every choice of a reply as a generation of its own. */
export function startReply({ generate }: Pick<GatewayArgs, 'generate'>, options: ReplyOptions): Reply {
  const { by, found, requests, n, sink, answers, resumeState } = options;
  const refused = (why: WorkFailure): Error => new ModelRefused(why, knownContext(found));
  const reply = openReply({ choices: requests.length * n, n, sink, request: requests[0], refused });
  const marked = requests.map((asked) => withRevisionMarks({ ...asked, ...computedAs(options.tier) }));
  function start(index: number, deviceLimits = by.deviceLimits, choiceSink = reply.sinkOf(index)): void {
    const request = marked[Math.floor(index / n)];
    const generation = answers[index];
    if (request === undefined || generation === undefined) throw new Error('a choice has no name');
    const seed = choiceSeed(request.sampling.seed, index);
    const ref = generate({
      generation,
      model: found.model.name,
      modelFile: found.model.sha256,
      pool: found.pool,
      contextSize: found.model.contextSize,
      largestOn: largestServersOf(found),
      smallerContexts: smallerContextsOf(found),
      avoided: tooSmallFor(found, request),
      work: { request: index === 0 ? request : { ...request, sampling: { ...request.sampling, seed } } },
      usage: { tenant: by.tenant, apiKey: by.keyId },
      pools: by.pools,
      job: by.job,
      modelScopes: by.models,
      deviceLimits,
      sharesPrompt: index % n > 0 || options.isPromptCharged === true,
      lane: options.lane,
      quorum: options.quorum,
      drafts: found.settings?.drafts !== false,
      ...waitingAs(options.tier),
      ...(resumeState === undefined ? {} : { shown: resumeState(index) }),
      sink: choiceSink,
    });
    reply.begun(ref);
  }
  // Such servers may have different weights, so the one that answers the longest prompt first answers all choices.
  const keepsToOne = found.hasUnidentifiedWeights === true && (found.isServer === true || found.variants?.servers.length !== 1);
  const lengths = keepsToOne ? requests.map(({ prompt }) => prompt?.length ?? 0) : [0];
  const first = n * lengths.indexOf(Math.max(...lengths));
  function startOthers(devices?: readonly string[]): void {
    for (let index = 0; index < requests.length * n; index++) if (index !== first) start(index, devices && { ...by.deviceLimits, devices });
  }
  start(first, by.deviceLimits, keepsToOne ? afterFirstOutput(reply.sinkOf(first), startOthers) : undefined);
  if (!keepsToOne) startOthers();
  return reply;
}

/** The devices whose context may end the reply before the model's would. */
function tooSmallFor(found: FoundModel, request: GenerationRequest): string[] {
  if (largestServersOf(found) === undefined) return [];
  const { messages, prompt, toolUse, sampling } = request;
  const reply = sampling.maxTokens === NO_TOKEN_LIMIT ? UNLIMITED_REPLY_TOKENS : sampling.maxTokens;
  return smallerServersOf(found, ESTIMATE_MARGIN * estimateTokenCount([messages, prompt, toolUse]) + TEMPLATE_TOKENS + reply);
}

/** Calls `then` once, with the generation's device, when it has its first output or has ended. */
function afterFirstOutput(sink: GenerationSink, then: (devices: readonly string[]) => void): GenerationSink {
  let devices: readonly string[] | null = [];
  const noting =
    <Args extends unknown[]>(handle: (...args: Args) => void) =>
    (...args: Args): void => {
      const known = devices;
      devices = null;
      handle(...args);
      if (known !== null) then(known);
    };
  function started(device: string): void {
    devices &&= [device];
    sink.started(device);
  }
  return {
    ...sink,
    started,
    text: noting(sink.text.bind(sink)),
    ended: noting(sink.ended.bind(sink)),
    failed: noting(sink.failed.bind(sink)),
    refused: noting(sink.refused.bind(sink)),
  };
}

/** The seed of one of several choices: the first has the request's own. */
function choiceSeed(seed: number, index: number): number {
  return index === 0 ? seed : positionSeed(seed, 0x7000_0000 + index);
}
