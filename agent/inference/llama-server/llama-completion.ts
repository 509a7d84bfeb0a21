import { z } from 'zod';

import type { Vocabulary } from '#agent/inference/chat/control-names.ts';
import { ModelChat } from '#agent/inference/chat/model-chat.ts';
import { reasoningFormOf } from '#agent/inference/reasoning.ts';
import type { GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';
import { positionSeed } from '#contract/inference/sampling.ts';

import { type HttpClient, parse, ServedError } from '../http-engine/http-client.ts';
import type { Completion, CompletionEnd } from '../http-engine/served-engine.ts';
import { type LlamaTraits, prepareCompletion, type PreparedCompletion } from './llama-chat.ts';
import { detokenize, tokenize } from './llama-tokens.ts';
import { ServerSlots } from './server-slots.ts';

/** Runs completions on llama-server's `/completion` with token input and output, so that they can move between devices. */

const Count = z.number().int().nonnegative();
const Likelihood = z.object({ id: Count, logprob: z.number().nullable(), bytes: z.array(z.number().int().min(0).max(255)).max(1024) });
const Event = z.object({
  /** An error event has no other fields. */
  error: z.object({ message: z.string() }).optional(),
  content: z.string().default(''),
  tokens: z.array(Count).max(10_000).default([]),
  stop: z.boolean().default(false),
  /** With `return_progress`: the prompt is still being read. */
  prompt_progress: z.unknown().optional(),
  completion_probabilities: z.array(Likelihood.extend({ top_logprobs: z.array(Likelihood).max(100) })).optional(),
  stop_type: z.string().optional(),
  /** The total so far. */
  tokens_predicted: Count.optional(),
  tokens_evaluated: Count.optional(),
  timings: z.object({ cache_n: Count.optional() }).optional(),
});

/** @throws ServedError if llama-server cannot meet the contract for this request; another device may still be able to */
function refuseUnsupported({ deterministic, grammar, resume }: GenerationRequest): void {
  if (deterministic === true) throw new ServedError('UNSUPPORTED', 'llama-server cannot run one request alone in its batch');
  // The server starts a grammar at the first token that it samples, so a resumed completion would restart it midway.
  if (grammar !== undefined && (resume?.tokens.length ?? 0) > 0)
    throw new ServedError('NOT_READY', 'llama-server cannot resume a completion that has a grammar');
}

/** @param before the number of tokens that the completion has already */
function bodyOf({ sampling, grammar }: GenerationRequest, before: number, contextSize: number): object {
  return {
    stream: true,
    return_tokens: true,
    return_progress: true,
    n_predict: sampling.maxTokens - before,
    // The same order as in the built-in engine. Samplers that are not listed are disabled.
    samplers: ['penalties', 'top_k', 'top_p', 'min_p', 'temperature'],
    temperature: sampling.temperature,
    top_k: sampling.topK ?? 0,
    top_p: sampling.topP,
    min_p: sampling.minP ?? 0,
    repeat_penalty: sampling.repetition?.penalty ?? 1,
    // The window of all three penalties, which includes the prompt. The server allocates it in full.
    repeat_last_n: Math.min(sampling.repetition?.window ?? 64, contextSize),
    frequency_penalty: sampling.frequencyPenalty ?? 0,
    presence_penalty: sampling.presencePenalty ?? 0,
    // The server has one seed per run. A resumed completion gets another, so that it does not repeat its first draws.
    seed: before === 0 ? sampling.seed : positionSeed(sampling.seed, before),
    ...(sampling.logitBias === undefined ? {} : { logit_bias: sampling.logitBias.map(({ token, bias }) => [token, bias]) }),
    ...(grammar === undefined ? {} : { grammar }),
    ...(sampling.logprobs === undefined ? {} : { n_probs: Math.max(1, sampling.logprobs) }),
  };
}

/** Whether a text ends at a character boundary. A completion can be resumed only there. */
function endsAtCharacterBoundary(text: string): boolean {
  return !text.endsWith('�');
}

type ServedTemplate = Omit<Vocabulary, 'isSpaced'> & { readonly template: string };

export async function traitsOf(http: HttpClient, { template, ...vocabulary }: ServedTemplate, signal: AbortSignal): Promise<LlamaTraits> {
  const tokens = await tokenize(http, 'a', { special: false, begin: false }, signal);
  const content = await detokenize(http, tokens, signal);
  const isSpaced = content.startsWith(' ');
  const addsBos = (await tokenize(http, 'a', { special: false, begin: true }, signal))[0] !== tokens[0];
  const chatOf = ModelChat.chooser(template, { ...vocabulary, isSpaced });
  return { thoughts: reasoningFormOf(template), isSpaced, addsBos, native: { chatOf, bos: vocabulary.bos } };
}

/** Runs one completion. Stop strings are matched here and not by the server, because one may have begun on the previous device. */
export async function completeByLlama(
  http: HttpClient,
  completion: Completion,
  traits: LlamaTraits = { thoughts: null, isSpaced: false },
  slots = new ServerSlots(1),
  withImages?: PreparedCompletion,
): Promise<CompletionEnd> {
  const { request, options, batcher, take: takeCredit, signal } = completion;
  refuseUnsupported(request);
  const prepared = withImages ?? (await prepareCompletion(http, request, traits, signal));
  const { prompt, shownText, keepsSpace, media } = prepared;
  let promptTokens = media === undefined ? prompt.length : 0;
  const before = request.resume?.tokens ?? [];
  let completionTokens = before.length;
  if (prompt.length + before.length >= options.contextSize) {
    const reason = `The prompt has ${prompt.length} tokens and the model's context holds ${options.contextSize}, including the completion.`;
    throw new ServedError('CONTEXT_LENGTH', reason);
  }
  if (media === undefined) completion.onPrompt(promptTokens);
  let hasStarted = keepsSpace;
  const show = (text: string): ReturnType<typeof shownText.push> => {
    // The built-in engine drops this space, and a completion that moves between devices must have the same text on both.
    const written = traits.isSpaced && !hasStarted && text.startsWith(' ') ? text.slice(1) : text;
    hasStarted ||= text !== '';
    return shownText.push(written);
  };
  const ended = (outcome: CompletionEnd['outcome'], cachedTokens = 0): CompletionEnd => {
    return { outcome, promptTokens, completionTokens, cachedTokens: Math.min(cachedTokens, promptTokens) };
  };

  if (before.length > 0) {
    const content = await detokenize(http, before, signal);
    if (!endsAtCharacterBoundary(content))
      throw new ServedError('NOT_READY', 'llama-server cannot resume a completion in the middle of a character');
    const shown = show(content);
    batcher.addText(shown.text.slice(request.resume?.textLength ?? 0));
    if (shown.stopped) return ended('stop');
    if (completionTokens >= request.sampling.maxTokens) return ended('length');
  }
  for await (const event of budgetedEvents(http, prepared, completion, slots)) {
    const shown = show(event.content);
    const { logprobs } = request.sampling;
    promptTokens ||= event.tokens_evaluated ?? 0;
    // No other device can continue a completion with images, so its tokens are not reported.
    const tokens = media === undefined ? event.tokens : [];
    if (tokens.length === 0) batcher.addText(shown.text);
    if (media !== undefined && shown.text !== '') await takeCredit().then(() => batcher.flush());
    for (const [i, token] of tokens.entries()) {
      await takeCredit();
      // The text goes with the last token, because it may lag behind the tokens but never run ahead.
      batcher.add(token, i === tokens.length - 1 ? shown.text : '', likelihoodOf(event, i, logprobs));
    }
    completionTokens += event.tokens.length;
    if (signal.aborted) return ended('cancelled');
    // Leaving the loop closes the connection, which frees the server's slot.
    if (shown.stopped) return ended('stop');
    if (!event.stop) continue;
    batcher.addText(shownText.end());
    return ended(event.stop_type === 'limit' ? 'length' : 'stop', event.timings?.cache_n);
  }
  throw new ServedError('UPSTREAM', 'the stream ended before the completion did');
}

/**
 * Yields the events of a completion with all their tokens. At the reasoning budget it ends the server's run, yields the closing text, and
 * starts another run after that. The caller passes each event to `shownText` before it takes the next.
 */
async function* budgetedEvents(
  http: HttpClient,
  { prompt, grammar: first, marks, shownText, closing, media }: PreparedCompletion,
  completion: Completion,
  slots: ServerSlots,
): AsyncGenerator<z.infer<typeof Event>> {
  const { request, options, signal } = completion;
  const { sampling, reasoningBudget = Infinity } = request;
  const written = [...(request.resume?.tokens ?? [])];
  const isReasoningBudgetSpent = (): boolean => closing !== undefined && shownText.thinking && written.length >= reasoningBudget;
  let text = media?.text ?? '';
  let grammar = first;
  while (written.length < sampling.maxTokens && prompt.length + written.length < options.contextSize) {
    const read = media === undefined ? [...prompt, ...written] : prompt;
    const body = {
      prompt: media === undefined ? read : { prompt_string: text, multimodal_data: media.images },
      ...bodyOf({ ...request, grammar }, written.length, options.contextSize),
      ...(marks.length === 0 ? {} : { preserved_tokens: marks }),
    };
    let predicted = 0;
    for await (const event of answerEvents(http, body, read, completion, slots)) {
      const count = (event.tokens_predicted ?? 0) - predicted;
      predicted = event.tokens_predicted ?? 0;
      // The recovered tokens have no log-probabilities, and either all tokens must have them or none.
      const tokens = sampling.logprobs === undefined ? await allTokens(http, event, count, signal) : event.tokens;
      written.push(...tokens);
      text += event.content;
      yield { ...event, tokens };
      if (isReasoningBudgetSpent()) break;
    }
    if (closing === undefined || !isReasoningBudgetSpent()) return;
    const tokens = await tokenize(http, closing.text, { special: true, begin: false }, signal);
    if (written.push(...tokens) > sampling.maxTokens) break;
    text += closing.text;
    grammar = closing.grammar;
    const forcedLikelihoods = tokens.map((id, at) => ({
      id,
      logprob: 0,
      bytes: at === 0 ? [...Buffer.from(closing.text)] : [],
      top_logprobs: [],
    }));
    yield { content: closing.text, tokens, stop: false, completion_probabilities: forcedLikelihoods };
  }
  yield { content: '', tokens: [], stop: true, stop_type: 'limit' };
}

/** Yields the server's events after it has read the prompt. The slot's cache is reused only if it belongs to the same tenant. */
async function* answerEvents(
  http: HttpClient,
  body: object,
  prompt: readonly number[],
  { tenant, onProgress, signal }: Completion,
  slots: ServerSlots,
): AsyncGenerator<z.infer<typeof Event>> {
  const slot = await slots.take(prompt, tenant);
  try {
    for await (const data of http.events('/completion', { ...body, id_slot: slot.id, cache_prompt: slot.isOwn }, signal)) {
      onProgress();
      const event = parse(Event, data);
      if (event.error !== undefined) throw new ServedError('ENGINE', event.error.message);
      if (event.prompt_progress !== undefined) continue;
      slot.read();
      yield event;
    }
  } finally {
    slot.release();
  }
}

/**
 * The tokens of an event's text. For a character of several tokens, llama-server reports only the last. The others are recovered by
 * tokenizing the text and counting from its end, because some vocabularies prepend a space.
 *
 * @param count the number of tokens generated since the previous event
 */
async function allTokens(http: HttpClient, event: z.infer<typeof Event>, count: number, signal: AbortSignal): Promise<number[]> {
  const { tokens, content } = event;
  if (tokens.length === 0 || count <= tokens.length) return tokens;
  const read = (await tokenize(http, content, { special: false, begin: false }, signal)).slice(-count);
  return read.length === count && read.at(-1) === tokens.at(-1) ? read : tokens;
}

function likelihoodOf(event: z.infer<typeof Event>, index: number, wanted: number | undefined): TokenLogprob | undefined {
  const known = event.completion_probabilities?.[index];
  if (wanted === undefined || known === undefined) return undefined;
  const one = ({ id, logprob, bytes }: z.infer<typeof Likelihood>): Omit<TokenLogprob, 'top'> => {
    // The server reports null for a probability of 0.
    return { token: id, logprob: Math.min(0, logprob ?? -1e9), bytes: Uint8Array.from(bytes) };
  };
  return { ...one(known), top: known.top_logprobs.slice(0, wanted).map(one) };
}
