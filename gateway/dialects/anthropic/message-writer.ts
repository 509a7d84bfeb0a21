import { z } from 'zod';

import { parseExactJson } from '#contract/inference/exact-json.ts';
import { isRecord } from '#contract/json-value.ts';
import { AnswerReader } from '#gateway/inference/answer-reader.ts';
import { encodeReasoning } from '#gateway/inference/encoded-reasoning.ts';
import type { ReplyUsage } from '#gateway/inference/reply.ts';
import { StopReader } from '#gateway/inference/stop-reader.ts';
import type { AnswerPart } from '#contract/inference/tool-call-reader.ts';

/** What determines the events of a message. Agents hold it for resumable streams and hand it to later releases, so only add fields. */
export const MessageFormat = z.object({
  id: z.string().regex(/^msg_[\w-]{1,80}$/),
  model: z.string(),
  maxTokens: z.int().nonnegative(),
  stops: z.array(z.string()),
  /** The text may hold tool calls. */
  calls: z.boolean(),
  /** `omitted`: a thinking block has no text, and its signature carries the reasoning. `none`: there is no thinking block. */
  thinking: z.enum(['shown', 'omitted', 'none']),
});
export type MessageFormat = z.infer<typeof MessageFormat>;

/** Clients drop a thinking block without a signature. Nothing verifies it. */
const SIGNATURE = 'corpgrid';

type Block =
  | { readonly type: 'text'; text: string }
  | { readonly type: 'thinking'; text: string }
  | { readonly type: 'tool_use'; text: string; readonly id: string; readonly name: string };

export interface StreamEvent {
  readonly type: string;
  readonly [field: string]: unknown;
}

/** `input_tokens` excludes the cached ones. Caching costs nothing extra, so no token counts as a cache write. */
function usageOf({ promptTokens, completionTokens, cachedTokens, reasoningTokens = 0 }: ReplyUsage): object {
  return {
    input_tokens: promptTokens - cachedTokens,
    cache_creation_input_tokens: 0,
    cache_read_input_tokens: cachedTokens,
    output_tokens: completionTokens,
    ...(reasoningTokens === 0 ? {} : { output_tokens_details: { thinking_tokens: reasoningTokens } }),
  };
}

/** Null if the arguments were cut off, or come from an upstream server that did not enforce JSON. */
function inputOf(json: string): object | null {
  const value = parseExactJson(json);
  return isRecord(value) ? value : null;
}

/**
 * Turns a completion's text into a message of the Messages API: as stream events, and at the end as a whole.
 *
 *   message_start, (content_block_start, content_block_delta…, content_block_stop)…, message_delta, message_stop
 *
 * One block is open at a time. A message has at least one block, unless `max_tokens` is 0.
 */
export class MessageWriter {
  readonly #format: MessageFormat;
  readonly #stops: StopReader;
  readonly #reader: AnswerReader;
  readonly #blocks: Block[] = [];
  #openBlock: Block | null = null;
  #events: StreamEvent[] = [];
  /** Whitespace that opens a text block only if more text follows: around a tool call it is not content. */
  #pendingWhitespace = '';
  #reason: 'stop' | 'length' = 'stop';
  #stop: string | null = null;

  constructor(format: MessageFormat) {
    this.#format = format;
    this.#stops = new StopReader(format.stops);
    this.#reader = new AnswerReader({ thoughts: true, calls: format.calls });
  }

  /** @param promptTokens the whole prompt; `message_delta` says how much of it was cached */
  begin(promptTokens: number): StreamEvent[] {
    const usage = { promptTokens, completionTokens: 0, cachedTokens: 0 };
    return [{ type: 'message_start', message: this.#message([], { stop_reason: null, stop_sequence: null }, usage) }];
  }

  text(text: string): StreamEvent[] {
    if (this.#format.maxTokens === 0) return [];
    for (const part of this.#reader.push(this.#stops.push(text))) this.#addPart(part);
    return this.#events.splice(0);
  }

  finished(reason: 'stop' | 'length'): StreamEvent[] {
    if (this.#format.maxTokens === 0) return [];
    const { text, stop } = this.#stops.end(reason);
    this.#reason = reason;
    this.#stop = stop;
    for (const part of [...this.#reader.push(text), ...this.#reader.end()]) this.#addPart(part);
    if (this.#blocks.length === 0) this.#append(this.#start({ type: 'text', text: '' }), this.#pendingWhitespace);
    this.#close();
    return this.#events.splice(0);
  }

  end(usage: ReplyUsage): StreamEvent[] {
    const delta = { ...this.#ending(usage), stop_details: null };
    return [{ type: 'message_delta', delta, usage: usageOf(usage) }, { type: 'message_stop' }];
  }

  /** The whole message, after `finished`. */
  message(usage: ReplyUsage): object {
    const content = this.#blocks.map((block) => this.#contentOf(block));
    return this.#message(content, this.#ending(usage), usage);
  }

  #message(content: readonly object[], ending: object, usage: ReplyUsage): object {
    const { id, model } = this.#format;
    return { id, type: 'message', role: 'assistant', model, content, ...ending, stop_details: null, usage: usageOf(usage) };
  }

  #ending(usage: ReplyUsage): { stop_reason: string; stop_sequence: string | null } {
    return { stop_reason: this.#stopReason(usage), stop_sequence: this.#stop };
  }

  #stopReason({ promptTokens, completionTokens, isUnanswered }: ReplyUsage): string {
    const { maxTokens } = this.#format;
    if (maxTokens === 0 || isUnanswered === true) return 'max_tokens';
    // An upstream server that reports no prompt tokens does not count those of the completion either.
    if (this.#reason === 'length') return completionTokens < maxTokens && promptTokens > 0 ? 'model_context_window_exceeded' : 'max_tokens';
    if (this.#stop !== null) return 'stop_sequence';
    const calls = this.#blocks.filter(({ type }) => type === 'tool_use');
    if (calls.length === 0) return 'end_turn';
    return calls.every(({ text }) => inputOf(text) !== null) ? 'tool_use' : 'schema_enforcement_failed';
  }

  #addPart(part: AnswerPart): void {
    const open = this.#openBlock;
    if (part.type === 'thought') {
      if (this.#format.thinking === 'none') return;
      this.#append(open?.type === 'thinking' ? open : this.#start({ type: 'thinking', text: '' }), part.text);
    } else if (part.type === 'call') {
      this.#pendingWhitespace = '';
      const id = `toolu_${this.#format.id.slice('msg_'.length).replaceAll('-', '').slice(0, 20)}_${part.index}`;
      this.#start({ type: 'tool_use', text: '', id, name: part.name });
    } else if (part.type === 'arguments') {
      if (open?.type === 'tool_use') this.#append(open, part.text);
    } else if (open?.type === 'text') this.#append(open, part.text);
    else if (part.text.trim() === '') this.#pendingWhitespace += part.text;
    else {
      this.#append(this.#start({ type: 'text', text: '' }), this.#pendingWhitespace + part.text);
      this.#pendingWhitespace = '';
    }
  }

  #start(block: Block): Block {
    this.#close();
    this.#blocks.push(block);
    this.#openBlock = block;
    const content = block.type === 'thinking' ? { type: 'thinking', thinking: '', signature: '' } : this.#contentOf(block);
    this.#emit('content_block_start', { content_block: content });
    return block;
  }

  #append(block: Block, text: string): void {
    block.text += text;
    if (block.type === 'text') this.#delta({ type: 'text_delta', text });
    else if (block.type === 'tool_use') this.#delta({ type: 'input_json_delta', partial_json: text });
    else if (this.#format.thinking === 'shown') this.#delta({ type: 'thinking_delta', thinking: text });
  }

  #close(): void {
    if (this.#openBlock === null) return;
    if (this.#openBlock.type === 'thinking') this.#delta({ type: 'signature_delta', signature: this.#signatureOf(this.#openBlock) });
    this.#emit('content_block_stop', {});
    this.#openBlock = null;
  }

  #delta(delta: object): void {
    this.#emit('content_block_delta', { delta });
  }

  #emit(type: string, fields: object): void {
    this.#events.push({ type, index: this.#blocks.length - 1, ...fields });
  }

  #signatureOf({ text }: Block): string {
    return this.#format.thinking === 'omitted' ? encodeReasoning(text) : SIGNATURE;
  }

  #contentOf(block: Block): object {
    const { type, text } = block;
    if (type === 'text') return { type, text, citations: null };
    if (type === 'thinking') return { type, thinking: this.#format.thinking === 'shown' ? text : '', signature: this.#signatureOf(block) };
    return { type, id: block.id, name: block.name, input: inputOf(text) ?? {}, caller: { type: 'direct' } };
  }
}
