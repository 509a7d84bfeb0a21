import { HttpsProxyAgent } from 'https-proxy-agent';
import { type ClientOptions, WebSocket } from 'ws';

import { pinnedAgent } from './pinned.ts';
import { proxyFor } from './proxy.ts';

/** Opens a WebSocket with the URL's certificate pin and proxy. `ws:` is tunnelled too, because proxies do not forward an upgrade. */
export function openWebSocket(url: URL, options: ClientOptions): WebSocket {
  const proxy = proxyFor(url);
  const agent = pinnedAgent(url) ?? (proxy === undefined ? undefined : new HttpsProxyAgent(proxy));
  return new WebSocket(url, { ...options, agent });
}
