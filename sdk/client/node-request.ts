import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';

import { keptAlive } from '#runtime/net/keep-alive.ts';
import { pinnedAgent } from '#runtime/net/pinned.ts';

/** What the client reads of a response with a JSON body. */
export type Reply = Pick<Response, 'ok' | 'status' | 'text'> & { readonly headers: Pick<Headers, 'get'> };

/** As with `fetch`, a body that has begun may pause for this long. */
const BODY_TIMEOUT_MS = 300_000;

/**
 * Sends a request with `node:http`, for two cases that `fetch` does not suit: it gives up after five minutes without a response, and
 * loading it takes longer than all the rest of a short command. This waits until the signal of `init` aborts. A body cannot be a stream.
 */
export async function nodeRequest(url: URL, { method, headers, body, signal }: RequestInit): Promise<Reply> {
  // An `import` of node:http would load `fetch` too, for the module's WebSocket export.
  const client = url.protocol === 'https:' ? process.getBuiltinModule('node:https') : process.getBuiltinModule('node:http');
  const request = client.request(url, {
    agent: pinnedAgent(url),
    method,
    headers: headers as Record<string, string>,
    ...(signal && { signal }),
  });
  request.once('socket', keptAlive);
  // A connection that breaks during the body is reported here too; `text` rejects for it.
  request.on('error', () => {}).end(body);
  // A request that still waits for its pinned connection reports an abort only when that attempt has ended.
  const [response] = (await once(request, 'response', signal ? { signal } : {})) as [IncomingMessage];
  request.setTimeout(BODY_TIMEOUT_MS, () => request.destroy());
  const { socket } = response;
  const status = response.statusCode ?? 500;
  return {
    ok: status >= 200 && status < 300,
    status,
    headers: { get: (name) => response.headers[name]?.toString() ?? null },
    async text() {
      let text = '';
      for await (const chunk of response.setEncoding('utf8')) text += chunk as string;
      // Proxies such as tinyproxy close the connection without announcing it, and the next request would fail on it.
      socket.destroy();
      return text;
    },
  };
}
