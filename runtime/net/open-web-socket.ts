import { HttpsProxyAgent } from 'https-proxy-agent';
import { type ClientOptions, WebSocket } from 'ws';

import { proxyFor } from './proxy.ts';

/** Opens a WebSocket, through the proxy if one applies. `ws:` is tunnelled with CONNECT too, because proxies do not forward an upgrade. */
export function openWebSocket(url: URL, options: ClientOptions): WebSocket {
  const proxy = proxyFor(url);
  return new WebSocket(url, proxy === undefined ? options : { ...options, agent: new HttpsProxyAgent(proxy) });
}
