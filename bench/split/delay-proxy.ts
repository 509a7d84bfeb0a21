import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** A TCP proxy in front of a coordinator for one agent. It counts bytes, and delays what the agent sends: once per hop. */
export interface DelayProxy {
  readonly url: string;
  delayMs: number;
  readonly bytes: { up: number; down: number };
  close(): void;
}

export async function startDelayProxy(target: string): Promise<DelayProxy> {
  const { hostname, port } = new URL(target);
  const sockets = new Set<Socket>();
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port: Number(port), host: hostname, noDelay: true });
    near.on('data', (chunk: Buffer) => {
      proxy.bytes.up += chunk.length;
      if (proxy.delayMs === 0) far.write(chunk);
      else setTimeout(() => far.write(chunk), proxy.delayMs);
    });
    far.on('data', (chunk: Buffer) => void (proxy.bytes.down += chunk.length)).pipe(near);
    for (const socket of [near, far]) {
      sockets.add(socket);
      socket.on('error', () => {}).on('close', () => [near, far].forEach((end) => end.destroy()));
    }
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const proxy: DelayProxy = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    delayMs: 0,
    bytes: { up: 0, down: 0 },
    close() {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
  return proxy;
}
