import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** A TCP proxy whose connections share one link from the grid equally, as TCP flows do. The other direction is not limited. */

const TICK_MS = 2;
const SLICE_BYTES = 64 * 1024;

/** A token bucket. */
class RateLimit {
  readonly #bytesPerMs: number;
  readonly #maxCredit: number;
  #credit = 0;
  #refilledAt = performance.now();

  constructor(bytesPerSecond: number, maxBurstMs: number) {
    this.#bytesPerMs = bytesPerSecond / 1000;
    this.#maxCredit = maxBurstMs * this.#bytesPerMs;
  }

  hasCredit(now: number): boolean {
    this.#credit = Math.min(this.#credit + (now - this.#refilledAt) * this.#bytesPerMs, this.#maxCredit);
    this.#refilledAt = now;
    return this.#credit > 0;
  }

  spend(bytes: number): void {
    this.#credit -= bytes;
  }
}

interface Connection {
  readonly toGrid: Socket;
  readonly toMachine: Socket;
  readonly limits: readonly RateLimit[];
}

interface ThrottledProxy extends AsyncDisposable {
  readonly url: string;
  /** In the limited direction. */
  readonly sentBytes: number;
  /** Opens another URL, whose connections are limited by a machine's own link as well as by the shared one. */
  urlBehind(ownBytesPerSecond: number): Promise<string>;
}

/** @param maxBurstMs how much unused time a link makes up for, because this process may have to wait for a core */
export async function startThrottledProxy(target: string, bytesPerSecond: number, maxBurstMs = 100): Promise<ThrottledProxy> {
  const { hostname, port } = new URL(target);
  const sharedLink = new RateLimit(bytesPerSecond, maxBurstMs);
  const servers = new AsyncDisposableStack();
  /** In the order in which they are served next. */
  const connections = new Set<Connection>();
  let sentBytes = 0;

  async function listen(limits: readonly RateLimit[]): Promise<string> {
    const server = createServer((toMachine) => {
      const toGrid = connect(Number(port), hostname);
      const connection = { toGrid, toMachine, limits };
      connections.add(connection);
      toMachine.pipe(toGrid);
      toGrid.on('readable', () => undefined).on('end', () => toMachine.end());
      for (const socket of [toMachine, toGrid]) socket.setNoDelay(true).on('error', () => toMachine.destroy());
      toMachine.on('close', () => {
        connections.delete(connection);
        toGrid.destroy();
      });
    });
    await once(servers.use(server).listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  function serveRound(now: number): boolean {
    const sentBefore = sentBytes;
    for (const connection of Array.from(connections)) {
      const { toGrid, toMachine, limits } = connection;
      if (toMachine.writableNeedDrain || !limits.every((limit) => limit.hasCredit(now))) continue;
      const bytes = toGrid.read(Math.min(SLICE_BYTES, toGrid.readableLength)) as Buffer | null;
      if (bytes === null) continue;
      toMachine.write(bytes);
      sentBytes += bytes.length;
      for (const limit of limits) limit.spend(bytes.length);
      connections.delete(connection);
      connections.add(connection);
    }
    return sentBytes > sentBefore;
  }
  const timer = setInterval(() => {
    const now = performance.now();
    while (serveRound(now));
  }, TICK_MS);

  return {
    url: await listen([sharedLink]),
    urlBehind: (ownBytesPerSecond) => listen([sharedLink, new RateLimit(ownBytesPerSecond, maxBurstMs)]),
    get sentBytes() {
      return sentBytes;
    },
    async [Symbol.asyncDispose]() {
      clearInterval(timer);
      for (const { toMachine } of connections) toMachine.destroy();
      await servers.disposeAsync();
    },
  };
}
