import { encodeReasoning } from '#gateway/inference/encoded-reasoning.ts';
import type { ReplyUsage } from '#gateway/inference/reply.ts';
import type { Tier } from '#gateway/inference/tier.ts';
import type { AnswerPart } from '#contract/inference/tool-call-reader.ts';

import { type CallKinds, CallReader } from '../custom-tools.ts';
import type { OpenAiErrorBody } from '../errors.ts';
import { type Namespaces, unqualified } from './tool-namespaces.ts';

/** The objects and events of OpenAI's Responses API, as its published schema has them. */

/** The output format that a request asks for. */
export interface ResponseForm {
  /** The request fields that the response echoes. */
  readonly echo: Readonly<Record<string, unknown>>;
  readonly namespaces: Namespaces;
  /** Reasoning is also returned as `encrypted_content`. */
  readonly encodesThoughts: boolean;
  /** The reasoning is repeated as its summary, because many clients show only the summary. */
  readonly summarises: boolean;
}

export interface ResponseHead extends ResponseForm {
  /** `resp_` and something unique. */
  readonly id: string;
  /** Seconds since 1970. */
  readonly created: number;
  readonly model: string;
  readonly tier: Tier;
}

interface ResponseObject {
  readonly output: readonly object[];
  readonly [field: string]: unknown;
}

/** The model's reasoning or its message. */
type TextItem = { readonly type: 'reasoning' | 'message'; readonly id: string; text: string };
/** For a custom tool, `arguments` is its plain input. */
type Call = {
  readonly type: 'call';
  readonly isCustom: boolean;
  readonly id: string;
  readonly callId: string;
  readonly called: string;
  arguments: string;
};
type ItemStatus = 'in_progress' | 'completed' | 'incomplete';

function partOf({ type }: TextItem, text: string): object {
  return type === 'reasoning' ? { type: 'reasoning_text', text } : { type: 'output_text', text, annotations: [], logprobs: [] };
}

function summaryOf(reasoning: string): object {
  return { type: 'summary_text', text: reasoning };
}

const PREFIX = { reasoning: 'rs', message: 'msg' } as const;

/** Parses a completion's text into output items, and renders each change as an event. */
export class ResponseWriter {
  readonly #head: ResponseHead;
  readonly #idSuffix: string;
  readonly #reader: CallReader;
  readonly #items: (TextItem | Call)[] = [];
  #sequence = 0;
  /** The last item is still being written. */
  #writing = false;
  #incomplete = false;

  constructor(head: ResponseHead, { kinds, unique }: { kinds: CallKinds; unique: string }) {
    this.#head = head;
    this.#idSuffix = unique;
    this.#reader = new CallReader(kinds);
  }

  begin(): string {
    const response = this.object('in_progress', null);
    return this.#event('response.created', { response }) + this.#event('response.in_progress', { response });
  }

  /**
   * Repeats `response.in_progress`. It has the output so far, because OpenAI's client replaces its copy of the response with it. It repeats
   * the last sequence number, because a resumed stream must number its events alike.
   */
  keepAlive(): string {
    const output = this.#items.map((item, at) => ({
      ...this.#itemObject(item, 'completed'),
      ...(this.#writing && at === this.#items.length - 1 && { status: 'in_progress' }),
    }));
    return this.#event('response.in_progress', { response: { ...this.object('in_progress', null), output } }, this.#sequence - 1);
  }

  text(text: string): string {
    return this.#addParts(this.#reader.push(text));
  }

  finished(reason: 'stop' | 'length'): string {
    const events = this.#addParts(this.#reader.end());
    this.#incomplete = reason === 'length';
    // An empty completion still gets a message.
    const opened = this.#items.length === 0 ? this.#open({ type: 'message', id: `msg_${this.#idSuffix}_0`, text: '' }) : '';
    return events + opened + this.#close(this.#incomplete ? 'incomplete' : 'completed');
  }

  end(usage: ReplyUsage): string {
    const status = this.#incomplete ? 'incomplete' : 'completed';
    return this.#event(`response.${status}`, { response: this.object(status, usage) });
  }

  /**
   * The event has the error both as OpenAI documents it and as OpenAI sends it (https://github.com/openai/openai-dotnet/issues/881). Its
   * clients throw only for an event with `error`, so without that field a broken response would look like a success.
   */
  failed(error: OpenAiErrorBody['error']): string {
    const { code, message, param } = error;
    return this.#event('error', { code, message, param, error });
  }

  object(status: 'in_progress' | 'completed' | 'incomplete', usage: ReplyUsage | null): ResponseObject {
    const { id, created, model, tier, echo } = this.#head;
    const over = status !== 'in_progress';
    const output = over ? this.#items.map((item, at) => this.#itemObject(item, at === this.#items.length - 1 ? status : 'completed')) : [];
    return {
      id,
      object: 'response',
      created_at: created,
      status,
      error: null,
      incomplete_details: status === 'incomplete' ? { reason: 'max_output_tokens' } : null,
      model,
      output,
      reasoning: { effort: null, summary: null },
      ...echo,
      service_tier: tier,
      usage: usage === null ? null : usageObject(usage),
    };
  }

  /** The complete response, once it has finished. */
  get whole(): (usage: ReplyUsage) => ResponseObject {
    return (usage) => this.object(this.#incomplete ? 'incomplete' : 'completed', usage);
  }

  #addParts(parts: readonly AnswerPart[]): string {
    let events = '';
    for (const part of parts) {
      const last = this.#items.at(-1);
      const at = this.#items.length;
      if (part.type === 'call') {
        const isCustom = this.#reader.isCustom(part.index);
        const id = `${isCustom ? 'ctc' : 'fc'}_${this.#idSuffix}_${at}`;
        events += this.#open({
          type: 'call',
          isCustom,
          id,
          callId: `call_${this.#idSuffix}_${part.index}`,
          called: part.name,
          arguments: '',
        });
      } else if (part.type === 'arguments') {
        if (last?.type !== 'call') continue;
        last.arguments += part.text;
        const type = last.isCustom ? 'response.custom_tool_call_input.delta' : 'response.function_call_arguments.delta';
        events += this.#event(type, { item_id: last.id, output_index: at - 1, delta: part.text });
      } else events += this.#appendText(part.type === 'thought' ? 'reasoning' : 'message', part.text);
    }
    return events;
  }

  #appendText(type: TextItem['type'], delta: string): string {
    const last = this.#items.at(-1);
    const isOpen = last?.type === type && this.#writing;
    const textItem = isOpen ? last : { type, id: `${PREFIX[type]}_${this.#idSuffix}_${this.#items.length}`, text: '' };
    const opened = isOpen ? '' : this.#open(textItem);
    textItem.text += delta;
    const where = { item_id: textItem.id, output_index: this.#items.length - 1, content_index: 0 };
    if (type === 'reasoning')
      return opened + this.#event('response.reasoning_text.delta', { ...where, delta }) + this.#summaryEvent('text.delta', { delta });
    return opened + this.#event('response.output_text.delta', { ...where, delta, logprobs: [] });
  }

  #open(item: TextItem | Call): string {
    const closed = this.#close('completed');
    this.#items.push(item);
    this.#writing = true;
    const at = this.#items.length - 1;
    const added = this.#event('response.output_item.added', { output_index: at, item: this.#itemObject(item, 'in_progress') });
    if (item.type === 'call') return closed + added;
    const where = { item_id: item.id, output_index: at, content_index: 0 };
    const part = this.#event('response.content_part.added', { ...where, part: partOf(item, '') });
    return closed + added + part + (item.type === 'reasoning' ? this.#summaryEvent('part.added', { part: summaryOf('') }) : '');
  }

  #close(status: 'completed' | 'incomplete'): string {
    const item = this.#items.at(-1);
    if (!this.#writing || item === undefined) return '';
    this.#writing = false;
    const at = this.#items.length - 1;
    // Events are numbered as they are rendered, so the item's own `done` event must be rendered last.
    const done = (): string => this.#event('response.output_item.done', { output_index: at, item: this.#itemObject(item, status) });
    if (item.type === 'call') {
      const { id, called, arguments: json } = item;
      if (item.isCustom)
        return this.#event('response.custom_tool_call_input.done', { item_id: id, output_index: at, input: json }) + done();
      const { name } = unqualified(called, this.#head.namespaces);
      return this.#event('response.function_call_arguments.done', { item_id: id, output_index: at, name, arguments: json }) + done();
    }
    const where = { item_id: item.id, output_index: at, content_index: 0 };
    const { text } = item;
    const over =
      item.type === 'reasoning'
        ? this.#event('response.reasoning_text.done', { ...where, text })
        : this.#event('response.output_text.done', { ...where, text, logprobs: [] });
    const part = this.#event('response.content_part.done', { ...where, part: partOf(item, text) });
    const summary =
      item.type === 'reasoning'
        ? this.#summaryEvent('text.done', { text }) + this.#summaryEvent('part.done', { part: summaryOf(text) })
        : '';
    return over + part + summary + done();
  }

  #itemObject(item: TextItem | Call, status: ItemStatus): object {
    const { id, type } = item;
    if (type === 'call') {
      const call = { id, call_id: item.callId, ...unqualified(item.called, this.#head.namespaces) };
      if (item.isCustom) return { type: 'custom_tool_call', ...call, input: item.arguments, status };
      return { type: 'function_call', ...call, arguments: item.arguments, status };
    }
    const content = status === 'in_progress' ? [] : [partOf(item, item.text)];
    if (type === 'message') return { type, id, role: 'assistant', status, content };
    const encoded = this.#head.encodesThoughts && status !== 'in_progress' ? encodeReasoning(item.text) : null;
    const summary = this.#head.summarises && status !== 'in_progress' ? [summaryOf(item.text)] : [];
    return { type, id, summary, content, encrypted_content: encoded, status };
  }

  /** Refers to the last item, which is a reasoning item. */
  #summaryEvent(what: 'part.added' | 'text.delta' | 'text.done' | 'part.done', fields: object): string {
    const at = this.#items.length - 1;
    if (!this.#head.summarises) return '';
    return this.#event(`response.reasoning_summary_${what}`, {
      item_id: this.#items[at]?.id,
      output_index: at,
      summary_index: 0,
      ...fields,
    });
  }

  #event(type: string, fields: object, sequence = this.#sequence++): string {
    const data = JSON.stringify({ type, sequence_number: sequence, ...fields });
    return `event: ${type}\ndata: ${data}\n\n`;
  }
}

export function usageObject({ promptTokens, completionTokens, cachedTokens, reasoningTokens = 0 }: ReplyUsage): object {
  return {
    input_tokens: promptTokens,
    input_tokens_details: { cached_tokens: cachedTokens },
    output_tokens: completionTokens,
    output_tokens_details: { reasoning_tokens: reasoningTokens },
    total_tokens: promptTokens + completionTokens,
  };
}
