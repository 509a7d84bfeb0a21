import { z } from 'zod';

import type { GenerationRequest } from '#contract/inference/generation.ts';
import { possibleControlNames, quotedText, usualControlNames } from '#contract/inference/usual-control-names.ts';

import { withBrokenNames } from '../chat/control-names.ts';
import { undefinedIfUnsupported } from '../http-engine/http-client.ts';
import type { UpstreamModel } from './upstream-chat.ts';
import { isLikeVllm } from './server-kinds.ts';
import { tokenReader } from './upstream-tokens.ts';

const MAX_QUERIES = 32;
/** A piece that is not valid UTF-8 is a list of bytes. */
const Pieces = z.object({ tokens: z.array(z.object({ piece: z.unknown() }).catch({ piece: '' })) });

/** The control tokens in a text are those that llama-server finds only when it parses their names. */
async function observedNames({ http, model }: UpstreamModel, text: string, signal: AbortSignal): Promise<string[]> {
  const candidates = possibleControlNames(text);
  if (candidates.length === 0) return [];
  async function piecesOf(special: boolean): Promise<Set<unknown>> {
    const body = { model, content: candidates.join('\n'), parse_special: special, with_pieces: true };
    return new Set((await http.post('/tokenize', body, Pieces, signal)).tokens.map(({ piece }) => piece));
  }
  const parsed = await piecesOf(true);
  const plain = await piecesOf(false);
  // It finds user-defined tokens either way, and some vocabularies have their message marks among those.
  return candidates.filter((name) => parsed.has(name) && (!plain.has(name) || usualControlNames(name).length > 0));
}

/** Other servers do not say which tokens are control tokens. vLLM and SGLang at least show whether a usual name is a token. */
async function namesIn(root: UpstreamModel, text: string, signal: AbortSignal): Promise<string[]> {
  const { kind = 'other' } = root;
  if (kind === 'llama-server') return observedNames(root, text, signal);
  const usual = usualControlNames(text);
  if (!isLikeVllm(kind) || usual.length > MAX_QUERIES) return usual;
  const tokens = await Promise.all(usual.map((name) => tokenReader(root, signal)(name, true, false)));
  return usual.filter((_name, at) => tokens[at]?.length === 1);
}

/** Keeps the text of a chat from becoming control tokens on a server. `root.http` is for the server's root. @throws ServedError */
export async function shielded(root: UpstreamModel, request: GenerationRequest, signal: AbortSignal): Promise<GenerationRequest> {
  const text = quotedText(request);
  const names = (await namesIn(root, text, signal).catch(undefinedIfUnsupported)) ?? usualControlNames(text);
  if (names.length === 0) return request;
  const broken = <T>(value: T): T => withBrokenNames(value, names) as T;
  const { messages, toolUse, templateArguments } = request;
  return {
    ...request,
    messages: messages?.map(({ images, ...message }) => ({
      ...broken(message),
      ...(images && { images: images.map((image) => ({ ...image, at: broken(message.content.slice(0, image.at)).length })) }),
    })),
    toolUse: broken(toolUse),
    templateArguments: broken(templateArguments),
  };
}
