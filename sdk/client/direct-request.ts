import { pinnedDispatcher, pinnedFetch } from '#runtime/net/pinned.ts';

import type { NodeRequestInit, Reply } from '#runtime/net/node-request.ts';

type Init = { method?: 'POST'; signal?: AbortSignal; headers?: Record<string, string>; body?: string };

let undici: Promise<typeof import('undici')> | undefined;

/**
 * Sends a request through the dispatcher that `fetch` would use, and so with its connections and its proxy. It leaves out the web streams of
 * `fetch`, which cost a fifth of the time of a call to a running worker. A body must be a string.
 */
export async function directRequest(url: URL, init: NodeRequestInit): Promise<Reply> {
  const { request } = await (undici ??= import('undici'));
  const dispatcher = await pinnedDispatcher(url);
  const { method = 'GET', signal, ...given } = init as Init;
  const reply = await new Promise<Awaited<ReturnType<typeof request<null>>>>((resolve, reject) => {
    // A request that still waits for its connection reports an abort only when that attempt has ended.
    const abort = (): void => reject(signal?.reason);
    signal?.addEventListener('abort', abort);
    void request(url, { ...given, method, signal: signal ?? null, ...(dispatcher && { dispatcher }) })
      .then(resolve, reject)
      .finally(() => signal?.removeEventListener('abort', abort));
  });
  const { statusCode: status, headers, body } = reply;
  if (status >= 300 && status < 400) return body.dump().then(() => pinnedFetch(url, init as Init));
  return { ok: status < 300, status, headers: { get: (name) => headers[name]?.toString() ?? null }, text: () => body.text() };
}
