import type { IncomingMessage } from 'node:http';

/** What the model API serves below `/v1`. */
const RESOURCES =
  'chat/completions|completions|responses|messages|embeddings|rerank|score|tokenize|detokenize|apply-template|models|files|batches|streams|audio';
const API_PATH = new RegExp(`^((?:/{1,2}v1){0,2})/{1,2}((?:${RESOURCES})(?:/[^?]*)?)(\\?.*)?$`, 's');
/** The other paths of reranking: Cohere's second version, and llama-server's. */
const RERANK_PATH = /^(?:\/v1)?\/(?:v2\/rerank|reranking)\/?(?=\?|$)/;

/**
 * The URL to route. Clients join a base URL and a path in different ways, so the model API is also served without `/v1`, with `/v1` twice,
 * and with a doubled or trailing slash.
 */
export function routedUrl({ url = '/', method, headers }: Pick<IncomingMessage, 'url' | 'method' | 'headers'>): string {
  const [, version, path, query = ''] = API_PATH.exec(url.replace(RERANK_PATH, '/v1/rerank')) ?? [];
  if (path === undefined) return url;
  // `/models` is also a page of the web UI.
  if (version === '' && method === 'GET' && headers.accept?.includes('text/html') === true) return url;
  return `/v1/${path.endsWith('/') ? path.slice(0, -1) : path}${query}`;
}
