import { once } from 'node:events';
import type { Agent, ClientRequest, IncomingMessage } from 'node:http';

import { keptAlive } from './keep-alive.ts';
import { inLargePieces } from './large-pieces.ts';
import { POOL, pinnedAgent } from './pinned.ts';
import { proxyFor } from './proxy.ts';

/** What CorpGrid reads of a response, which may also be that of `fetch`. Read its text or its body to the end, or cancel the body. */
export interface Reply extends Pick<Response, 'ok' | 'status' | 'text'> {
  readonly headers: Pick<Headers, 'get'>;
  readonly body?: (AsyncIterable<Uint8Array> & { cancel(): Promise<void> }) | null;
}

export interface NodeRequestInit extends Omit<RequestInit, 'body'> {
  /** An error of an iterable becomes the `cause` of the request's. */
  readonly body?: RequestInit['body'] | AsyncIterable<Uint8Array>;
}

/** As with `fetch`, a body that has begun may pause for this long. */
const BODY_TIMEOUT_MS = 300_000;

const pools = new Map<string, Agent>();

export const isStreamed = (body: unknown): body is AsyncIterable<Uint8Array> => Symbol.asyncIterator in Object(body);

// An `import` of node:http would load `fetch` too, for the module's WebSocket export.
const clientOf = ({ protocol }: URL) =>
  protocol === 'https:' ? process.getBuiltinModule('node:https') : process.getBuiltinModule('node:http');

function poolOf(url: URL): Agent {
  const plain = pools.get(url.protocol) ?? new (clientOf(url).Agent)(POOL);
  pools.set(url.protocol, plain);
  return pinnedAgent(url, 'pool') ?? plain;
}

/**
 * Sends a request with `node:http`. Unlike `fetch`, it loads at once, takes half the CPU time for a file, waits until the signal of `init`
 * aborts, and follows no redirect. It cannot send a form.
 *
 * A server may close an idle connection at any time. So only a GET, which is then repeated, and a streamed upload, which its caller
 * repeats, reuse one. Proxies such as tinyproxy close each connection without announcing it.
 */
export async function nodeRequest(url: URL, init: NodeRequestInit): Promise<Reply> {
  const { method = 'GET', headers, body, signal } = init;
  const isPooled = (method === 'GET' || isStreamed(body)) && proxyFor(url) === undefined;
  const agent = isPooled ? poolOf(url) : pinnedAgent(url);
  const request = clientOf(url).request(url, { agent, method, headers: headers as Record<string, string>, ...(signal && { signal }) });
  request.once('socket', keptAlive);
  // A connection that breaks during the body is reported here too; reading the body rejects for it.
  request.on('error', () => {});
  if (isStreamed(body)) write(request, body).catch((cause: unknown) => request.destroy(new Error('the body cannot be read', { cause })));
  else request.end(body);
  try {
    // A request that still waits for its pinned connection reports an abort only when that attempt has ended.
    const [response] = (await once(request, 'response', signal ? { signal } : {})) as [IncomingMessage];
    request.setTimeout(BODY_TIMEOUT_MS, () => request.destroy());
    request.shouldKeepAlive &&= isPooled;
    return replyOf(request, response, signal);
  } catch (error) {
    signal?.throwIfAborted();
    const wasClosed = request.reusedSocket && ['ECONNRESET', 'EPIPE'].includes((error as NodeJS.ErrnoException).code ?? '');
    if (wasClosed && method === 'GET') return nodeRequest(url, init);
    throw error;
  }
}

async function write(request: ClientRequest, body: AsyncIterable<Uint8Array>): Promise<void> {
  let wake = (): void => {};
  request.on('drain', () => wake()).on('close', () => wake());
  for await (const piece of body) {
    if (!request.destroyed && !request.write(piece)) await new Promise<void>((resolve) => (wake = resolve));
    if (request.destroyed) return;
  }
  request.end();
}

function replyOf(request: ClientRequest, response: IncomingMessage, signal: AbortSignal | null | undefined): Reply {
  const { statusCode: status = 500 } = response;
  async function cancel(): Promise<void> {
    if (!response.readableEnded || !request.writableEnded) request.destroy();
  }
  async function* read(): AsyncGenerator<Buffer> {
    try {
      yield* inLargePieces(response);
    } catch (error) {
      if (signal?.aborted !== true) throw error;
    } finally {
      await cancel();
    }
    // An abort may discard the rest of a response that has arrived, which then ends without an error.
    signal?.throwIfAborted();
  }
  return {
    ok: status >= 200 && status < 300,
    status,
    headers: { get: (name) => response.headers[name]?.toString() ?? null },
    body: { [Symbol.asyncIterator]: read, cancel },
    async text() {
      const pieces: Buffer[] = [];
      for await (const piece of read()) pieces.push(piece);
      return Buffer.concat(pieces).toString();
    },
  };
}
