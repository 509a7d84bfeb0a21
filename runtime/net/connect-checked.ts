import { once } from 'node:events';
import { isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';

import { proxySettings } from './proxy.ts';
import { bare, type Endpoint, findRoute, type Network } from './route.ts';
import { connectToUpstream, openTunnel } from './upstream-proxy.ts';

/** Resolves the endpoint, throws its `refusal` if an address is outside its allowed scope, and connects, with TLS for https. */
export async function connectChecked({ url, target, scope, refusal }: Endpoint, network: Network, signal: AbortSignal): Promise<Socket> {
  const scheme = url.protocol === 'https:' ? 'https' : 'http';
  const route = await findRoute(target, scheme, { scopeFor: () => scope, upstream: proxySettings() }, network);
  if (route.kind === 'host' || route.kind === 'address') throw refusal(route.kind === 'address' && route.scope === 'local');
  signal.throwIfAborted();
  const socket = await (route.kind === 'direct'
    ? network.connect(route.addresses, route.port, signal)
    : connectToUpstream(route.proxy, network, signal).then((proxy) => openTunnel(proxy, route.proxy, target)));
  // An idle connection that the server has closed must leave the pool.
  socket.on('error', () => undefined).allowHalfOpen = false;
  if (scheme === 'http') return socket;
  const host = bare(url.hostname);
  // An abort ends the wait below before the socket emits its error.
  const secure = connectTls({ socket, host, ...(isIP(host) === 0 && { servername: host }) }).on('error', () => undefined);
  await once(secure, 'secureConnect', { signal });
  return secure;
}
