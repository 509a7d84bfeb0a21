import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';

import { NETWORK_PORT, type SandboxProxy } from './process-tree.ts';

/**
 * Serves the proxy of a build on a port of the machine, for sandboxes without a network of their own. Every user can connect to that port,
 * and the proxy has the builder's credentials, so a connection's first request must have the command's password.
 */

const MAX_HEAD_BYTES = 16 * 1024;
const REFUSAL =
  'HTTP/1.1 407 Proxy Authentication Required\r\nProxy-Authenticate: Basic realm="build"\r\nConnection: close\r\nContent-Length: 0\r\n\r\n';

export interface LoopbackProxy {
  readonly port: number;
  /** The given variables, with this port and the password in place of `NETWORK_PORT`. */
  readonly env: Readonly<Record<string, string>>;
  close(): void;
}

export async function openLoopbackProxy({ accept }: Pick<SandboxProxy, 'accept'>, variables: LoopbackProxy['env']): Promise<LoopbackProxy> {
  const login = `build:${randomBytes(15).toString('hex')}`;
  const sockets = new Set<Socket>();
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    sockets.add(socket.on('error', () => undefined).once('close', () => sockets.delete(socket)));
    let head = Buffer.alloc(0);
    socket.on('data', function check(chunk: Buffer) {
      head = Buffer.concat([head, chunk]);
      if (!head.includes('\r\n\r\n') && head.length < MAX_HEAD_BYTES) return;
      socket.off('data', check);
      if (!head.includes(btoa(login))) return void socket.end(REFUSAL);
      accept(socket);
      socket.emit('data', head);
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.on('error', () => undefined).address() as AddressInfo;
  const placed = (value: string): string => (value === `http://127.0.0.1:${NETWORK_PORT}` ? `http://${login}@127.0.0.1:${port}` : value);
  return {
    port,
    env: Object.fromEntries(Object.entries(variables).map(([name, value]) => [name, placed(value)])),
    close() {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
}
