import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

const LATENCY_MS = 10;
const BUFFER_MS = 50;

/** One direction of a link. All connections share one queue, as in a home router. */
class Direction {
  bytes = 0;
  readonly #bytesPerMs: number;
  readonly #latencyMs: number;
  readonly #queue: (() => void)[] = [];
  #freeAt = 0;

  constructor(bytesPerSecond: number, latencyMs: number) {
    this.#latencyMs = latencyMs;
    this.#bytesPerMs = bytesPerSecond / 1_000;
  }

  carry(from: Socket, to: Socket): void {
    from.setNoDelay(true).on('error', () => undefined);
    from.on('close', () => this.#send(0, () => to.destroySoon()));
    from.on('data', (chunk: Buffer) => {
      const queuedMs = this.#send(chunk.length, () => to.write(chunk));
      if (queuedMs <= BUFFER_MS && !to.writableNeedDrain) return;
      from.pause();
      if (to.writableNeedDrain) to.once('drain', () => from.resume());
      else setTimeout(() => from.resume(), queuedMs - BUFFER_MS);
    });
  }

  #send(bytes: number, deliver: () => void): number {
    const now = performance.now();
    this.bytes += bytes;
    this.#freeAt = Math.max(now, this.#freeAt) + bytes / this.#bytesPerMs;
    // Timers of different lengths may fire out of order.
    this.#queue.push(deliver);
    setTimeout(() => this.#queue.shift()?.(), this.#freeAt - now + this.#latencyMs);
    return this.#freeAt - now;
  }
}

/** A limited link between programs and servers on loopback. */
export class SharedLink implements Disposable {
  readonly up: Direction;
  readonly down: Direction;
  readonly #servers: Server[] = [];

  /** @param latencyMs of each direction */
  constructor(bytesPerSecond: number, latencyMs = LATENCY_MS) {
    this.up = new Direction(bytesPerSecond, latencyMs);
    this.down = new Direction(bytesPerSecond, latencyMs);
  }

  /** Returns a port that leads to this one through the link. */
  reach(port: number): Promise<number> {
    return this.#listen((near) => {
      const far = connect(port, '127.0.0.1');
      this.up.carry(near, far);
      this.down.carry(far, near);
    });
  }

  /** The port of a server behind the link that sends back what it gets. */
  async echo(): Promise<number> {
    return this.reach(
      await this.#listen((socket) =>
        socket
          .setNoDelay(true)
          .on('error', () => undefined)
          .pipe(socket),
      ),
    );
  }

  [Symbol.dispose](): void {
    for (const server of this.#servers) server.close();
  }

  async #listen(accept: (socket: Socket) => void): Promise<number> {
    const server = createServer(accept).listen(0, '127.0.0.1');
    this.#servers.push(server);
    await once(server, 'listening');
    return (server.address() as AddressInfo).port;
  }
}
