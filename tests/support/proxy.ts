import { once } from 'node:events';
import { createServer, connect, type AddressInfo, type Socket } from 'node:net';

/** A TCP proxy between one machine and the grid, which can break connections or silently drop their traffic. */
export interface Proxy {
  readonly url: string;
  /** The number of open connections. */
  readonly open: number;
  /** The number of bytes that came from the grid. */
  readonly received: number;
  /** Breaks all connections at once, and all new ones, until `repair`. */
  cut(): void;
  /** Drops all traffic until `repair`. Connections stay open, and new ones are accepted. */
  swallow(): void;
  /** New connections work again. Those whose traffic was dropped stay dead, as after a real outage. */
  repair(): void;
  /** New connections go to this address, as after a change in DNS. Open ones stay where they are. */
  redirect(target: string): void;
  close(): Promise<void>;
}

interface Line {
  readonly near: Socket;
  readonly far: Socket;
}

export async function startProxy(target: string): Promise<Proxy> {
  let { hostname, port } = new URL(target);
  const lines = new Set<Line>();
  let state: 'passing' | 'cut' | 'swallowing' = 'passing';
  let received = 0;

  function end(line: Line): void {
    lines.delete(line);
    line.near.destroy();
    line.far.destroy();
  }

  const server = createServer((near) => {
    if (state === 'cut') return void near.resetAndDestroy();
    const line: Line = { near, far: connect(Number(port), hostname) };
    // Disable Nagle's algorithm, which delayed small packets by 40 ms.
    line.near.setNoDelay(true);
    line.far.setNoDelay(true);
    lines.add(line);
    line.far.on('data', (chunk: Buffer) => void (received += chunk.length));
    carry(line, line.near, line.far);
    carry(line, line.far, line.near);
    if (state === 'swallowing') deaden(line);
  });

  /** Forwards one direction. A dead connection keeps reading and forwards nothing, so neither end notices. */
  function carry(line: Line, from: Socket, to: Socket): void {
    from.on('data', (chunk: Buffer) => {
      if (!dead.has(line)) to.write(chunk);
    });
    // A dead connection does not forward the close either.
    from.on('end', () => void (dead.has(line) || to.end()));
    from.on('close', () => void (dead.has(line) || end(line)));
    from.on('error', () => undefined);
  }
  const dead = new WeakSet<Line>();
  function deaden(line: Line): void {
    dead.add(line);
  }

  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port: own } = server.address() as AddressInfo;

  return {
    url: `http://127.0.0.1:${own}`,
    get open() {
      return lines.size;
    },
    get received() {
      return received;
    },
    cut() {
      state = 'cut';
      for (const line of lines) end(line);
    },
    swallow() {
      state = 'swallowing';
      for (const line of lines) deaden(line);
    },
    repair() {
      state = 'passing';
    },
    redirect(next) {
      ({ hostname, port } = new URL(next));
    },
    async close() {
      state = 'cut';
      for (const line of lines) end(line);
      server.close();
      await once(server, 'close');
    },
  };
}
