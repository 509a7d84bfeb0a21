import { z } from 'zod';

import type { ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';

import type { ModelChat } from '../chat/model-chat.ts';
import { type HttpClient, ServedError } from '../http-engine/http-client.ts';
import type { ServerKind } from './server-kinds.ts';
import { conversationOf } from './upstream-request.ts';

/** Observes what a server does with a request, through routes that compute nothing. */

const QUESTION = 'cgxquestion';
const PREFILLED: ChatMessage[] = [
  { role: 'user', content: QUESTION },
  { role: 'assistant', content: 'Well,' },
];
/** A black PNG of 64 × 64 pixels. */
const IMAGE = 'iVBORw0KGgoAAAANSUhEUgAAAEAAAABAAQAAAACCEkxzAAAAD0lEQVR42mNgGAWjgHwAAAJAAAHgTR1EAAAAAElFTkSuQmCC';

const Rendered = z.object({ prompt: z.string() });
const Counted = z.object({ count: z.number() });
const ModelInfo = z.object({ has_image_understanding: z.boolean() });

/** Whether llama-server continues a last message of the assistant from the prompt of the built-in engine. */
export async function continuesMessages(root: HttpClient, chat: ModelChat, signal: AbortSignal): Promise<boolean> {
  const request = { messages: PREFILLED } as GenerationRequest;
  try {
    const { texts } = chat.prompt(request);
    const own = texts.map(({ text }) => text).join('');
    const { prompt } = await root.post('/apply-template', conversationOf(request, 'llama-server'), Rendered, signal);
    // The text before the question may have a date, or the begin token.
    return prompt.endsWith(own.slice(own.indexOf(QUESTION)));
  } catch {
    return false;
  }
}

/** Whether the model of vLLM or SGLang reads images. Undefined if the server gives no clear sign. */
export async function observedImages(
  root: HttpClient,
  kind: ServerKind,
  model: string | undefined,
  signal: AbortSignal,
): Promise<boolean | undefined> {
  async function countOf(...parts: object[]): Promise<number> {
    const messages = [{ role: 'user', content: [...parts, { type: 'text', text: 'Hi' }] }];
    return (await root.post('/tokenize', { model, messages }, Counted, signal)).count;
  }
  try {
    if (kind === 'sglang') return (await root.get('/get_model_info', ModelInfo, signal)).has_image_understanding;
    if (kind !== 'vllm') return undefined;
    return (await countOf({ type: 'image_url', image_url: { url: `data:image/png;base64,${IMAGE}` } })) > (await countOf()) || undefined;
  } catch (error) {
    return error instanceof ServedError && /not a multimodal model|At most 0 image/.test(error.message) ? false : undefined;
  }
}
