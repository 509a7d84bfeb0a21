import { z } from 'zod';

import { type HttpClient, ServedError } from '../http-engine/http-client.ts';
import { tokenize } from '../llama-server/llama-tokens.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/** Observes what the only model of a server is used for. A server that gives no clear sign has no kind. */

type Observed = Pick<UpstreamTraits, 'modelKind' | 'isCausal'>;

const OpenApi = z.object({ paths: z.record(z.string(), z.unknown()) });

/** llama-server answers an empty request with 501 if it has turned the route off, and otherwise with 400. */
export async function llamaServerKind(root: HttpClient, signal: AbortSignal): Promise<Observed> {
  const outcomeOf = (path: string, body = {}): Promise<unknown> =>
    root.post(path, body, z.unknown(), signal).catch((error: unknown) => error);
  const statusOf = (outcome: unknown): number | undefined => (outcome instanceof ServedError ? outcome.status : undefined);
  if (statusOf(await outcomeOf('/v1/rerank')) === 400) {
    // The server does not name the architecture. Only a causal reranker reads a chat, and has the tokens for one.
    const mark = await tokenize(root, '<|im_start|>', { special: true, begin: false }, signal).catch(() => []);
    return { modelKind: 'rerank', isCausal: mark.length === 1 };
  }
  const embeds = statusOf(await outcomeOf('/v1/embeddings'));
  if (embeds !== 400) return embeds === 501 ? { modelKind: 'chat' } : {};
  // A generative model that also embeds has both kinds.
  const text = await outcomeOf('/v1/completions', { prompt: 'a', max_tokens: 1 });
  return text instanceof ServedError && text.code === 'UNSUPPORTED' ? { modelKind: 'embeddings' } : {};
}

/**
 * The context that is left by the batch, in which llama-server must read the whole input of most encoders. It names that limit only when it
 * refuses an input. This one exceeds the context, so the server computes nothing.
 */
export async function withinBatch(root: HttpClient, contextSize: number, signal: AbortSignal): Promise<number> {
  const input = Array.from({ length: contextSize + 1 }, () => 0);
  const outcome = await root.post('/v1/embeddings', { input }, z.unknown(), signal).catch((error: unknown) => error);
  const batch = outcome instanceof ServedError ? /current batch size: (\d+)/.exec(outcome.message)?.[1] : undefined;
  return Math.min(contextSize, Number(batch ?? Infinity));
}

/** vLLM registers only the routes that its model supports, except in older releases. An embedding model also reranks. */
export async function vllmKind(root: HttpClient, signal: AbortSignal): Promise<Observed> {
  const { paths } = await root.get('/openapi.json', OpenApi, signal).catch(() => ({ paths: {} }));
  const [chats, embeds, reranks] = ['chat/completions', 'embeddings', 'rerank'].map((route) => `/v1/${route}` in paths);
  if (chats) return embeds ? {} : { modelKind: 'chat' };
  return embeds || reranks ? { modelKind: embeds ? 'embeddings' : 'rerank' } : {};
}
