import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

/** A minimal client of the OpenAI API. It sends a prepared request on a raw socket, and only scans for the end of the response. */

export interface Target {
  readonly port: number;
  readonly key: string;
}

export interface Shape {
  readonly stream: boolean;
  readonly tokens: number;
  /** Milliseconds between tokens; 0: all at once. */
  readonly everyMs?: number;
  /** Default: `fake`, which has enough sequences for any load. */
  readonly model?: string;
  readonly prompt?: string;
  readonly system?: string;
}

function requestBytes({ port, key }: Target, { stream, tokens, everyMs = 0, model = 'fake', prompt = 'hi', system }: Shape): Buffer {
  const pace = everyMs === 0 ? {} : { top_k: everyMs };
  const body = JSON.stringify({
    model,
    messages: [...(system === undefined ? [] : [{ role: 'system', content: system }]), { role: 'user', content: prompt }],
    max_tokens: tokens,
    temperature: 0,
    stream,
    ...pace,
  });
  const head = [
    'POST /v1/chat/completions HTTP/1.1',
    `host: 127.0.0.1:${port}`,
    `authorization: Bearer ${key}`,
    'content-type: application/json',
    `content-length: ${Buffer.byteLength(body)}`,
  ];
  return Buffer.from(`${head.join('\r\n')}\r\n\r\n${body}`);
}

/** The first chunk has only the role and empty content, and must not match. */
const FIRST_WORD = /"content":"[^"]/;

/** One connection, one request at a time. */
export class Client {
  readonly #socket: Socket;
  readonly #bytes: Buffer;
  readonly #stream: boolean;
  #received = '';
  #firstAt = 0;
  #wake: (() => void) | null = null;
  #fail: ((error: Error) => void) | null = null;

  private constructor(socket: Socket, bytes: Buffer, stream: boolean) {
    this.#socket = socket;
    this.#bytes = bytes;
    this.#stream = stream;
    socket.setNoDelay(true);
    socket.on('data', (part) => this.#take(part.toString('latin1')));
    socket.on('error', (error) => this.#fail?.(error));
    socket.on('close', () => this.#fail?.(new Error('the server closed the connection')));
  }

  static open(target: Target, shape: Shape): Promise<Client> {
    return new Promise((resolve, reject) => {
      const socket = connect(target.port, '127.0.0.1', () => resolve(new Client(socket, requestBytes(target, shape), shape.stream)));
      socket.once('error', reject);
    });
  }

  /** Resolves with the response when it is complete. */
  async ask(): Promise<string> {
    this.#received = '';
    await new Promise<void>((resolve, reject) => {
      this.#wake = resolve;
      this.#fail = reject;
      this.#socket.write(this.#bytes);
    });
    this.#fail = null;
    if (!this.#received.startsWith('HTTP/1.1 200')) throw new Error(`refused: ${this.#received.slice(0, 500)}`);
    return this.#received;
  }

  /** The milliseconds from the request to its first token. Resolves when the response is complete. */
  async firstWord(): Promise<number> {
    const started = performance.now();
    this.#firstAt = 0;
    await this.ask();
    return this.#firstAt - started;
  }

  close(): void {
    this.#fail = null;
    this.#socket.destroy();
  }

  #take(part: string): void {
    this.#received += part;
    if (this.#firstAt === 0 && FIRST_WORD.test(this.#received)) this.#firstAt = performance.now();
    if (this.#over()) this.#wake?.();
  }

  #over(): boolean {
    if (this.#stream && this.#received.startsWith('HTTP/1.1 200')) return this.#received.endsWith('0\r\n\r\n');
    const end = this.#received.indexOf('\r\n\r\n');
    const length = /content-length: (\d+)/i.exec(this.#received)?.[1];
    return end >= 0 && length !== undefined && this.#received.length >= end + 4 + Number(length);
  }
}

export const GREEDY_STREAMS = 100;

/** Runs `work` while one key keeps 100 streams open, far more than there are sequences. Each finished stream is replaced at once. */
export async function withGreedyKey<T>(greedy: Target, shape: Shape, work: () => Promise<T>): Promise<T> {
  const run = { over: false };
  const many: Client[] = [];
  try {
    for (let n = 0; n < GREEDY_STREAMS; n++) many.push(await Client.open(greedy, shape));
    const busy = many.map(async (client) => {
      while (!run.over) await client.ask();
    });
    // A refused stream would reduce the load, so it fails the run. Closed clients never settle.
    const failed = Promise.all(busy).then(() => Promise.reject(new Error('the greedy key stopped sending requests')));
    await Promise.race([sleep(1_000), failed]);
    return await Promise.race([work(), failed]);
  } finally {
    run.over = true;
    for (const client of many) client.close();
    // Give the grid time to end their generations too.
    await sleep(1_000);
  }
}

/** The latency of each request on one connection in milliseconds, after a warm-up. */
export async function latencies(target: Target, shape: Shape, requests: number): Promise<number[]> {
  const client = await Client.open(target, shape);
  try {
    const times: number[] = [];
    for (let n = 0; n < requests + 20; n++) {
      const started = performance.now();
      await client.ask();
      if (n >= 20) times.push(performance.now() - started);
    }
    return times;
  } finally {
    client.close();
  }
}

/** A warm-up that is not counted, because each server was idle for seconds while the other was measured. */
const WARM_MS = 1_000;

/** Requests per second of that many connections. */
export async function throughput(
  target: Target,
  shape: Shape,
  { connections, seconds }: { connections: number; seconds: number },
): Promise<number> {
  const clients = await Promise.all(Array.from({ length: connections }, () => Client.open(target, shape)));
  try {
    const started = performance.now() + WARM_MS;
    const end = started + seconds * 1_000;
    let answered = 0;
    await Promise.all(
      clients.map(async (client) => {
        while (performance.now() < end) {
          await client.ask();
          if (performance.now() >= started) answered += 1;
        }
      }),
    );
    return answered / ((performance.now() - started) / 1_000);
  } finally {
    for (const client of clients) client.close();
  }
}
