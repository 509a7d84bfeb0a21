import type { Host } from '#runtime/actor/host.ts';

import { nodeRequest, type Reply } from '#runtime/net/node-request.ts';

/** A request that waits longer has its coordinator checked, and again at this interval. */
const WATCH_MS = 2_000;
const PROBE_MS = 2_000;
/** A request that must not be repeated is given up only after this many unanswered checks in a row. */
const MAX_SILENCES = 3;

type Health = 'ready' | 'not ready' | 'silent';

/** Chooses among the coordinators of a grid by their `/readyz`. With one address it sends nothing. */
export class Coordinators {
  /** The coordinator that gets the next request. */
  current: string;
  readonly urls: readonly string[];
  readonly #scheduler: Pick<Host['scheduler'], 'after'>;
  /** Concurrent requests share a probe. */
  readonly #probes = new Map<string, Promise<Health>>();

  constructor(urls: readonly [string, ...string[]], scheduler: Pick<Host['scheduler'], 'after'>) {
    this.urls = urls;
    [this.current] = urls;
    this.#scheduler = scheduler;
  }

  /** Moves to a ready coordinator if the one at `url` is not ready, and returns why. Null if it is ready, or no other is. */
  async leaveIfUnready(url: string): Promise<Exclude<Health, 'ready'> | null> {
    const health = this.urls.length === 1 ? 'ready' : await this.#probe(url);
    if (health === 'ready') return null;
    const others = this.urls.filter((other) => other !== url);
    const ready = await Promise.any(
      others.map(async (other) => ((await this.#probe(other)) === 'ready' ? other : Promise.reject(new Error(other)))),
    ).catch(() => null);
    if (ready === null) return null;
    if (this.current === url) this.current = ready;
    return health;
  }

  /**
   * Calls `giveUp` when a request to `url` should no longer be waited for, because another coordinator is ready and this one is not. While
   * the count of `bytesRead` grows, the coordinator is not checked.
   */
  watch(url: string, isRepeatable: boolean, giveUp: () => void, bytesRead = (): number => 0): { cancel(): void } {
    let isOver = false;
    let silences = 0;
    let read = bytesRead();
    const check = async (): Promise<void> => {
      const before = read;
      read = bytesRead();
      const left = read > before ? null : await this.leaveIfUnready(url);
      silences = left === 'silent' ? silences + 1 : 0;
      if (isOver) return;
      if (isRepeatable ? left !== null : silences >= MAX_SILENCES) giveUp();
      else timer = this.#scheduler.after(silences > 0 ? 0 : WATCH_MS, () => void check());
    };
    let timer = this.urls.length === 1 ? undefined : this.#scheduler.after(WATCH_MS, () => void check());
    return {
      cancel() {
        isOver = true;
        timer?.cancel();
      },
    };
  }

  /** The same response, whose body fails if its coordinator stops answering while the caller waits for the next bytes. */
  withWatchedBody(response: Response): Response {
    const url = this.urls.length === 1 ? undefined : this.urls.find((one) => response.url.startsWith(`${one}/`));
    if (url === undefined || response.body === null) return response;
    const reader = response.body.getReader();
    const pull = async (body: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
      const watch = this.watch(url, false, () => {
        body.error(new Error(`the grid at ${url} has stopped answering`));
        reader.cancel().catch(() => {});
      });
      const read = await reader.read().finally(() => watch.cancel());
      if (read.done) body.close();
      else body.enqueue(read.value as Uint8Array);
    };
    // Without reading ahead, so that a body which is never read leaves no timer.
    const body = new ReadableStream({ pull, cancel: (reason) => reader.cancel(reason) }, { highWaterMark: 0 });
    return Object.defineProperty(new Response(body, response), 'url', { value: response.url });
  }

  /** Like `withWatchedBody`, for a reply of the current coordinator that is read as bytes. */
  withWatchedBytes(reply: Reply): Reply {
    const { body, ok, status, headers } = reply;
    if (this.urls.length === 1 || !body) return reply;
    const watch = this.watch.bind(this, this.current, false);
    const stopped = new Error(`the grid at ${this.current} has stopped answering`);
    const pieces = body[Symbol.asyncIterator]();
    const next = (): Promise<IteratorResult<Uint8Array>> =>
      new Promise((resolve, reject) => {
        const watching = watch(() => {
          reject(stopped);
          body.cancel().catch(() => {});
        });
        void pieces
          .next()
          .then(resolve, reject)
          .finally(() => watching.cancel());
      });
    const iterator = { next, return: async () => (await pieces.return?.()) ?? { done: true as const, value: undefined } };
    return { ok, status, headers, text: () => reply.text(), body: { [Symbol.asyncIterator]: () => iterator, cancel: () => body.cancel() } };
  }

  #probe(url: string): Promise<Health> {
    const probe = this.#probes.get(url) ?? healthOf(url).finally(() => this.#probes.delete(url));
    this.#probes.set(url, probe);
    return probe;
  }
}

async function healthOf(url: string): Promise<Health> {
  try {
    const reply = await nodeRequest(new URL('/readyz', url), { signal: AbortSignal.timeout(PROBE_MS) });
    await reply.text();
    // A reverse proxy may hide the route.
    return reply.status >= 500 ? 'not ready' : 'ready';
  } catch {
    return 'silent';
  }
}
