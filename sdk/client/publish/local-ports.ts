import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';

import { GridError } from '#runtime/errors.ts';
import { localPeerCheck } from '#runtime/net/local-peer.ts';
import { abort, MAX_CONNECTIONS, type TunnelEnd } from '#runtime/tunnel/tunnel-end.ts';

import type { PortMapping } from './port-mapping.ts';

/** The listeners on the user's loopback. They outlast a tunnel, and their connections wait while there is none. */
export class LocalPorts {
  readonly ports: Readonly<{ port: number; local: number }>[] = [];
  readonly #servers: Server[] = [];
  readonly #waiting: [socket: Socket, port: number][] = [];
  readonly #checkPeer = localPeerCheck();
  #tunnel: TunnelEnd | undefined;

  /** @throws GridError BAD_REQUEST if a port that was named cannot be used */
  static async listen(mappings: readonly PortMapping[]): Promise<LocalPorts> {
    const listeners = new LocalPorts();
    for (const { port, local } of mappings) {
      await listeners.#listen(port, local ?? port).catch((cause: NodeJS.ErrnoException) => {
        if (local === undefined) return listeners.#listen(port, 0);
        listeners.close();
        const problem = cause.code === 'EADDRINUSE' ? 'is in use' : `cannot be opened (${cause.code})`;
        const fix = `choose another, or write 0:${port} for any free one`;
        throw new GridError('BAD_REQUEST', `the local port ${local} ${problem}`, { path: '--publish', fix, cause });
      });
    }
    return listeners;
  }

  use(tunnel: TunnelEnd): void {
    this.#tunnel = tunnel;
    for (const [socket, port] of this.#waiting.splice(0)) tunnel.open(socket, port);
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const [socket] of this.#waiting.splice(0)) abort(socket);
  }

  async #listen(port: number, local: number): Promise<void> {
    const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (socket) => {
      socket.on('error', () => undefined);
      void this.#checkPeer(socket).then((refusal) => {
        if (refusal !== undefined || !server.listening || socket.destroyed) abort(socket);
        else if (this.#tunnel?.isClosed === false) this.#tunnel.open(socket, port);
        else if (this.#waiting.length < MAX_CONNECTIONS) this.#waiting.push([socket, port]);
        else abort(socket);
      });
    });
    await once(server.listen({ host: '127.0.0.1', port: local, backlog: MAX_CONNECTIONS }), 'listening');
    // A failure to accept, as for a lack of descriptors, costs only that connection.
    this.#servers.push(server.on('error', () => undefined));
    this.ports.push({ port, local: (server.address() as AddressInfo).port });
  }
}
