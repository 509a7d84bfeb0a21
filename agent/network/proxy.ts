import { createServer, type IncomingMessage, request as httpRequest, type ServerResponse, STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';

import type { BulkWork } from '#agent/bulk/bulk-work.ts';
import { throttled, throttledStream, type Paced } from '#agent/bulk/paced.ts';
import { FULL_SPEED } from '#agent/bulk/speed-rules.ts';
import { NETWORK_PORT, type SandboxProxy } from '#agent/sandbox/process-tree.ts';
import { canonicalPattern } from '#contract/jobs/host-pattern.ts';
import { endToEndHeaders, framingHeaders, relayRequest } from '#runtime/net/relay-request.ts';
import { findRoute, machineNetwork, type Network, type NetworkPolicy, type Refusal, type NetworkRoute } from '#runtime/net/route.ts';
import { connectToUpstream, openTunnel, upstreamHeaders } from '#runtime/net/upstream-proxy.ts';

/**
 * The only way out of a sandbox: an HTTP proxy for one command, with CONNECT and plain HTTP. A direct connection to a host counts as a
 * CONNECT. It listens on no port of the machine; the sandbox hands it connections. It has no timeouts, because a command may be suspended,
 * and the command's time limit ends it.
 */

/** Also the limit of requests in progress, of which one connection can pipeline many. */
export const MAX_CONNECTIONS = 128;
const MAX_HEADER_BYTES = 16 * 1024;
const MAX_NOTES = 20;
/** How long a server may refuse the last bytes of a closed client. */
const LINGER_MS = 60_000;

export const OWN_ADDRESS = `127.0.0.1:${NETWORK_PORT}`;
export const PROXY_URL = `http://${OWN_ADDRESS}`;

/** `path` includes the query. `note` adds a line to the command's log. `paced` has the machine's limit on bandwidth. */
export type Handler = (
  request: IncomingMessage,
  response: ServerResponse,
  context: { path: string; note: (text: string) => void; paced: Paced },
) => Promise<void>;

export interface ProxyOptions extends NetworkPolicy {
  /** Says what was refused and names the fix, in one line. */
  explain(refusal: Refusal): string;
  /** Adds a line to the command's log. Each text comes once. */
  note(text: string): void;
  /** Plain HTTP that the agent serves itself, by `host:port`. `OWN_ADDRESS` is also reached by programs that ignore the proxy's variables. */
  readonly handlers?: ReadonlyMap<string, Handler> | undefined;
  readonly network?: Network | undefined;
  /** Limits the bandwidth. Each of `handlers` decides for itself whether it obeys the limit. */
  readonly bulk?: BulkWork | undefined;
}

/** `join` connects the client with a server until both are closed. */
type Work = (signal: AbortSignal, join: (server: Socket) => Promise<void>) => Promise<void>;

class Rejection extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

const TOO_MANY = `more than ${MAX_CONNECTIONS} connections or requests at once were refused: open fewer`;

export function createProxy(options: ProxyOptions): SandboxProxy {
  const { network = machineNetwork, handlers } = options;
  const pace = options.bulk?.pace('the connections of a job', FULL_SPEED);
  const noted = new Set<string>();
  let connections = 0;
  let requests = 0;

  function note(text: string): void {
    if (noted.has(text) || noted.size > MAX_NOTES) return;
    noted.add(text);
    options.note(noted.size > MAX_NOTES ? 'further network errors are not logged' : text);
  }

  /** Runs one request, whose signal aborts when it ends or its client leaves. Resolves to what the client must be told, if anything. */
  async function handle(client: Duplex, target: string, work: Work): Promise<Rejection | null> {
    const ended = new AbortController();
    const end = (): void => ended.abort();
    client.once('close', end);
    requests += 1;
    try {
      if (requests > MAX_CONNECTIONS) throw new Rejection(503, TOO_MANY);
      // The last bytes of a closed client may still wait for the bandwidth.
      await work(ended.signal, (socket) => splice(socket, client.off('close', end), { pace, signal: ended.signal }));
      return null;
    } catch (error) {
      const rejection = error instanceof Rejection ? error : new Rejection(502, `cannot reach ${target}: ${causeOf(error)}`);
      if (!ended.signal.aborted) note(rejection.message);
      return rejection;
    } finally {
      requests -= 1;
      client.off('close', end);
      end();
    }
  }

  async function open(target: string, scheme: 'http' | 'https', signal: AbortSignal): Promise<{ socket: Socket; route: NetworkRoute }> {
    const route = await findRoute(target, scheme, options, network);
    if (route.kind === 'host' || route.kind === 'address') throw new Rejection(403, options.explain(route));
    signal.throwIfAborted();
    const socket = await (route.kind === 'direct'
      ? network.connect(route.addresses, route.port, signal)
      : connectToUpstream(route.proxy, network, signal));
    return { socket: socket.on('error', () => undefined), route };
  }

  async function openStream(target: string, signal: AbortSignal): Promise<Socket> {
    const { socket, route } = await open(target, 'https', signal);
    return route.kind === 'upstream' ? openTunnel(socket, route.proxy, target) : socket;
  }

  /** The program's `connect` has already succeeded, so it learns of a failure by a reset. An orderly end would pass for an empty answer. */
  async function direct(client: Socket, target: string, delivered: () => void): Promise<void> {
    const rejection = await handle(client, target, async (signal, join) => {
      const socket = await openStream(target, signal);
      socket.once('finish', delivered).once('error', () => reset(client));
      await join(socket);
    });
    if (rejection !== null) reset(client);
  }

  async function tunnel({ url = '' }: IncomingMessage, client: Duplex, head: Buffer): Promise<void> {
    const target = targetOf(url);
    const rejection = await handle(client, target ?? '', async (signal, join) => {
      if (target === null) throw new Rejection(400, 'a CONNECT request was refused: it must name HOST:PORT');
      if (head.length > 0) client.unshift(head);
      // Node's `fetch` tunnels plain HTTP too.
      if (handlers?.has(target) === true) return void server.emit('connection', establish(client, target));
      const socket = await openStream(target, signal);
      establish(client, target);
      await join(socket);
    });
    if (rejection !== null) reject(client, rejection);
  }

  async function forward(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const { url: given = '', method } = incoming;
    const url = URL.parse(given, `http://${tunnels.get(incoming.socket) ?? OWN_ADDRESS}`);
    const target = url?.protocol === 'http:' ? targetOf(`${url.hostname}:${url.port || 80}`) : null;
    const rejection = await handle(incoming.socket, target === OWN_ADDRESS ? 'the grid' : (target ?? ''), async (signal) => {
      if (url === null || target === null)
        throw new Rejection(400, 'a request was refused: the proxy forwards only http:// URLs; use CONNECT for HTTPS and other protocols');
      const handler = handlers?.get(target);
      const paced = { pace, signal };
      if (handler !== undefined) return handler(incoming, response, { path: url.pathname + url.search, note, paced });
      const { socket, route } = await open(target, 'http', signal);
      const proxy = route.kind === 'upstream' ? route.proxy : null;
      // The checked host replaces the client's header, which could select another site at the same address.
      const headers = { ...endToEndHeaders(incoming), ...framingHeaders(incoming), host: url.host, ...(proxy && upstreamHeaders(proxy)) };
      const path = `${proxy === null ? '' : url.origin}${url.pathname}${url.search}`;
      const outgoing = httpRequest({ method, path, headers, createConnection: () => socket });
      await relayRequest(throttledStream(paced, 'upload', incoming), outgoing, response, undefined, (body) =>
        throttled(paced, 'download', body),
      );
    });
    if (rejection === null) return;
    if (response.headersSent) response.destroy();
    else response.writeHead(rejection.status, { 'content-type': TEXT, connection: 'close' }).end(bodyOf(rejection));
  }

  const server = createServer({ maxHeaderSize: MAX_HEADER_BYTES, keepAliveTimeout: 0, requireHostHeader: false })
    .on('request', (incoming, response) => void forward(incoming, response))
    .on('connect', (incoming, client, head) => void tunnel(incoming, client, head));

  function admit(socket: Socket, refuse: () => void): boolean {
    socket.on('error', () => undefined).setMaxListeners(0);
    if (connections >= MAX_CONNECTIONS) {
      note(TOO_MANY);
      refuse();
      return false;
    }
    connections += 1;
    socket.once('close', () => (connections -= 1));
    return true;
  }

  return {
    accept: (socket) => void (admit(socket, () => socket.destroy()) && server.emit('connection', socket)),
    async acceptDirect(socket, target) {
      if (!admit(socket, () => reset(socket))) return;
      await new Promise<void>((resolve) => void direct(socket, canonicalPattern(target) ?? target, resolve).then(resolve));
    },
    note,
  };
}

/** Node cannot reset a socket that it is shutting down. */
function reset(socket: Socket): void {
  if (socket.destroyed || socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}

/** The canonical `host:port`; null for a wildcard or a missing port. */
function targetOf(authority: string): string | null {
  return /^[^*]+:\d+$/.test(authority) ? canonicalPattern(authority) : null;
}

/** Prefers the error's code, because its message would reveal addresses of the machine's network to the job. */
function causeOf(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException;
  return code ?? message;
}

const TEXT = 'text/plain; charset=utf-8';

function bodyOf({ message }: Rejection): string {
  return `corpgrid: ${message}\n`;
}

function reject(client: Duplex, rejection: Rejection): void {
  const body = bodyOf(rejection);
  const head = [
    `HTTP/1.1 ${rejection.status} ${STATUS_CODES[rejection.status]}`,
    `content-type: ${TEXT}`,
    `content-length: ${Buffer.byteLength(body)}`,
  ];
  client.resume().end([...head, 'connection: close', '', body].join('\r\n'));
}

/** The target of each tunnel. */
const tunnels = new WeakMap<Duplex, string>();

function establish(client: Duplex, target: string): Duplex {
  tunnels.set(client, target);
  client.write('HTTP/1.1 200 Connection Established\r\n\r\n');
  return client;
}

/** Copies both ways, each until its own end, and resolves when both sockets are closed. */
async function splice(server: Socket, client: Duplex, paced: Paced): Promise<void> {
  client.once('close', () => server.setTimeout(LINGER_MS, () => server.destroy()));
  throttledStream(paced, 'upload', client).pipe(server);
  throttledStream(paced, 'download', server).pipe(client);
  const closed = (from: Duplex, other: Duplex): Promise<void> =>
    new Promise((resolve) => {
      const finish = (): void => {
        // After an orderly end the other side may still have bytes to send.
        if (!from.readableEnded || !from.writableFinished) other.destroy();
        resolve();
      };
      if (from.closed) finish();
      else from.once('close', finish);
    });
  await Promise.all([closed(server, client), closed(client, server)]);
}

const LOOPBACK = ['localhost', '127.0.0.1', '::1'];

/** The variables that send a program's requests to the proxy. Loopback is the sandbox's own, unless `allowed` names a host there. */
export function proxyVariables(allowed: readonly string[]): Record<string, string> {
  const isAllowed = (host: string): boolean =>
    allowed.some((pattern) => pattern.startsWith(`${host}:`) || pattern.startsWith(`[${host}]:`));
  const direct = LOOPBACK.filter((host) => !isAllowed(host)).join();
  const variables = Object.entries({ http_proxy: PROXY_URL, https_proxy: PROXY_URL, no_proxy: direct });
  return {
    ...Object.fromEntries(
      variables.flatMap(([name, value]) => [
        [name, value],
        [name.toUpperCase(), value],
      ]),
    ),
    NODE_USE_ENV_PROXY: '1',
  };
}
