import { knownContext } from '#actors/model-pool/found-models.ts';
import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import { imagesOf, USUAL_IMAGE_TOKENS } from '#contract/inference/chat-image.ts';
import type { ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';

import type { GatewayArgs } from '../context.ts';
import { ModelRefused } from './errors.ts';
import type { EndpointCall, InferenceContext } from './intake.ts';
import { type Reply, type ReplyOptions, startReply } from './reply.ts';
import { promptTask, startTask } from './task.ts';

/** The largest share of the context that is kept free for the reply. */
const REPLY_SHARE = 0.25;
/** The most times that a conversation is tokenized and shortened. It usually fits after the first cut. */
const MAX_TOKENIZER_CALLS = 4;
const USUAL_TOKEN_BYTES = 4;

/**
 * Drops the oldest messages of a conversation until it leaves room for a reply. System messages and the user's unanswered messages always stay. A
 * conversation whose tokens cannot be counted is returned as it is, and so is one for a model whose context is unknown.
 *
 * @throws RateLimited
 */
export async function fitConversation(
  context: InferenceContext,
  call: EndpointCall,
  found: FoundModel,
  request: GenerationRequest,
): Promise<GenerationRequest> {
  const contextSize = found.chatContextSize ?? knownContext(found);
  if (contextSize === undefined) return request;
  const limit = contextSize - Math.min(request.sampling.maxTokens, Math.floor(contextSize * REPLY_SHARE));
  const all = request.messages ?? [];
  let fitted = request;
  let start = 0;
  let stable: number[] | undefined;
  for (let calls = 0; calls < MAX_TOKENIZER_CALLS; calls++) {
    const { messages = [], toolUse } = fitted;
    const bytes = messages.reduce((sum, message) => sum + bytesOf(message), Buffer.byteLength(JSON.stringify(toolUse ?? null)));
    const imageTokens = imagesOf(fitted).length * USUAL_IMAGE_TOKENS;
    // A token has at least one byte, so a short conversation needs no count.
    if (bytes + imageTokens <= limit || exchangeStarts(messages).length === 0) break;
    const tokens = await countTokens(context, call, found, fitted);
    if (tokens === undefined || tokens + imageTokens <= limit) break;
    const tokensOf = (message: ChatMessage): number =>
      (bytesOf(message) * tokens) / bytes + (message.images?.length ?? 0) * USUAL_IMAGE_TOKENS;
    const excess = tokens + imageTokens - limit;
    const exchangeTokens = messages.reduce((sum, message) => sum + (message.role === 'system' ? 0 : tokensOf(message)), 0);
    stable ??= stableStarts(all, 1 - excess / exchangeTokens);
    const first = firstFitting(all, start, excess, tokensOf);
    start = stable.find((at) => at >= first) ?? first;
    fitted = startingAt(request, start);
  }
  return fitted;
}

/** For a server that cannot count tokens: each time that it refuses the conversation as too long, the oldest quarter is dropped. */
export function startShortenedReply(args: Pick<GatewayArgs, 'generate' | 'randomId'>, options: ReplyOptions): Reply {
  let running = startReply(args, options);
  let isCancelled = false;
  const over = running.over.then((end) => {
    const isTooLong = !end.ok && end.error instanceof ModelRefused && end.error.failure.code === 'CONTEXT_LENGTH';
    const [request] = options.requests;
    const messages = request?.messages ?? [];
    if (!isTooLong || isCancelled || request === undefined || exchangeStarts(messages).length === 0) return end;
    const bytes = messages.reduce((sum, message) => sum + (message.role === 'system' ? 0 : bytesOf(message)), 0);
    const shorter = startingAt(request, firstFitting(messages, 0, bytes * REPLY_SHARE, bytesOf));
    running = startShortenedReply(args, { ...options, requests: [shorter], answers: options.answers.map(() => args.randomId()) });
    return running.over;
  });
  return {
    over,
    cancel() {
      isCancelled = true;
      running.cancel();
    },
  };
}

function startingAt(request: GenerationRequest, start: number): GenerationRequest {
  return { ...request, messages: request.messages?.filter(({ role }, at) => role === 'system' || at >= start) };
}

function bytesOf({ images: _images, ...message }: ChatMessage): number {
  return Buffer.byteLength(JSON.stringify(message));
}

/** Where a shorter conversation may start. A cut at a message of the user keeps each tool call with its result. The newest question stays whole. */
export function exchangeStarts(messages: readonly ChatMessage[]): number[] {
  const first = messages.findIndex(({ role }) => role !== 'system');
  const lastUser = messages.findLastIndex(({ role }) => role === 'user');
  const answered = messages.findLastIndex(({ role }, at) => at < lastUser && (role === 'assistant' || role === 'tool'));
  const last = messages.findIndex(({ role }, at) => role === 'user' && at > answered);
  return messages.flatMap(({ role }, at) => (role === 'user' && at > first && at <= last ? [at] : []));
}

/**
 * The message indices at which a cut stays the same for many requests of a growing conversation, because each new cut invalidates the
 * prompt cache. They are the exchanges that contain a multiple of a step, counted in bytes from the first message. The step is a quarter to
 * a half of what fits. It is a power of two, so that it rarely changes with the estimate.
 *
 * @param share the fraction of the non-system messages that fits into the context
 */
function stableStarts(messages: readonly ChatMessage[], share: number): number[] {
  let total = 0;
  const ends = messages.map((message) => {
    if (message.role !== 'system') total += bytesOf(message) + (message.images?.length ?? 0) * USUAL_IMAGE_TOKENS * USUAL_TOKEN_BYTES;
    return total;
  });
  const step = 2 ** Math.floor(Math.log2(Math.max(1, (total * share) / 2)));
  const stepsBefore = (at: number): number => Math.floor((ends[at - 1] ?? 0) / step);
  return exchangeStarts(messages).filter((at, n, starts) => stepsBefore(starts[n + 1] ?? at) > stepsBefore(at));
}

/** The first start that drops `excess` more tokens than `from` does, or else the last. */
function firstFitting(messages: readonly ChatMessage[], from: number, excess: number, tokensOf: (message: ChatMessage) => number): number {
  let start = from;
  let dropped = 0;
  for (const next of exchangeStarts(messages).filter((at) => at > from)) {
    if (dropped >= excess) break;
    for (const message of messages.slice(start, next)) if (message.role !== 'system') dropped += tokensOf(message);
    start = next;
  }
  return start;
}

async function countTokens(
  context: InferenceContext,
  call: EndpointCall,
  model: FoundModel,
  request: GenerationRequest,
): Promise<number | undefined> {
  let count: number | undefined;
  const ended = { status: 200, body: {} };
  // The body is empty and errors are ignored, because the completion that follows reserves the tokens and reports a failure.
  const { over } = await startTask(
    context,
    { ...call, body: {} },
    {
      model,
      tier: 'default',
      task: promptTask(request),
      values: ({ tokens }) => void (count = tokens?.length),
      render: () => ended,
      formatError: () => ended,
    },
  );
  await over;
  return count;
}
