import type { TokenLogprob } from '#contract/inference/generation.ts';
import type { ReplyUsage } from '#gateway/inference/reply.ts';
import type { AnswerPart } from '#contract/inference/tool-call-reader.ts';

import type { Tier } from '#gateway/inference/tier.ts';

import { type CallKinds, CallReader } from './custom-tools.ts';

/**
 * The objects of OpenAI's chat API, field for field as its published schema has them
 * (https://github.com/openai/openai-openapi), and how a stream of them is written.
 */

/** The reasons of a successful end. A cancelled or failed completion gets an error instead. */
export type FinishReason = 'stop' | 'length' | 'tool_calls';

export interface Usage {
  readonly prompt_tokens: number;
  readonly completion_tokens: number;
  readonly total_tokens: number;
  readonly prompt_tokens_details: { readonly cached_tokens: number };
  /** For a completion with reasoning or drafts. */
  readonly completion_tokens_details?: {
    readonly reasoning_tokens: number;
    readonly accepted_prediction_tokens?: number;
    /** An extension, because OpenAI's `rejected_prediction_tokens` would claim that rejected tokens are charged as completion tokens. */
    readonly draft_tokens?: number;
  };
}

/** The fields that all objects of one response share. */
export interface AnswerHead {
  /** `chatcmpl-` and something unique. */
  readonly id: string;
  /** Seconds since 1970. */
  readonly created: number;
  readonly model: string;
}

export interface ChatHead extends AnswerHead {
  /** The tier at which the request is served. */
  readonly tier: Tier;
  /** Identifies the model's weights. */
  readonly fingerprint?: string | undefined;
}

export function usageOf({ promptTokens, completionTokens, cachedTokens, reasoningTokens = 0, drafts }: ReplyUsage): Usage {
  const drafted = drafts && { accepted_prediction_tokens: drafts.accepted, draft_tokens: drafts.proposed };
  return {
    prompt_tokens: promptTokens,
    completion_tokens: completionTokens,
    total_tokens: promptTokens + completionTokens,
    prompt_tokens_details: { cached_tokens: cachedTokens },
    ...((reasoningTokens > 0 || drafted) && { completion_tokens_details: { reasoning_tokens: reasoningTokens, ...drafted } }),
  };
}

const utf8 = new TextDecoder();

interface LogprobObject {
  readonly token: string;
  readonly logprob: number;
  readonly bytes: readonly number[];
}

function logprobObject({ logprob, bytes }: Pick<TokenLogprob, 'logprob' | 'bytes'>): LogprobObject {
  // JSON has no -Infinity, and OpenAI reports -9999 for a very unlikely token.
  return { token: utf8.decode(bytes), logprob: Math.max(logprob, -9999), bytes: [...bytes] };
}

function logprobsOf(tokens: readonly TokenLogprob[]): object {
  return { content: tokens.map((token) => ({ ...logprobObject(token), top_logprobs: token.top.map(logprobObject) })), refusal: null };
}

/** How the text of one choice is read. */
export interface ChoiceReading extends CallKinds {
  readonly logprobs: boolean;
  /** Returns the id of the tool call with this index in the choice. */
  readonly callId: (index: number) => string;
}

type ToolCallObject =
  | { readonly id: string; readonly type: 'function'; readonly function: { readonly name: string; arguments: string } }
  | { readonly id: string; readonly type: 'custom'; readonly custom: { readonly name: string; input: string } };

/** A call before its arguments. */
function callObject(id: string, name: string, isCustom: boolean): ToolCallObject {
  return isCustom ? { id, type: 'custom', custom: { name, input: '' } } : { id, type: 'function', function: { name, arguments: '' } };
}

/** Collects one choice of a response that is not streamed. */
export class WholeChoice {
  readonly #index: number;
  readonly #reading: ChoiceReading;
  readonly #reader: CallReader;
  readonly #calls: ToolCallObject[] = [];
  readonly #logprobs: TokenLogprob[] = [];
  #content = '';
  #reasoning = '';
  #finish: FinishReason = 'stop';

  constructor(index: number, reading: ChoiceReading) {
    this.#index = index;
    this.#reading = reading;
    this.#reader = new CallReader(reading);
  }

  text(text: string, logprobs: readonly TokenLogprob[]): void {
    for (const token of logprobs) this.#logprobs.push(token);
    if (this.#reader.plain) this.#content += text;
    else this.#addParts(this.#reader.push(text));
  }

  finished(reason: 'stop' | 'length'): void {
    this.#addParts(this.#reader.end());
    this.#finish = finishOf(reason, this.#reader);
  }

  toJSON(): object {
    const calls = this.#calls.length === 0 ? {} : { tool_calls: this.#calls };
    const content = this.#calls.length > 0 && this.#content === '' ? null : this.#content;
    // `reasoning_content` is the name that most servers use and most clients know.
    const thoughts = this.#reasoning === '' ? {} : { reasoning_content: this.#reasoning };
    return {
      index: this.#index,
      message: { role: 'assistant', content, refusal: null, ...thoughts, ...calls },
      logprobs: this.#reading.logprobs ? logprobsOf(this.#logprobs) : null,
      finish_reason: this.#finish,
    };
  }

  #addParts(parts: readonly AnswerPart[]): void {
    for (const part of parts) {
      if (part.type === 'content') this.#content += part.text;
      else if (part.type === 'thought') this.#reasoning += part.text;
      else if (part.type === 'call')
        this.#calls.push(callObject(this.#reading.callId(part.index), part.name, this.#reader.isCustom(part.index)));
      else {
        const call = this.#calls[part.index];
        if (call?.type === 'custom') call.custom.input += part.text;
        else if (call !== undefined) call.function.arguments += part.text;
      }
    }
  }
}

function finishOf(reason: 'stop' | 'length', reader: CallReader): FinishReason {
  return reason === 'stop' && reader.complete > 0 ? 'tool_calls' : reason;
}

export function chatCompletion(head: ChatHead, choices: readonly WholeChoice[], usage: Usage): object {
  const { id, created, model, tier, fingerprint } = head;
  // Plain objects only, because a `toJSON` method disables the fast path of V8's JSON.stringify.
  const plain = choices.map((choice) => choice.toJSON());
  return { id, object: 'chat.completion', created, model, choices: plain, usage, system_fingerprint: fingerprint, service_tier: tier };
}

/** Writes the events of one streamed choice. Call `begin` once, `text` for each piece, and `finished` once. */
export class ChoiceStream {
  readonly #eventPrefix: string;
  readonly #eventSuffix: string;
  readonly #reading: ChoiceReading;
  readonly #reader: CallReader;

  /** @param withUsage the client asked for usage: it is null in every chunk but the last */
  constructor(head: ChatHead, index: number, { reading, withUsage }: { reading: ChoiceReading; withUsage: boolean }) {
    // The constant parts of a chunk are serialized once, so a token costs only its own text.
    this.#eventPrefix = `data: ${chunkHead(head)},"choices":[{"index":${index},"delta":`;
    this.#eventSuffix = `}]${withUsage ? ',"usage":null' : ''}}\n\n`;
    this.#reading = reading;
    this.#reader = new CallReader(reading);
  }

  begin(): string {
    return this.#event('{"role":"assistant","content":"","refusal":null}');
  }

  text(text: string, logprobs: readonly TokenLogprob[]): string {
    if (this.#reader.plain && !this.#reading.logprobs) return text === '' ? '' : this.#event(`{"content":${JSON.stringify(text)}}`);
    const parts = this.#reader.push(text);
    const likelihoods = this.#reading.logprobs && logprobs.length > 0 ? JSON.stringify(logprobsOf(logprobs)) : 'null';
    const events = parts.map((part, index) => this.#event(this.#delta(part), index === 0 ? likelihoods : 'null'));
    // Tokens whose text is still held back have log-probabilities too.
    if (parts.length === 0 && likelihoods !== 'null') events.push(this.#event('{"content":""}', likelihoods));
    return events.join('');
  }

  finished(reason: 'stop' | 'length'): string {
    const rest = this.#reader
      .end()
      .map((part) => this.#event(this.#delta(part)))
      .join('');
    return rest + this.#event('{}', 'null', `"${finishOf(reason, this.#reader)}"`);
  }

  #delta(part: AnswerPart): string {
    if (part.type === 'content') return `{"content":${JSON.stringify(part.text)}}`;
    if (part.type === 'thought') return `{"reasoning_content":${JSON.stringify(part.text)}}`;
    const { index } = part;
    const isCustom = this.#reader.isCustom(index);
    const call =
      part.type === 'call'
        ? { index, ...callObject(this.#reading.callId(index), part.name, isCustom) }
        : { index, ...(isCustom ? { custom: { input: part.text } } : { function: { arguments: part.text } }) };
    return JSON.stringify({ tool_calls: [call] });
  }

  #event(delta: string, logprobs = 'null', finish = 'null'): string {
    return `${this.#eventPrefix}${delta},"logprobs":${logprobs},"finish_reason":${finish}${this.#eventSuffix}`;
  }
}

/** The JSON of the fields that all chunks share, without its closing brace. */
function chunkHead({ id, created, model, tier, fingerprint }: ChatHead): string {
  const head = { id, object: 'chat.completion.chunk', created, model, system_fingerprint: fingerprint, service_tier: tier };
  return JSON.stringify(head).slice(0, -1);
}

export function usageEvent(head: ChatHead, usage: Usage): string {
  return `data: ${chunkHead(head)},"choices":[],"usage":${JSON.stringify(usage)}}\n\n`;
}

/** One server-sent event. JSON has no raw line breaks, so the data is always one line. */
export function sseEvent(data: object): string {
  return `data: ${JSON.stringify(data)}\n\n`;
}

/** The last event of a stream that ended well. After an error there is none: the stream just closes. */
export const SSE_DONE = 'data: [DONE]\n\n';
