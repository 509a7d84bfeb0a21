import { isRetryable } from '#contract/inference/generation-end.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { EFFORT_LEVELS } from '#contract/inference/reasoning-effort.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { REASONING_CLOSE, REASONING_OPEN } from '#contract/inference/reasoning-text.ts';
import { CALL_OPEN } from '#contract/inference/tool-text.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { type HttpClient, ServedError } from '../http-engine/http-client.ts';
import type { Completion, CompletionEnd } from '../http-engine/served-engine.ts';
import type { StopStrings } from '../stop-strings.ts';
import { isCallForced, ReplyCheck } from './reply-check.ts';
import { UpstreamCalls } from './upstream-calls.ts';
import { type Choice, type Chunk, type ChunkStream, openAiChunks } from './upstream-chunks.ts';
import { logprobsOf } from './upstream-logprobs.ts';
import { controlledChunks } from './upstream-reasoning.ts';
import { isLikeVllm, type ServerKind } from './server-kinds.ts';
import { refuseUnsupported, type RequestForm, upstreamCall, withDocumentsAsText } from './upstream-request.ts';
import { answerStops, callStops, withServerStops } from './upstream-stops.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/** Relays the completion of a server that reports text and no tokens. No other device can continue such a completion. */

/** Only the usage follows the finish reason. Some servers send none, and do not end the stream. */
const USAGE_TIMEOUT_MS = 1_000;

const CHARACTERS_PER_TOKEN = 4;

/** The finish reasons of a completion that the server could not finish. */
const ABORTED: ReadonlySet<string> = new Set(['error', 'abort', 'network_error', 'insufficient_system_resource']);
/** Those of a completion that the server has cut short, such as Mistral's `model_length` and vLLM's `repetition`. */
const INCOMPLETE = /length|tokens|context|repetition/i;

/** The stop string that ended the completion, if the request wants it in the text and the server names it. */
function includedStop({ stop, includeStop }: SamplingOptions, choice: Choice): string {
  return includeStop === true ? (stop.find((text) => text === (choice.stop_reason ?? choice.matched_stop)) ?? '') : '';
}

/** A client that forces a call must not receive prose in its place, so the text before a call in the generic format is dropped. */
function fromFirstCall(): (text: string) => string {
  const mark = CALL_OPEN.trimEnd();
  let held: string | undefined = '';
  return (text) => {
    if (held === undefined) return text;
    const all = held + text;
    const at = all.indexOf(mark);
    held = at < 0 ? all.slice(-mark.length) : undefined;
    return at < 0 ? '' : all.slice(at);
  };
}

/** Turns each event into text, with reasoning between `<think>` tags. Reasoning after the first content is dropped. */
function textWriter(request: GenerationRequest): (choice: Choice) => string {
  let phase: 'before' | 'thought' | 'answer' = request.thinking === undefined ? 'answer' : 'before';
  const shown = isCallForced(request) ? fromFirstCall() : (text: string) => text;
  return (choice) => {
    const { delta, text, finish_reason: finish } = choice;
    const answer = shown((delta?.content ?? text ?? '') + (delta?.refusal ?? '') + includedStop(request.sampling, choice));
    const reasoning = phase === 'answer' ? '' : (delta?.reasoning_content ?? delta?.reasoning ?? '');
    const opened = reasoning !== '' && phase === 'before' ? REASONING_OPEN : '';
    if (opened !== '') phase = 'thought';
    const isCall = (delta?.tool_calls ?? []).length > 0 || finish === 'tool_calls';
    const closed = phase === 'thought' && (answer !== '' || isCall) ? REASONING_CLOSE : '';
    if (answer !== '' || closed !== '') phase = 'answer';
    return opened + reasoning + closed + answer;
  };
}

/** @throws ServedError unless the server finished the completion */
function outcomeOf(finish: string | undefined): 'stop' | 'length' {
  if (finish === undefined) throw new ServedError('UPSTREAM', 'the stream ended before the completion did');
  if (ABORTED.has(finish)) throw new ServedError('UPSTREAM', `the server aborted the completion (${finish})`);
  if (/content_filter|refusal|sensitive|safety|recitation/i.test(finish))
    throw new ServedError('CONTENT_FILTER', 'the upstream refuses the content');
  return INCOMPLETE.test(finish) ? 'length' : 'stop';
}

/** Writes the events of one completion to its consumer, up to the first stop string. */
class ReplyWriter {
  /** The number of events with output. */
  pieces = 0;
  isStopped = false;
  readonly #completion: Completion;
  readonly #calls: UpstreamCalls;
  readonly #written: (choice: Choice) => string;
  #stops: StopStrings;
  #isInCalls = false;
  #characters = 0;
  readonly #check: ReplyCheck;
  #hasContent = false;
  #hasLogprobs = false;

  constructor(completion: Completion) {
    const { request } = completion;
    this.#completion = completion;
    this.#calls = new UpstreamCalls(request.toolUse);
    this.#written = textWriter(request);
    this.#stops = answerStops(request);
    this.#check = new ReplyCheck(request);
  }

  /** @throws ServedError */
  async add(choice: Choice): Promise<void> {
    const { request, batcher, take } = this.#completion;
    const { logprobs: alternatives } = request.sampling;
    const whole = this.#calls.add(this.#written(choice), choice.delta?.tool_calls ?? []);
    const logprobs = choice.logprobs && alternatives !== undefined ? logprobsOf(choice.logprobs, alternatives) : [];
    if (whole === '' && logprobs.length === 0) return;
    this.#hasContent ||= Boolean(choice.delta?.content ?? choice.text);
    this.#hasLogprobs ||= logprobs.length > 0;
    const text = this.#untilStop(whole);
    this.#check.push(text);
    await take();
    this.pieces += 1;
    batcher.addText(text, logprobs);
    batcher.flush();
  }

  /** @throws ServedError */
  end(outcome: 'stop' | 'length'): void {
    const { request, batcher } = this.#completion;
    const rest = this.isStopped ? '' : this.#untilStop(this.#calls.end(outcome)) + this.#stops.end();
    this.#check.push(rest);
    batcher.addText(rest);
    if (request.sampling.logprobs !== undefined && this.#hasContent && !this.#hasLogprobs)
      throw new ServedError('PROMPT', 'its server reports no log-probabilities; leave out logprobs');
    if (outcome === 'stop') this.#check.end();
  }

  #untilStop(whole: string): string {
    if (!this.#isInCalls && this.#calls.count > 0) {
      this.#isInCalls = true;
      const at = whole.indexOf(CALL_OPEN);
      const before = this.#untilStop(whole.slice(0, at));
      if (this.isStopped) return before;
      const held = this.#stops.end();
      this.#stops = callStops(this.#completion.request);
      return before + held + this.#untilStop(whole.slice(at));
    }
    const { text, stopped } = this.#stops.push(whole);
    this.isStopped = stopped;
    this.#characters += whole.length;
    return text;
  }

  /** For a reply that the server has not counted. An event usually has one token, but a proxy may join many. */
  get estimatedTokens(): number {
    return Math.max(this.pieces, Math.floor(this.#characters / CHARACTERS_PER_TOKEN));
  }
}

/**
 * `cachedTokens` of the result is the server's own count.
 *
 * @param namesStop the server reports the string at which it stopped
 * @throws ServedError
 */
export async function relayCompletion(
  host: Pick<Host, 'scheduler'>,
  start: (request: GenerationRequest) => ChunkStream,
  completion: Completion,
  namesStop = false,
): Promise<CompletionEnd> {
  const { onProgress, signal } = completion;
  const request = withServerStops(completion.request, namesStop);
  const reply = new ReplyWriter(completion);
  let finish: string | undefined;
  let usage: Chunk['usage'];
  let written: number | undefined;
  const enough = new AbortController();
  let timeout: Cancellable | undefined;
  /** The server has read the prompt of a reply that fails its checks, so the prompt is charged. */
  function rejected(error: unknown): never {
    completion.onPrompt(usage?.prompt_tokens ?? estimatedPromptTokens(request));
    throw error;
  }
  try {
    for await (const chunk of start(request)(AbortSignal.any([signal, enough.signal]), onProgress)) {
      const [choice] = chunk.choices;
      completion.onAnswer?.(chunk);
      // The server writes on after the stop string.
      if (reply.isStopped && choice !== undefined && !choice.finish_reason) break;
      usage = chunk.usage ?? usageIn(chunk) ?? usage;
      written = chunk.timings?.predicted_n ?? written;
      if (chunk.prompt_progress != null) completion.onPromptProgress?.();
      if (choice !== undefined && !reply.isStopped) {
        await reply.add(choice).catch(rejected);
        // Some servers send an empty finish reason with each event.
        finish = reply.isStopped ? 'stop' : choice.finish_reason || finish;
        if (signal.aborted) return { outcome: 'cancelled', promptTokens: usage?.prompt_tokens ?? 0, completionTokens: reply.pieces };
      }
      if (finish === undefined) continue;
      // A usage from before the end may count only a part of the completion.
      if (chunk.usage) break;
      timeout ??= host.scheduler.after(USAGE_TIMEOUT_MS, () => enough.abort());
    }
  } catch (error) {
    // A stream that breaks after the finish reason has delivered the whole completion.
    if (finish === undefined || signal.aborted || (error instanceof ServedError && !isRetryable(error.code))) throw error;
  } finally {
    timeout?.cancel();
  }
  const outcome = outcomeOf(finish);
  try {
    reply.end(outcome);
  } catch (error) {
    rejected(error);
  }
  if (reply.isStopped && !usage) {
    const shortest = start({ ...request, sampling: { ...request.sampling, stop: [], maxTokens: 1 } });
    const counted = await promptTokensOf(shortest(signal, onProgress)).catch(() => estimatedPromptTokens(request));
    usage = { prompt_tokens: counted, completion_tokens: written ?? Math.min(reply.estimatedTokens, request.sampling.maxTokens) };
  }
  return { outcome: reply.isStopped ? 'stop' : outcome, ...countsOf(usage, reply.pieces) };
}

function usageIn({ timings }: Chunk): Chunk['usage'] {
  if (timings?.cache_n === undefined) return undefined;
  return { prompt_tokens: timings.cache_n + timings.prompt_n, completion_tokens: timings.predicted_n };
}

/** A server reports the length of the prompt only at the end of a reply. */
async function promptTokensOf(chunks: AsyncIterable<Chunk>): Promise<number> {
  for await (const { usage } of chunks) if (usage) return usage.prompt_tokens;
  return 0;
}

function estimatedPromptTokens({ prompt = '', messages = [], toolUse }: GenerationRequest): number {
  const texts = [prompt, ...messages.map(({ content }) => content), ...(toolUse?.tools ?? []).map((tool) => JSON.stringify(tool))];
  return Math.ceil(texts.reduce((sum, { length }) => sum + length, 0) / CHARACTERS_PER_TOKEN);
}

function countsOf(usage: Chunk['usage'], pieces: number): Omit<CompletionEnd, 'outcome'> {
  return {
    promptTokens: usage?.prompt_tokens ?? 0,
    // Servers that do not count send about one token per event.
    completionTokens: usage?.completion_tokens || pieces,
    cachedTokens: usage?.prompt_tokens_details?.cached_tokens ?? 0,
  };
}

export interface UpstreamModel extends Pick<UpstreamTraits, 'efforts'> {
  readonly host: Pick<Host, 'scheduler'>;
  readonly http: HttpClient;
  /** The upstream's name for the model. Undefined for a server that lists none. */
  readonly model: string | undefined;
  readonly kind?: ServerKind;
}

/** The forms that some hosted models need, each with the refusals that ask for it. One that quotes `none` comes from a model that reasons. */
const HOSTED_FORMS = [
  ['renamesLimit', /max_completion_tokens/],
  ['omitsDefaults', /temperature|top_p|effort/],
  ['lacksEffort', /^(?!.*\bnone\b).*effort/s],
] as const;
type HostedForm = Pick<RequestForm, (typeof HOSTED_FORMS)[number][0]>;

/** One completion through OpenAI's paths. @throws ServedError */
export async function completeByUpstream(
  { host, http, model, kind = 'other', efforts }: UpstreamModel,
  completion: Completion,
): Promise<CompletionEnd> {
  const asked = withDocumentsAsText(completion.request);
  refuseUnsupported(asked, kind);
  // vLLM and SGLang validate the effort, where other servers may print any word into the prompt.
  const levels = isLikeVllm(kind) ? EFFORT_LEVELS : efforts;
  function relay(form: HostedForm): Promise<CompletionEnd> {
    const send = (request: GenerationRequest): ChunkStream => openAiChunks(http, upstreamCall(model, { ...request, ...form }, kind));
    const start = (request: GenerationRequest): ChunkStream => controlledChunks(request, send, levels);
    return relayCompletion(host, start, { ...completion, request: asked }, isLikeVllm(kind)).catch((error: unknown) => {
      if (kind !== 'other' || !(error instanceof ServedError) || error.status !== 400) throw error;
      const [next] = HOSTED_FORMS.find(([name, refusal]) => form[name] === undefined && refusal.test(error.message)) ?? [];
      if (next === undefined) throw error;
      return relay({ ...form, [next]: true });
    });
  }
  const end = await relay({});
  // The upstream has one cache for all tenants, so its count would reveal their prompts.
  return { ...end, cachedTokens: 0 };
}
