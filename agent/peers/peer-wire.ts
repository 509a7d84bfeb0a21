import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request, type ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import { type AddressInfo, isIP } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { connect, type TLSSocket } from 'node:tls';

import { type PeerSource, Ticket, ticketBytes } from '#contract/agent/peer-link.ts';
import { parseJson } from '#contract/json-value.ts';
import type { Scheduler } from '#runtime/actor/host.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { verify } from '#runtime/identity/verify.ts';
import { isLoopback } from '#runtime/listen-url.ts';
import { scopeOf } from '#runtime/net/address-scope.ts';

import type { PeerDownloads } from '#agent/bundle/peer-downloads.ts';

/**
 * The protocol between peers: TLS 1.3, in which both sides prove their device keys, and one request on each connection.
 *
 *   GET /objects/SHA256
 *   range: bytes=FIRST-LAST
 *   authorization: Ticket BASE64URL(JSON)
 */

const CONNECT_MS = 3_000;
/** A machine that serves a whole site has one connection for each machine that waits to read. */
const MAX_CONNECTIONS = 4_096;
/** No authority has signed the certificates, so each side compares the other's key itself. */
const TLS = { minVersion: 'TLSv1.3', requestCert: true, rejectUnauthorized: false } as const;

export interface PeerIdentity {
  readonly key: KeyPair;
  readonly scheduler: Pick<Scheduler, 'after'>;
}

const certificates = new WeakMap<KeyPair, Promise<{ readonly key: string; readonly cert: string }>>();

/** Most agents never meet a peer, and do not load the library that makes a certificate. */
function credentialsOf(key: KeyPair): Promise<{ readonly key: string; readonly cert: string }> {
  const made = certificates.get(key) ?? import('./peer-tls.ts').then(({ certificateOf }) => certificateOf(key));
  certificates.set(key, made);
  return made;
}

/** The device key that the other side has proved to hold; null if it has none. */
function keyOf(socket: TLSSocket): string | null {
  const raw: Buffer | undefined = socket.getPeerCertificate()?.raw;
  const key = raw && new X509Certificate(raw).publicKey;
  return key?.asymmetricKeyType === 'ed25519' ? key.export({ format: 'der', type: 'spki' }).subarray(-32).toString('hex') : null;
}

/** Splits `IP:PORT`; an IPv6 address is in brackets. Null for anything else, such as a name. */
export function parseAddress(text: string): { readonly host: string; readonly port: number } | null {
  const [, v6, v4, port] = /^(?:\[([0-9a-f:.]+)\]|([\d.]+)):(\d{1,5})$/i.exec(text) ?? [];
  const host = v6 ?? v4 ?? '';
  return isIP(host) === 0 || Number(port) > 65_535 ? null : { host, port: Number(port) };
}

/**
 * Whether the agent may connect to a peer's address. A device names its own addresses, so only those of a company's network count, and
 * loopback only in a grid on loopback.
 */
export function mayDial(address: string, gridUrl: string): boolean {
  const host = parseAddress(address)?.host;
  return host !== undefined && (scopeOf(host) === 'private' || (isLoopback(gridUrl) && isLoopback(`http://${address}`)));
}

async function dial({ key, scheduler }: PeerIdentity, peer: PeerSource, gridUrl: string, signal: AbortSignal): Promise<TLSSocket> {
  let problem: unknown = new Error('the peer has no address in a private network');
  for (const address of peer.addresses.filter((one) => mayDial(one, gridUrl))) {
    const socket = connect({ ...TLS, ...(await credentialsOf(key)), ...parseAddress(address) });
    const timer = scheduler.after(CONNECT_MS, () => socket.destroy(new Error(`${address} did not respond`)));
    try {
      await once(socket, 'secureConnect', { signal });
      if (keyOf(socket) === peer.key) return socket;
      problem = new Error(`another device responds at ${address}`);
    } catch (error) {
      problem = error;
    } finally {
      timer.cancel();
    }
    socket.on('error', () => {}).destroy();
    signal.throwIfAborted();
  }
  throw problem;
}

/** Yields exactly this range of the ticket's object, or throws. It never uses an HTTP proxy. */
export async function* readPeer(
  own: PeerIdentity & { readonly gridUrl: string },
  peer: PeerSource,
  { start, end, signal }: { readonly start: number; readonly end: number; readonly signal: AbortSignal },
): AsyncGenerator<Uint8Array> {
  const socket = await dial(own, peer, own.gridUrl, signal);
  const authorization = `Ticket ${Buffer.from(JSON.stringify(peer.ticket)).toString('base64url')}`;
  const headers = { range: `bytes=${start}-${end - 1}`, authorization };
  try {
    const sent = request({ createConnection: () => socket, path: `/objects/${peer.ticket.object}`, headers, signal });
    const [response] = (await once(sent.on('error', () => {}).end(), 'response')) as [IncomingMessage];
    const isRange = response.statusCode === 206 && response.headers['content-length'] === String(end - start);
    if (!isRange) throw new Error(`the peer answered ${response.statusCode}`);
    yield* response as AsyncIterable<Uint8Array>;
  } finally {
    socket.destroy();
  }
}

export interface PeerServerOptions extends PeerIdentity {
  readonly host: string;
  readonly port: number;
  readonly device: string;
  readonly gridKey: string;
  /** The coordinator's clock, ms since 1970. */
  readonly now: () => number;
  readonly objects: Pick<PeerDownloads, 'read'>;
}

export interface PeerServer {
  readonly port: number;
  /** Stops listening, and ends all responses. */
  close(): void;
}

/** @throws if it cannot listen */
export async function startPeerServer(options: PeerServerOptions): Promise<PeerServer> {
  const { host, port, device, gridKey, now, objects, scheduler } = options;

  function ticketOf({ method, url, headers, socket }: IncomingMessage): Ticket | null {
    const [, encoded = ''] = /^Ticket (\S+)$/.exec(headers.authorization ?? '') ?? [];
    const { data: ticket } = Ticket.safeParse(parseJson(Buffer.from(encoded, 'base64url').toString()));
    if (ticket === undefined || method !== 'GET' || url !== `/objects/${ticket.object}`) return null;
    const isForThis = ticket.source === device && ticket.receiver === keyOf(socket as TLSSocket) && ticket.expiresAt > now();
    return isForThis && verify(ticket.signature, ticketBytes(ticket), gridKey) ? ticket : null;
  }

  async function respond(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const ticket = ticketOf(incoming);
    const [start = 0, last = -1] =
      /^bytes=(\d{1,15})-(\d{1,15})$/
        .exec(incoming.headers.range ?? '')
        ?.slice(1)
        .map(Number) ?? [];
    response.setHeader('connection', 'close');
    if (ticket === null || last < start) return void response.writeHead(ticket === null ? 403 : 416).end();
    const ended = new AbortController();
    const expiry = scheduler.after(ticket.expiresAt - now(), () => response.destroy());
    response.once('close', () => ended.abort());
    response.writeHead(206, { 'content-length': last + 1 - start, 'content-range': `bytes ${start}-${last}/*` });
    await pipeline(objects.read(ticket.object, start, last + 1, ended.signal), response).finally(() => expiry.cancel());
  }

  const limits = { handshakeTimeout: 10_000, headersTimeout: 10_000, requestTimeout: 10_000 };
  const server = createServer({ ...TLS, ...limits, ...(await credentialsOf(options.key)) }, (incoming, response) => {
    respond(incoming, response).catch(() => response.destroy());
  });
  server.maxConnections = MAX_CONNECTIONS;
  let isClosed = false;
  // A handshake may complete after the server has closed its other connections.
  server.on('secureConnection', (socket) => void (isClosed && socket.destroy()));
  await once(server.listen(port, host), 'listening');
  return {
    // An error of `accept`, such as too many open files, costs only that connection.
    port: (server.on('error', () => {}).address() as AddressInfo).port,
    close() {
      isClosed = true;
      server.close().closeAllConnections();
    },
  };
}
