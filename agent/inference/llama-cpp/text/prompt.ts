import type { LlamaModel, Token } from 'node-llama-cpp';

import type { GenerationRequest } from '#contract/inference/generation.ts';

import { controlNamesOf } from '../../chat/control-names.ts';
import { ModelChat } from '../../chat/model-chat.ts';
import type { ReasoningState } from '../../reasoning.ts';
import { type GenericTemplate, genericTemplateOf, withoutChat } from './generic-template.ts';
import type { PromptPart } from './tokenizer.ts';
import { tokensOf, type WrittenPrompt } from './written-prompt.ts';

/** A model's chat template. */
export interface ChatTemplate extends GenericTemplate {
  /** Null if there is no template, or only the library can render it. */
  readonly native: NativeTemplate | null;
  /** Like `native`, but uses the request's own `template` if it has one. */
  readonly nativeOf: (request: PromptRequest) => NativeTemplate | null;
}

/** The model's own Jinja template, rendered by the agent instead of node-llama-cpp. */
export interface NativeTemplate extends Pick<GenericTemplate, 'stopTokens' | 'stopTexts'> {
  /** The marks that are single tokens, which the engine would omit from the text. */
  readonly marks: ReadonlyMap<number, string>;
  readonly chat: ModelChat;
  /** @throws whatever the template raises about the messages */
  prompt(request: PromptRequest): WrittenPrompt;
}

export interface PromptTokens {
  readonly tokens: Token[];
  /** Whether the prompt ends inside the model's reasoning, after it, or before the model has chosen. */
  readonly place: ReasoningState;
}

/** What a prompt depends on. */
export type PromptRequest = Pick<
  GenerationRequest,
  | 'templateArguments'
  | 'needsDocuments'
  | 'template'
  | 'messages'
  | 'prompt'
  | 'suffix'
  | 'controlTokens'
  | 'toolUse'
  | 'thinking'
  | 'grammar'
  | 'resume'
>;

/** @throws whatever the template raises about the messages */
export function chatPrompt(template: ChatTemplate, request: PromptRequest): WrittenPrompt {
  const { messages = [], toolUse } = request;
  return nativeFor(template, request)?.prompt(request) ?? { parts: template.prompt(messages, toolUse), place: 'free' };
}

/** @throws Error if the request has a template that cannot be used */
export function nativeFor(template: ChatTemplate, request: PromptRequest): NativeTemplate | null {
  return request.messages === undefined ? null : template.nativeOf(request);
}

function nativeTemplatesOf(model: LlamaModel, source: string): Pick<ChatTemplate, 'native' | 'nativeOf'> {
  const vocabulary = model.fileInfo.metadata.tokenizer?.ggml;
  const pieces = vocabulary?.tokens ?? [];
  const types = vocabulary?.token_type ?? [];
  const chatOf = ModelChat.chooser(source, {
    controlNames: controlNamesOf({ pieces, types }),
    bos: pieces[model.tokens.bos ?? -1] ?? '',
    eos: pieces[model.tokens.eos ?? -1] ?? '',
    isSpaced: pieces[model.tokenize('a').at(0) ?? -1]?.startsWith('\u2581') === true,
  });
  const known = new WeakMap<ModelChat, NativeTemplate>();
  function nativeOf(request: PromptRequest): NativeTemplate | null {
    const chat = chatOf(request);
    if (chat === null) return null;
    const native = known.get(chat) ?? nativeTemplateOf(model, chat, pieces);
    known.set(chat, native);
    return native;
  }
  return { native: nativeOf({}), nativeOf };
}

function nativeTemplateOf(model: LlamaModel, chat: ModelChat, pieces: readonly string[]): NativeTemplate {
  const { bos, shouldPrependBosToken } = model.tokens;
  const ends = chat.replyEnd === undefined ? [] : [chat.replyEnd];
  const stopTokens = new Set(tokensOf(model, ends).keys());
  return {
    chat,
    marks: tokensOf(model, chat.marks),
    stopTokens,
    stopTexts: chat.endTexts,
    prompt(request) {
      const { texts, place } = chat.prompt(request);
      const parts = texts.map((text): PromptPart => ({ ...text, option: undefined }));
      const hasBos = texts[0]?.special === true && texts[0].text.startsWith(pieces[bos ?? -1] ?? '');
      return { parts: shouldPrependBosToken && bos !== null && !hasBos ? [{ token: bos }, ...parts] : parts, place };
    },
  };
}

/** Base models and embedding models have no template. @throws Error if the model has a template that cannot be used */
export function createChatTemplate(model: LlamaModel): ChatTemplate {
  // Without a template, the library would guess a format from the model's name. A wrong guess gives plausible but wrong completions.
  const source = model.fileInfo.metadata.tokenizer?.chat_template ?? '';
  const natives = nativeTemplatesOf(model, source);
  if (source.trim() === '') return { ...withoutChat('the model file has no chat template'), ...natives };
  try {
    return { ...genericTemplateOf(model), ...natives };
  } catch (error) {
    if (natives.native === null) throw error;
    return { ...withoutChat("the engine cannot render the model's chat template"), ...natives };
  }
}
