import { z } from 'zod';

import { isRetryable } from '#contract/inference/generation-end.ts';

import { type HttpClient, ServedError } from '../http-engine/http-client.ts';
import { tokenize } from '../llama-server/llama-tokens.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/** Observes what a model of a server is used for. A server that gives no clear sign has no kind. */

type Observed = Pick<UpstreamTraits, 'modelKind' | 'isCausal'>;

const RoutedProps = z.object({ default_generation_settings: z.object({ n_ctx: z.int().positive() }) });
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
 * llama-server's router loads each model that it is asked about, so a model is observed only when its first task needs it. The batch is
 * left out: no list shows it, so an input above it is refused and not truncated.
 */
export function routedTraits(root: HttpClient, model: string, listed: UpstreamTraits): (signal: AbortSignal) => Promise<UpstreamTraits> {
  let known = listed.isRouted === true ? undefined : listed;
  return async (signal) => {
    if (known !== undefined) return known;
    const props = await root.get(`/props?model=${encodeURIComponent(model)}`, RoutedProps, signal).catch(() => null);
    // The router's own refusals have status 400, and would pass for those of a reranker.
    if (props === null) return listed;
    let isComplete = true;
    const post: HttpClient['post'] = (path, body, ...rest) =>
      root.post(path, { model, ...(body as object) }, ...rest).catch((error: unknown) => {
        isComplete &&= error instanceof ServedError && !isRetryable(error.code);
        throw error;
      });
    const observed = await llamaServerKind({ ...root, post }, signal);
    const traits = { ...listed, ...observed, contextSize: props.default_generation_settings.n_ctx };
    if (isComplete) known = traits;
    return traits;
  };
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
