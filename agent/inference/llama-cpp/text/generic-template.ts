import {
  type ChatHistoryItem,
  type ChatWrapper,
  type LlamaModel,
  LlamaText,
  resolveChatWrapper,
  type Token,
  type Tokenizer as EngineTokenizer,
} from 'node-llama-cpp';

import type { ChatMessage, ToolUse } from '#contract/inference/generation.ts';
import { callsAsText, toolInstructions } from '#contract/inference/tool-text.ts';

import { Failure } from '../failure.ts';
import type { PromptPart } from './tokenizer.ts';

/** A chat template as node-llama-cpp renders it. It writes the prompts of a model whose template `ModelChat` cannot render. */
export interface GenericTemplate {
  /**
   * Continues a final assistant message, or else begins a new one. Message content is always tokenized as plain text, so a user cannot
   * inject a control token by writing its name.
   *
   * @throws whatever the template raises about the messages
   */
  prompt(messages: readonly ChatMessage[], toolUse?: ToolUse): PromptPart[];
  /** Tokens that end the assistant's message, besides those that the model itself marks. */
  readonly stopTokens: ReadonlySet<number>;
  /** Texts that end the assistant's message and are not a single token of this model. */
  readonly stopTexts: readonly string[];
}

function historyOf(messages: readonly ChatMessage[]): ChatHistoryItem[] {
  const history = messages.map((message): ChatHistoryItem => {
    const { role, content } = message;
    // Models that use this call format were trained with tool results in user messages.
    if (role === 'tool') return { type: 'user', text: `<tool_response>\n${content}\n</tool_response>` };
    if (role === 'assistant') return { type: 'model', response: [assistantText(message)] };
    return { type: role, text: content };
  });
  if (messages.at(-1)?.role !== 'assistant') history.push({ type: 'model', response: [] });
  return history;
}

function assistantText({ content, toolCalls = [] }: ChatMessage): string {
  const calls = callsAsText(toolCalls);
  return content === '' || calls === '' ? content + calls : `${content}\n${calls}`;
}

/** Adds the description of the tools to the first system message, or creates one. */
function withTools(messages: readonly ChatMessage[], toolUse: ToolUse | undefined): readonly ChatMessage[] {
  if (toolUse === undefined || toolUse.choice === 'none') return messages;
  const instructions = toolInstructions(toolUse.tools);
  const [first, ...rest] = messages;
  if (first?.role !== 'system') return [{ role: 'system', content: instructions }, ...messages];
  return [{ ...first, content: `${first.content}\n\n${instructions}` }, ...rest];
}

function stopsOf(model: LlamaModel, wrapper: ChatWrapper): Pick<GenericTemplate, 'stopTokens' | 'stopTexts'> {
  const { stopGenerationTriggers } = wrapper.generateContextState({ chatHistory: historyOf([{ role: 'user', content: 'a' }]) });
  const stopTokens = new Set<number>();
  const stopTexts: string[] = [];
  for (const trigger of stopGenerationTriggers) {
    const text = LlamaText(trigger).toString();
    const tokens = trigger.tokenize(model.tokenizer);
    const asSpecial = model.tokenize(text, true);
    const [token] = tokens.length === 1 ? tokens : asSpecial;
    if (token !== undefined && (tokens.length === 1 || asSpecial.length === 1) && model.isSpecialToken(token)) stopTokens.add(token);
    else if (text !== '') stopTexts.push(text);
  }
  return { stopTokens, stopTexts };
}

/** The template of a model that only continues text. It refuses chat messages. */
export function withoutChat(why: string): GenericTemplate {
  return {
    prompt() {
      throw new Failure('UNSUPPORTED', `${why}; it takes a prompt and no messages`);
    },
    stopTokens: new Set(),
    stopTexts: [],
  };
}

/** Records the library's calls to its tokenizer, in order, as the parts of a prompt. */
function partsOf(model: LlamaModel, text: LlamaText): PromptPart[] {
  const parts: PromptPart[] = [];
  const recordingTokenizer = (piece: string, special: boolean | 'builtin' = false, option?: 'trimLeadingSpace'): Token[] => {
    if (piece === '') return [];
    if (special !== 'builtin') {
      parts.push({ text: piece, special, option });
      // A dummy token: the library only checks whether anything precedes the next piece.
      return [0 as Token];
    }
    const tokens = model.tokenize(piece as 'BOS', special);
    parts.push(...tokens.map((token) => ({ token })));
    return tokens;
  };
  text.tokenize(recordingTokenizer as EngineTokenizer); // the library only calls the tokenizer, and uses none of its properties
  return parts;
}

/** @throws Error for a template that the library cannot use */
export function genericTemplateOf(model: LlamaModel): GenericTemplate {
  const wrapper = resolveChatWrapper(model, { fallbackToOtherWrappersOnJinjaError: false, warningLogs: false });
  if (wrapper === null) throw new Error('the chat template of the model file has a format that the engine does not support');
  return {
    prompt: (messages, toolUse) =>
      partsOf(model, wrapper.generateContextState({ chatHistory: historyOf(withTools(messages, toolUse)) }).contextText),
    ...stopsOf(model, wrapper),
  };
}
