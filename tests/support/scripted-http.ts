import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';

import { onTestFinished } from 'vitest';

export interface Call {
  readonly method: string;
  readonly path: string;
  readonly key: string | undefined;
  readonly body: unknown;
}

export type Reply = (response: ServerResponse, call: Call) => void;

/** An HTTP server on loopback with scripted responses. A path without a reply gets a 404. */
export async function scriptedHttp(
  replies: Readonly<Record<string, Reply>>,
): Promise<{ url: string; calls: Call[]; close: () => Promise<void> }> {
  const calls: Call[] = [];
  const server = createServer((request, response) => {
    void read(request).then((body) => {
      const call = { method: request.method ?? '', path: request.url ?? '', key: request.headers.authorization, body };
      calls.push(call);
      const reply = replies[call.path];
      if (reply === undefined) response.writeHead(404).end('{"error":{"message":"no such path"}}');
      else reply(response, call);
    });
  });
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  async function close(): Promise<void> {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  }
  onTestFinished(close);
  const address = server.address();
  if (address === null || typeof address === 'string') throw new Error('the server has no port');
  return { url: `http://127.0.0.1:${address.port}`, calls, close };
}

async function read(request: IncomingMessage): Promise<unknown> {
  let text = '';
  for await (const chunk of request) text += String(chunk);
  if (/^(application\/octet-stream|multipart\/)/.test(request.headers['content-type'] ?? '')) return text;
  return text === '' ? undefined : JSON.parse(text);
}

export function json(value: unknown, status = 200, headers: Record<string, string> = {}): Reply {
  return (response) => response.writeHead(status, headers).end(JSON.stringify(value));
}

/** Sends server-sent events. After the last one the stream ends normally, is `cut` by closing the connection, or stays `open`. */
export function events(data: readonly unknown[], how: 'ends' | 'cut' | 'open' = 'ends'): Reply {
  return (response) => {
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    response.write(asEvents(data));
    if (how === 'ends') response.end();
    // Wait one iteration of the event loop, so that the events are sent first.
    else if (how === 'cut') setImmediate(() => response.destroy());
  };
}

export function asEvents(data: readonly unknown[]): string {
  return data.map((one) => `data: ${typeof one === 'string' ? one : JSON.stringify(one)}\n\n`).join('');
}
