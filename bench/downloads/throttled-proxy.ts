import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** A TCP proxy whose connections share one link from the grid equally, as TCP flows do. The other direction is not limited. */

const TICK_MS = 2;
const SLICE_BYTES = 16 * 1024;
/** The link is not idle only because this process had to wait for a core. */
const MAX_BURST_MS = 100;

interface ThrottledProxy extends AsyncDisposable {
  readonly url: string;
  /** In the limited direction. */
  readonly sentBytes: number;
}

export async function startThrottledProxy(target: string, bytesPerSecond: number): Promise<ThrottledProxy> {
  const { hostname, port } = new URL(target);
  /** From the grid's side to the machine's, in the order in which they are served next. */
  const lines = new Map<Socket, Socket>();
  const server = createServer((near) => {
    const far = connect(Number(port), hostname);
    lines.set(far, near);
    near.pipe(far);
    far.on('readable', () => undefined).on('end', () => near.end());
    for (const socket of [near, far]) socket.setNoDelay(true).on('error', () => near.destroy());
    near.on('close', () => {
      lines.delete(far);
      far.destroy();
    });
  }).listen(0, '127.0.0.1');

  let credit = 0;
  let at = performance.now();
  let sentBytes = 0;
  function serveRound(): boolean {
    let hasSent = false;
    for (const [far, near] of Array.from(lines)) {
      if (credit <= 0) break;
      const bytes = near.writableNeedDrain ? null : (far.read(Math.min(SLICE_BYTES, far.readableLength)) as Buffer | null);
      if (bytes === null) continue;
      near.write(bytes);
      sentBytes += bytes.length;
      credit = credit - bytes.length;
      hasSent = true;
      lines.delete(far);
      lines.set(far, near);
    }
    return hasSent;
  }
  const timer = setInterval(() => {
    const now = performance.now();
    credit = Math.min(credit + ((now - at) * bytesPerSecond) / 1000, (MAX_BURST_MS * bytesPerSecond) / 1000);
    at = now;
    while (serveRound());
  }, TICK_MS);

  await once(server, 'listening');
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    get sentBytes() {
      return sentBytes;
    },
    async [Symbol.asyncDispose]() {
      clearInterval(timer);
      for (const near of lines.values()) near.destroy();
      await server[Symbol.asyncDispose]();
    },
  };
}
