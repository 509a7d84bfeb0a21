import { crc32 } from 'node:zlib';

import { withBrokenNames } from '#agent/inference/chat/control-names.ts';
import type { AnswerProof } from '#agent/inference/host-protocol.ts';
import { imagesOf } from '#contract/inference/chat-image.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { isLevel } from '#contract/inference/reasoning-effort.ts';
import type { Host } from '#runtime/actor/host.ts';

import { type HttpClient, ServedError } from '../http-engine/http-client.ts';
import { tolerateSilence } from '../http-engine/long-silence.ts';
import type { Completion, CompletionEnd } from '../http-engine/served-engine.ts';
import { relayCompletion } from '../upstream/upstream-chat.ts';
import { type ChunkStream, openAiChunks } from '../upstream/upstream-chunks.ts';
import { refuseUnsupported, upstreamCall } from '../upstream/upstream-request.ts';
import { type LlamaTraits, type PreparedCompletion, renderChat } from './llama-chat.ts';
import { completeByLlama } from './llama-completion.ts';
import type { ServerSlots } from './server-slots.ts';

/**
 * A prompt of tokens cannot contain images, so such a chat goes to llama-server as text. The server's chat endpoint renders a plain chat.
 * The agent renders one with tools, a schema or controls of the reasoning, because the server's own grammar cuts long numbers.
 */

export interface ImageServer {
  readonly host: Host;
  readonly http: HttpClient;
  readonly slots: ServerSlots;
  readonly ping: (signal: AbortSignal) => Promise<unknown>;
  /** The names of the model's control tokens. */
  readonly controlNames: readonly string[];
  readonly proof: AnswerProof;
  readonly traits: LlamaTraits;
  /** Stands for an image in the text of a prompt. */
  readonly marker: string;
}

/** The same samplers as for text, without the server's own defaults. */
const SAMPLER_DEFAULTS = { samplers: ['penalties', 'top_k', 'top_p', 'min_p', 'temperature'], top_k: 0, min_p: 0, repeat_penalty: 1 };

/** Stands in for the prompt's tokens when a slot is chosen: one number per message, negative so that it equals no token. */
function fingerprintOf({ messages = [] }: GenerationRequest): number[] {
  return messages.map((message) => -1 - crc32(JSON.stringify(message)));
}

function isPlainChat(request: GenerationRequest, { native }: LlamaTraits): boolean {
  const { messages = [], thinking, toolUse, grammar, templateArguments, template, reasoningBudget } = request;
  if ((toolUse ?? grammar ?? templateArguments ?? template ?? reasoningBudget) !== undefined) return false;
  if (thinking === 'on' || isLevel(thinking) || messages.some(({ toolCalls }) => toolCalls !== undefined)) return false;
  // MiniMax M3 switches its reasoning with a variable that the server does not set.
  return native?.chatOf(request)?.traits.hasThinkingMode !== true;
}

/** Null if the server is to render the chat. */
function prepare({ traits, marker, controlNames }: ImageServer, request: GenerationRequest): PreparedCompletion | null {
  if (isPlainChat(request, traits)) return null;
  const broken = <T>(value: T): T => withBrokenNames(value, [...controlNames, marker]) as T;
  const messages = request.messages?.map(({ images = [], content, ...message }) => {
    const texts = [0, ...images.map(({ at }) => at)].map((from, index) => content.slice(from, images[index]?.at));
    return { ...broken(message), content: broken(texts).join(marker) };
  });
  const { toolUse, templateArguments } = request;
  const rendered = renderChat({ ...request, ...broken({ toolUse, templateArguments }), messages }, traits.native);
  if (rendered === null) return null;
  const { texts, bos, ...output } = rendered;
  const whole = texts.map(({ text }) => text).join('');
  const text = traits.addsBos && whole.startsWith(bos) ? whole.slice(bos.length) : whole;
  return { ...output, prompt: fingerprintOf(request), media: { text, images: imagesOf(request).map(({ data }) => data) } };
}

/** @throws ServedError */
export async function completeWithImages(server: ImageServer, completion: Completion): Promise<CompletionEnd> {
  const { http, slots, traits, proof } = server;
  refuseUnsupported({ ...completion.request, template: undefined }, 'llama-server');
  const prepared = prepare(server, completion.request);
  const run = (watched: Completion): Promise<CompletionEnd> =>
    prepared === null ? completeByChat(server, watched) : completeByLlama(http, watched, traits, slots, prepared);
  try {
    return { ...(await tolerateSilence(server, completion, run)), proof };
  } catch (error) {
    // The server reports a damaged image as its own failure.
    if (!(error instanceof ServedError) || !/failed to load image/i.test(error.message)) throw error;
    throw new ServedError('PROMPT', 'an image is damaged and cannot be decoded', { cause: error });
  }
}

async function completeByChat({ host, http, slots, controlNames }: ImageServer, completion: Completion): Promise<CompletionEnd> {
  const { request, tenant } = completion;
  const slot = await slots.take(fingerprintOf(request), tenant);
  function start(sent: GenerationRequest): ChunkStream {
    const { path, body } = upstreamCall('only', sent, 'llama-server');
    const given = Object.fromEntries(Object.entries(body).filter(([, value]) => value !== undefined));
    for (const field of ['messages', 'tools', 'chat_template_kwargs']) given[field] = withBrokenNames(given[field], controlNames);
    return openAiChunks(http, { path: `/v1${path}`, body: { ...SAMPLER_DEFAULTS, ...given, id_slot: slot.id, cache_prompt: slot.isOwn } });
  }
  try {
    const end = await relayCompletion(host, start, completion);
    if (end.outcome !== 'cancelled') slot.read();
    return end;
  } finally {
    slot.release();
  }
}
