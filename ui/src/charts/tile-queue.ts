import type { Timing } from '../live/timing.ts';

/**
 * Fetches the tiles of a picture as their shards get accepted: each once, few at a time, in the order of their acceptance.
 * A tile that fails is reported and goes to the end of the queue, which then backs off: a second, and twice as long after each
 * failure until a tile arrives, half a minute at most.
 */
export interface TileQueue {
  /** All shards that have an output. A shard that is left out was withdrawn, and is fetched again when it is named again. */
  want(shards: ReadonlySet<number>): void;
  close(): void;
}

export interface TileQueueOptions {
  readonly timing: Pick<Timing, 'after'>;
  readonly fetch: (shard: number, signal: AbortSignal) => Promise<Uint8Array>;
  readonly arrived: (shard: number, bytes: Uint8Array) => void;
  readonly failed: (shard: number, error: unknown) => void;
  readonly atOnce?: number;
}

const FIRST_BACKOFF_MS = 1_000;
const MAX_BACKOFF_MS = 30_000;

export function createTileQueue({ timing, fetch, arrived, failed, atOnce = 6 }: TileQueueOptions): TileQueue {
  const wanted = new Set<number>();
  const waiting = new Set<number>();
  const stop = new AbortController();
  let running = 0;
  let backoffMs = FIRST_BACKOFF_MS;
  let isBackingOff = false;
  let cancelBackoff = (): void => {};

  async function load(shard: number): Promise<void> {
    running += 1;
    try {
      const bytes = await fetch(shard, stop.signal);
      backoffMs = FIRST_BACKOFF_MS;
      if (!stop.signal.aborted) arrived(shard, bytes);
    } catch (error) {
      // A withdrawn result is not retried.
      if (!stop.signal.aborted && wanted.has(shard)) {
        waiting.add(shard);
        backOff();
        failed(shard, error);
      }
    } finally {
      running -= 1;
      pump();
    }
  }

  /** Concurrent requests fail together, so they share one backoff. */
  function backOff(): void {
    if (isBackingOff) return;
    isBackingOff = true;
    cancelBackoff = timing.after(backoffMs, () => {
      isBackingOff = false;
      pump();
    });
    backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS);
  }

  function pump(): void {
    if (isBackingOff) return;
    while (running < atOnce && !stop.signal.aborted) {
      const [shard] = waiting;
      if (shard === undefined) return;
      waiting.delete(shard);
      void load(shard);
    }
  }

  return {
    want(shards) {
      for (const shard of wanted) {
        if (shards.has(shard)) continue;
        wanted.delete(shard);
        waiting.delete(shard);
      }
      for (const shard of shards) {
        if (wanted.has(shard)) continue;
        wanted.add(shard);
        waiting.add(shard);
      }
      pump();
    },
    close() {
      stop.abort();
      cancelBackoff();
      waiting.clear();
    },
  };
}
