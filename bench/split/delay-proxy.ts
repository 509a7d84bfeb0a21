import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/**
 * A TCP proxy between one agent and its coordinator, which counts bytes and adds latency. A hop leads from one agent through the coordinator
 * to the next, so delaying only what agents send adds `delayMs` once per hop.
 */
export interface DelayProxy {
  readonly url: string;
  delayMs: number;
  /** `sent` and `received` are the agent's link, and `downloaded` are the responses to all its other requests. */
  readonly bytes: { sent: number; received: number; downloaded: number };
  close(): void;
}

const POLL_MS = 0.2;
/** Only the last part of a long delay is polled. */
const TIMER_ERROR_MS = 2;
const pause = new Int32Array(new SharedArrayBuffer(4));

/** Runs callbacks in order, none before its time. A timer would be off by up to a millisecond, which is as much as the shortest delay. */
function createDelayLine(): (delayMs: number, run: () => void) => void {
  const queue: { readonly dueAt: number; readonly run: () => void }[] = [];
  function poll(): void {
    Atomics.wait(pause, 0, 0, Math.min(POLL_MS, (queue[0]?.dueAt ?? 0) - performance.now()));
    while ((queue[0]?.dueAt ?? Infinity) <= performance.now()) queue.shift()?.run();
    const restMs = (queue[0]?.dueAt ?? 0) - performance.now() - TIMER_ERROR_MS;
    if (restMs > 0) setTimeout(poll, restMs);
    else if (queue.length > 0) setImmediate(poll);
  }
  return (delayMs, run) => {
    if (delayMs === 0 && queue.length === 0) run();
    else if (queue.push({ dueAt: performance.now() + delayMs, run }) === 1) setImmediate(poll);
  };
}

export async function startDelayProxy(target: string): Promise<DelayProxy> {
  const { hostname, port } = new URL(target);
  const sockets = new Set<Socket>();
  const delay = createDelayLine();
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port: Number(port), host: hostname, noDelay: true });
    let isLink: boolean | undefined;
    near.on('data', (chunk: Buffer) => {
      isLink ??= /^upgrade: websocket/im.test(chunk.toString('latin1'));
      if (isLink) proxy.bytes.sent += chunk.length;
      delay(proxy.delayMs, () => far.write(chunk));
    });
    far.on('data', (chunk: Buffer) => void (proxy.bytes[isLink === true ? 'received' : 'downloaded'] += chunk.length)).pipe(near);
    for (const socket of [near, far]) {
      sockets.add(socket);
      socket.on('error', () => {}).on('close', () => sockets.delete(socket));
    }
    // The pipe ends `near` after the rest of a response.
    far.on('error', () => near.destroy());
    near.on('close', () => far.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const proxy: DelayProxy = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    delayMs: 0,
    bytes: { sent: 0, received: 0, downloaded: 0 },
    close() {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
  return proxy;
}
