import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { isIP, type Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';

import { keptAlive } from './keep-alive.ts';
import { PIN_MISMATCH, pinOf } from './pin.ts';
import { proxyFor } from './proxy.ts';

const CONNECT_TIMEOUT_MS = 10_000;

export interface Trust {
  readonly pins: readonly string[];
  /** Also accept a certificate that the system's authorities vouch for. */
  readonly orAuthorities: boolean;
}

/**
 * Opens a TLS connection, through the HTTP proxy if one applies, and resolves only after the server has proved that it holds a pinned key.
 * No application data is sent before that. The pin replaces the checks of issuer, host name and validity period.
 */
export async function openPinnedSocket(origin: URL, { pins, orAuthorities }: Trust): Promise<TLSSocket> {
  const host = origin.hostname.replace(/^\[|\]$/g, '');
  const port = Number(origin.port || 443);
  const signal = AbortSignal.timeout(CONNECT_TIMEOUT_MS);
  const proxy = proxyFor(origin);
  let socket: TLSSocket | undefined;
  try {
    socket = process.getBuiltinModule('node:tls').connect({
      host,
      port,
      ...(isIP(host) === 0 && { servername: host }),
      ...(proxy !== undefined && { socket: await openTunnel(new URL(proxy), `${origin.hostname}:${port}`, signal) }),
      ALPNProtocols: ['http/1.1'],
      // Node consults `checkServerIdentity` only for certificates with a trusted issuer, so the pin is checked below.
      rejectUnauthorized: false,
    });
    await once(socket, 'secureConnect', { signal });
    const key = socket.getPeerX509Certificate()?.publicKey;
    const found = key === undefined ? 'no key' : pinOf(key);
    if (pins.includes(found) || (orAuthorities && socket.authorized)) return keptAlive(socket.setNoDelay(true));
    const message = `the certificate of ${origin.origin} does not match the pin: the server has ${found}`;
    throw Object.assign(new Error(message), { code: PIN_MISMATCH });
  } catch (error) {
    socket?.destroy();
    if (!signal.aborted) throw error;
    throw Object.assign(new Error(`the TLS connection to ${origin.origin} timed out`), { code: 'UND_ERR_CONNECT_TIMEOUT' });
  }
}

async function openTunnel(proxy: URL, target: string, signal: AbortSignal): Promise<Socket> {
  const credentials = Buffer.from(`${decodeURIComponent(proxy.username)}:${decodeURIComponent(proxy.password)}`).toString('base64');
  const headers = { host: target, ...(proxy.username !== '' && { 'proxy-authorization': `Basic ${credentials}` }) };
  const client = proxy.protocol === 'https:' ? process.getBuiltinModule('node:https') : process.getBuiltinModule('node:http');
  // The request does not get the signal, because its timeout would also end the established tunnel.
  const request = client.request(proxy.origin, { method: 'CONNECT', path: target, headers, agent: false }).end();
  try {
    const [response, socket] = (await once(request, 'connect', { signal })) as [IncomingMessage, Socket];
    if (response.statusCode === 200) return socket;
    socket.destroy();
    throw new Error(`the proxy refused a tunnel to ${target} with status ${response.statusCode}`);
  } catch (error) {
    request.on('error', () => {}).destroy();
    throw error;
  }
}
