import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';

import { managementRefusal } from '#gateway/dialects/ollama/paths.ts';
import { proxiedPath, usesStoredResponses } from '#contract/inference/proxied-routes.ts';
import { dialectError } from '#gateway/dialects/errors.ts';
import { routedUrl } from '#gateway/http/api-paths.ts';
import { listenRefusal } from '#gateway/http/listen-refusal.ts';
import { GridError } from '#runtime/errors.ts';
import { localPeerCheck } from '#runtime/net/local-peer.ts';
import { framingHeaders } from '#runtime/net/relay-request.ts';

import type { GridUpstream } from './grid-upstream.ts';
import { checkCaller } from './local-callers.ts';
import { statelessBody } from './stateless-body.ts';

/** Serves the grid's model APIs on loopback, to clients that have no key and do not trust the grid's certificate. */

const LOOPBACK = '127.0.0.1';
/** The headers that the grid gets. They exclude the client's key, and `x-corpgrid-keep`, which would store the response. */
const FORWARDED_HEADER = /^(?:accept|content-type|user-agent|anthropic-(?:version|beta))$/;
/** A body up to this size is read first, so that it can be sent to a second coordinator. */
const MAX_KEPT_BYTES = 1024 * 1024;

export interface ModelProxyOptions {
  /** 0 chooses a free port. */
  readonly port: number;
  readonly grid: GridUpstream;
  /** The origins of the browser applications that may use the proxy. */
  readonly origins: readonly string[];
  /** Receives each error that is not the client's fault, with the id that the client sees. */
  readonly onError: (error: unknown, requestId: string) => void;
}

export interface ModelProxy {
  readonly url: string;
  /** Cancels the open requests. */
  close(): Promise<void>;
}

/** @throws GridError BAD_CONFIGURATION if the port cannot be used */
export async function startModelProxy(options: ModelProxyOptions): Promise<ModelProxy> {
  const checkPeer = localPeerCheck();
  const refusals = new WeakMap<Socket, Promise<GridError | undefined>>();
  // A recording is uploaded at the speed of the network to the grid, which may take any time.
  const server = createServer({ requestTimeout: 0, headersTimeout: 60_000 }, (incoming, response) => {
    const url = routedUrl(incoming);
    const checked = refusals.get(incoming.socket) ?? checkPeer(incoming.socket);
    refusals.set(incoming.socket, checked);
    void checked
      .then((refusal) => (refusal === undefined ? serve(incoming, response, url, options) : Promise.reject(refusal)))
      .catch((error: unknown) => {
        if (response.destroyed) return;
        const requestId = randomUUID();
        const { status, body } = dialectError({ url, headers: incoming.headers, is404: false }, error, requestId);
        if (status >= 500) options.onError(error, requestId);
        response.writeHead(status, { 'content-type': 'application/json; charset=utf-8' }).end(JSON.stringify(body));
      })
      // Many clients read an early refusal only after they have sent their whole body.
      .finally(() => incoming.unpipe().resume());
  });
  await once(server.listen(options.port, LOOPBACK), 'listening').catch((error: unknown) => {
    throw listenRefusal(error, LOOPBACK, options.port);
  });
  return {
    url: `http://${LOOPBACK}:${(server.address() as AddressInfo).port}`,
    async close() {
      server.close().closeAllConnections();
      await once(server, 'close');
    },
  };
}

async function serve(
  incoming: IncomingMessage,
  response: ServerResponse,
  url: string,
  { grid, origins }: ModelProxyOptions,
): Promise<void> {
  const { method = '', headers } = incoming;
  response.setHeader('x-content-type-options', 'nosniff');
  checkCaller(headers, origins);
  if (headers.origin !== undefined) {
    response.setHeader('access-control-allow-origin', headers.origin).setHeader('access-control-expose-headers', '*');
    const allowed = { 'access-control-allow-headers': headers['access-control-request-headers'] ?? '', 'access-control-max-age': '600' };
    if (method === 'OPTIONS') return void response.writeHead(204, allowed).end();
  }
  const [asked = ''] = url.split('?', 1);
  // Clients detect a server by this text.
  if (asked === '/' && (method === 'GET' || method === 'HEAD'))
    return void response.writeHead(200, { 'content-type': 'text/plain; charset=utf-8' }).end('Ollama is running');
  const path = proxiedPath(method, asked);
  if (path === undefined) throw managementRefusal(asked) ?? notPassed(method, asked);

  const body = usesStoredResponses(path) ? await statelessBody(incoming) : undefined;
  const isBuffered = headers['transfer-encoding'] === undefined && Number(headers['content-length'] ?? 0) <= MAX_KEPT_BYTES;
  await grid.relay(
    { method, path: `${path}${new URL(url.slice(asked.length), `http://${LOOPBACK}`).search}` },
    {
      ...Object.fromEntries(Object.entries(headers).filter(([name]) => FORWARDED_HEADER.test(name))),
      ...(body === undefined ? framingHeaders(incoming) : { 'content-type': 'application/json', 'content-length': body.length }),
    },
    body ?? (isBuffered ? await buffer(incoming) : incoming),
    response,
  );
}

function notPassed(method: string, path: string): GridError {
  return new GridError('FORBIDDEN', `The proxy only lists and calls models; it does not pass on ${method} ${path.slice(0, 100)}.`, {
    fix: "Use the grid's own URL with an API key.",
  });
}
