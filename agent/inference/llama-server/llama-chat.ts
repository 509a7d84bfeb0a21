import { continuesPrompt, type GenerationRequest } from '#contract/inference/generation.ts';

import { type ChatPrompt, continuesText, type ModelChat } from '../chat/model-chat.ts';
import { OutputReader } from '../chat/output-reader.ts';
import { shortReason } from '../host-protocol.ts';
import { type HttpClient, ServedError } from '../http-engine/http-client.ts';
import type { ReasoningForm } from '../reasoning.ts';
import { plainText, type ShownText, textWithReasoning } from '../shown-text.ts';
import { llamaPrompt } from './llama-prompt.ts';
import { tokenize } from './llama-tokens.ts';

/** The output conventions of a llama-server's model. */
export interface LlamaTraits {
  readonly thoughts: ReasoningForm | null;
  /** The tokenizer prepends a space to each text, and the server leaves that space in the model's output. */
  readonly isSpaced: boolean;
  /** The server puts the begin token before a prompt of text. */
  readonly addsBos?: boolean;
  /** `chatOf` returns null if the model has no template, or only the server can render it. */
  readonly native?: { readonly chatOf: ReturnType<typeof ModelChat.chooser>; readonly bos: string } | undefined;
}

/** A request as llama-server's `/completion` takes it, and the reader of its text. */
export interface PreparedCompletion {
  readonly prompt: readonly number[];
  readonly grammar: string | undefined;
  /** The control tokens that the server must keep in the text. */
  readonly marks: readonly string[];
  readonly shownText: ShownText;
  /** A space at the start of the completion belongs to its text. */
  readonly keepsSpace: boolean;
  /** The text that ends the reasoning at its budget, and the grammar of what follows. */
  readonly closing?: { readonly text: string; readonly grammar: string | undefined } | undefined;
  /** A prompt with images in base64. `prompt` then serves only to choose the server's cache slot. */
  readonly media?: { readonly text: string; readonly images: readonly string[] };
}

/** The agent renders the template itself, so that a completion has the same prompt here as in the built-in engine. */
export async function prepareCompletion(
  http: HttpClient,
  request: GenerationRequest,
  { thoughts, native }: LlamaTraits,
  signal: AbortSignal,
): Promise<PreparedCompletion> {
  const { stop, includeStop } = request.sampling;
  const rendered = renderChat(request, native);
  if (rendered === null) {
    const form = request.thinking === undefined ? null : thoughts;
    const { tokens, place } = await llamaPrompt(http, request, signal, form);
    const stops = { stop, includeStop, replyEnds: [] };
    const shownText = request.thinking === undefined ? plainText(stops) : textWithReasoning(stops, form?.translate(place), place);
    return { prompt: tokens, grammar: request.grammar, marks: form?.marks ?? [], shownText, keepsSpace: continuesPrompt(request) };
  }
  const { texts, bos, ...output } = rendered;
  const parts: number[][] = [];
  for (const { text, special } of texts) {
    const begin = parts.length === 0 && !(special && bos !== '' && text.startsWith(bos));
    parts.push(await tokenize(http, text, { special, begin }, signal));
  }
  return { ...output, prompt: parts.flat() };
}

type RenderedChat = Omit<PreparedCompletion, 'prompt'> & Pick<ChatPrompt, 'texts'> & { readonly bos: string };

/** Null if the server has to apply the template. */
export function renderChat(request: GenerationRequest, native: LlamaTraits['native']): RenderedChat | null {
  if (native === undefined || request.messages === undefined) return null;
  const chat = refusing('PROMPT', "The chat template in the model's settings cannot be used", () => native.chatOf(request));
  if (chat === null) return null;
  const { texts, place } = refusing('PROMPT', "The model's chat template refuses the messages", () => chat.prompt(request));
  const { grammar, syntax } = refusing('GRAMMAR', 'The grammar cannot be compiled', () => chat.output(request, place));
  const { stop, includeStop } = request.sampling;
  const replyEnds = chat.endTexts;
  return {
    texts,
    bos: native.bos,
    closing: request.reasoningBudget ? { text: chat.closingText(request), grammar: chat.output(request, 'closed').grammar } : undefined,
    grammar,
    marks: chat.marks,
    keepsSpace: continuesText(request),
    shownText: textWithReasoning({ stop, includeStop, replyEnds }, new OutputReader(syntax, place), place),
  };
}

function refusing<T>(code: 'PROMPT' | 'GRAMMAR', what: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw new ServedError(code, `${what}: ${shortReason(error)}`);
  }
}
