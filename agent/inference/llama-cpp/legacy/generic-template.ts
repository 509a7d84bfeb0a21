import { Template } from '@huggingface/jinja';
import {
  type ChatHistoryItem,
  type ChatWrapper,
  type LlamaModel,
  LlamaText,
  resolveChatWrapper,
  SpecialToken,
  SpecialTokensText,
  type Token,
  type Tokenizer as EngineTokenizer,
} from 'node-llama-cpp';

import type { ChatMessage, ToolUse } from '#contract/inference/generation.ts';
import { callsAsText, toolInstructions } from '#contract/inference/tool-text.ts';

import { type ReasoningForm, reasoningFormOf } from '../../reasoning.ts';
import { Failure } from '../failure.ts';
import { type PromptPiece, type TemplateOptions, templateText } from './template-text.ts';
import type { PromptPart } from '../text/tokenizer.ts';
import { tokensOf, type WrittenPrompt } from '../text/written-prompt.ts';

/**
 * For requests without `nativeTemplate`: those of coordinators of data format 1, and completions that such an agent began. Its prompts
 * must stay exactly those of such agents, which continue and audit the same completions.
 */
export interface GenericTemplate {
  /**
   * Continues a final assistant message, or else begins a new one. Message content is always tokenized as plain text, so a user cannot
   * inject a control token by writing its name.
   *
   * @throws whatever the template raises about the messages
   */
  prompt(messages: readonly ChatMessage[], toolUse?: ToolUse): PromptPart[];
  /** Null if the template has no reasoning marks. */
  readonly thoughts: ThinkingTemplate | null;
  /** Tokens that end the assistant's message, besides those that the model itself marks. */
  readonly stopTokens: ReadonlySet<number>;
  /** Texts that end the assistant's message and are not a single token of this model. */
  readonly stopTexts: readonly string[];
}

/** Renders a reasoning model's template as the model was trained on it, for requests that want the reasoning separated. */
export interface ThinkingTemplate {
  readonly form: ReasoningForm;
  /** The reasoning marks that are single tokens, which the engine would omit from the text. */
  readonly marks: ReadonlyMap<number, string>;
  /** @throws whatever the template raises about the messages */
  prompt(messages: readonly ChatMessage[], toolUse: ToolUse | undefined, options: TemplateOptions): WrittenPrompt;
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
    thoughts: null,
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

/** Null if only the engine's own renderer can handle the template. Prompts are then written as for requests without `thinking`. */
function readTemplate(source: string, form: ReasoningForm): Template | null {
  try {
    const template = new Template(source);
    templateText(template, form, [{ role: 'user', content: 'a' }], { thinking: 'auto', hasGrammar: false });
    return template;
  } catch {
    return null;
  }
}

function thinkingTemplate(model: LlamaModel, source: string): ThinkingTemplate | null {
  const form = reasoningFormOf(source);
  const template = form && readTemplate(source, form);
  if (form === null || template === null) return null;
  return {
    form,
    marks: tokensOf(model, form.marks),
    prompt(messages, toolUse, options) {
      const conversation = withTools(messages, toolUse).map((message) =>
        message.role === 'assistant' ? { ...message, content: assistantText(message) } : message,
      );
      const { pieces, place } = templateText(template, form, conversation, options);
      return { parts: partsOf(model, LlamaText(pieces.map(llamaPiece))), place };
    },
  };
}

function llamaPiece({ type, text }: PromptPiece): string | SpecialToken | SpecialTokensText {
  if (type === 'said') return text;
  return type === 'template' ? new SpecialTokensText(text) : new SpecialToken(type === 'begin' ? 'BOS' : 'EOS');
}

/** @throws Error for a template that the library cannot use */
export function genericTemplateOf(model: LlamaModel, source: string): GenericTemplate {
  const wrapper = resolveChatWrapper(model, { fallbackToOtherWrappersOnJinjaError: false, warningLogs: false });
  if (wrapper === null) throw new Error('the chat template of the model file has a format that the engine does not support');
  return {
    prompt: (messages, toolUse) =>
      partsOf(model, wrapper.generateContextState({ chatHistory: historyOf(withTools(messages, toolUse)) }).contextText),
    thoughts: thinkingTemplate(model, source),
    ...stopsOf(model, wrapper),
  };
}
