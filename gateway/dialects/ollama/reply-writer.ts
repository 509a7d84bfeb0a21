import { parseExactJson } from '#contract/inference/exact-json.ts';
import type { TokenLogprob } from '#contract/inference/generation.ts';
import { isRecord } from '#contract/json-value.ts';
import { type AnswerKinds, AnswerReader } from '#gateway/inference/answer-reader.ts';
import type { ReplyUsage } from '#gateway/inference/reply.ts';
import type { AnswerPart } from '#contract/inference/tool-call-reader.ts';
import type { Clock } from '#runtime/actor/host.ts';

import { contextOf } from './context.ts';
import type { OllamaRequest } from './request.ts';

export type Endpoint = 'chat' | 'generate';

export interface ReplyFormat extends AnswerKinds, Pick<OllamaRequest, 'ownNames' | 'history'> {
  readonly endpoint: Endpoint;
  /** The model's name as the request gives it. */
  readonly model: string;
  readonly requestId: string;
}

interface Call {
  readonly name: string;
  json: string;
}

/** Ollama's durations are whole nanoseconds. Clients divide by them, so none is 0. */
export function nanoseconds(ms: number): number {
  return Math.max(1, Math.round(ms * 1e6));
}

function likelihoodOf({ bytes, logprob }: Pick<TokenLogprob, 'bytes' | 'logprob'>): object {
  return { token: Buffer.from(bytes).toString(), logprob, bytes: [...bytes] };
}

/** Undefined if the arguments were cut off, or come from an upstream server that did not enforce JSON. */
function argumentsOf(json: string): object | undefined {
  const value = parseExactJson(json);
  return isRecord(value) ? value : undefined;
}

/**
 * Turns a completion's text into Ollama's response objects. Each object has the output since the previous one, so a stream takes one after
 * every text, and a whole response only the last. Tool calls are never split: they follow the text.
 */
export class ReplyWriter {
  readonly #format: ReplyFormat;
  readonly #clock: Clock;
  readonly #reader: AnswerReader;
  readonly #times: { readonly asked: number; started?: number; firstText?: number };
  readonly #calls: Call[] = [];
  #reply = '';
  #content = '';
  #thinking = '';
  #logprobs: TokenLogprob[] = [];
  #reason: 'stop' | 'length' | null = null;

  constructor(format: ReplyFormat, clock: Clock) {
    this.#format = format;
    this.#clock = clock;
    this.#reader = new AnswerReader(format);
    this.#times = { asked: clock.now() };
  }

  /** A replica has taken the request. */
  started(): void {
    this.#times.started ??= this.#clock.now();
  }

  text(text: string, logprobs: readonly TokenLogprob[]): void {
    this.#times.firstText ??= this.#clock.now();
    for (const token of logprobs) this.#logprobs.push(token);
    this.#add(this.#reader.push(text));
  }

  finished(reason: 'stop' | 'length'): void {
    this.#reason = reason;
    this.#add(this.#reader.end());
  }

  /** An object of a stream; undefined if there is no new output. */
  next(): object | undefined {
    const hasCalls = this.#reason !== null && this.#calls.length > 0;
    if (this.#content === '' && this.#thinking === '' && this.#logprobs.length === 0 && !hasCalls) return undefined;
    return { ...this.#takeOutput(), done: false };
  }

  /** The last object. Its durations are those that the coordinator saw, so they include the queue and the network. */
  last({ promptTokens, completionTokens }: ReplyUsage): object {
    const now = this.#clock.now();
    const { asked, started = asked, firstText = now } = this.#times;
    const { history } = this.#format;
    return {
      ...this.#takeOutput(),
      done: true,
      done_reason: this.#reason,
      ...(history && { context: contextOf([...history, { role: 'assistant', content: this.#reply }]) }),
      total_duration: nanoseconds(now - asked),
      load_duration: nanoseconds(started - asked),
      prompt_eval_count: promptTokens,
      prompt_eval_duration: nanoseconds(firstText - started),
      eval_count: completionTokens,
      eval_duration: nanoseconds(now - firstText),
    };
  }

  /** The response to a request without a prompt. */
  loaded(reason: 'load' | 'unload'): object {
    return { ...this.#takeOutput(), done: true, done_reason: reason };
  }

  #add(parts: readonly AnswerPart[]): void {
    for (const part of parts) {
      const call = this.#calls.at(-1);
      if (part.type === 'call') this.#calls.push({ name: this.#format.ownNames?.get(part.name) ?? part.name, json: '' });
      else if (part.type === 'content') this.#content += part.text;
      else if (part.type === 'thought') this.#thinking += part.text;
      else if (call !== undefined) call.json += part.text;
    }
  }

  #takeOutput(): object {
    const { endpoint, model } = this.#format;
    const content = this.#content;
    const logprobs = this.#logprobs;
    const calls = this.#reason === null ? [] : this.#takeCalls();
    const more = { ...(this.#thinking !== '' && { thinking: this.#thinking }), ...(calls.length > 0 && { tool_calls: calls }) };
    this.#reply += content;
    this.#content = '';
    this.#thinking = '';
    this.#logprobs = [];
    return {
      model,
      created_at: new Date(this.#clock.wall()).toISOString(),
      ...(endpoint === 'chat' ? { message: { role: 'assistant', content, ...more } } : { response: content, ...more }),
      ...(logprobs.length > 0 && {
        logprobs: logprobs.map((token) => ({
          ...likelihoodOf(token),
          ...(token.top.length > 0 && { top_logprobs: token.top.map(likelihoodOf) }),
        })),
      }),
    };
  }

  #takeCalls(): object[] {
    return this.#calls
      .splice(0)
      .map(({ name, json }) => ({ name, arguments: argumentsOf(json) }))
      .filter((call) => call.arguments !== undefined)
      .map((call, index) => ({ id: `call_${this.#format.requestId.slice(0, 8)}${index}`, function: { index, ...call } }));
  }
}
