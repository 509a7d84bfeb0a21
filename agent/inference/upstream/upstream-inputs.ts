import { contentTexts, IMAGES_FIX, newestUserMessages, noteFor } from '#contract/inference/chat-image.ts';
import type { ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';

import { ServedError } from '../http-engine/http-client.ts';
import type { UpstreamModel } from './upstream-chat.ts';
import { promptLength } from './upstream-tokens.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

function withImageNotes({ images = [], content, ...message }: ChatMessage): ChatMessage {
  if (images.length === 0) return { ...message, content };
  const parts = images.flatMap(({ at }, index) => [content.slice(images[index - 1]?.at ?? 0, at), noteFor('An image')]);
  return { ...message, content: [...parts, content.slice(images.at(-1)?.at)].filter((part) => part !== '').join('\n') };
}

/**
 * Handles the inputs that a server's model cannot read. Images arrive for a text model only with the request that starts its server.
 *
 * @param root with a client for the routes outside `/v1`
 * @throws ServedError PROMPT for a request that llama-server would answer, although it cannot do what that asks
 */
export async function withReadableInputs(
  root: UpstreamModel,
  { kind, takesImages, vocabularySize = Infinity }: UpstreamTraits,
  request: GenerationRequest,
  signal: AbortSignal,
): Promise<GenerationRequest> {
  const { messages, prompt, sampling } = request;
  // A token that does not exist is banned already.
  const unknown = sampling.logitBias?.find(({ token, bias }) => token >= vocabularySize && bias > 0);
  if (unknown !== undefined)
    throw new ServedError('PROMPT', `'logit_bias' has the token ${unknown.token}, but the model has only ${vocabularySize} tokens`);
  if (kind === 'llama-server' && prompt === '' && (await promptLength(root, request, signal)) === 0)
    throw new ServedError('PROMPT', 'the prompt is empty');
  if (takesImages !== false || messages === undefined) return request;
  if ([...newestUserMessages(messages, contentTexts)].some(({ images }) => images))
    throw new ServedError('PROMPT', `it cannot read the image of a new message; ${IMAGES_FIX}`);
  return { ...request, messages: messages.map(withImageNotes) };
}
