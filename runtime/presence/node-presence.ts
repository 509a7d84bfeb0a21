import type { Redis } from 'ioredis';

import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { SERVER_TIME } from './redis-scripts.ts';

/**
 * Heartbeats of coordinators in Redis. If two coordinators lose contact, neither can tell which one is cut off; the one that is also
 * missing from Redis has failed.
 *
 * Missed heartbeats are counted instead of timed, because none can be written while Redis stalls, and its clock may be changed. Each of our
 * heartbeats also reads all the others.
 */
export interface NodePresence {
  /** Whether the node was seen and has stopped sending heartbeats. Always false while Redis is unavailable. */
  isAbsent(node: string): boolean;
  close(): void;
}

export interface NodePresenceOptions {
  /** From `connectRedis`. The presence takes ownership and closes it. */
  readonly client: Redis;
  readonly host: Host;
  /** This coordinator's id. */
  readonly id: string;
}

const KEY = '{corpgrid:presence}:nodes';
const HEARTBEAT_INTERVAL_MS = 250;
/** A node is absent after this many of our heartbeats without one of its own. */
const MAX_MISSED_HEARTBEATS = 4;
/** A reading older than this is ignored. */
const STALE_MS = 1_000;
/** A node's entry is deleted after this long without a heartbeat. */
const FORGET_MS = 600_000;

/** Records our heartbeat by the server's clock, and returns the last heartbeat of every node. */
const HEARTBEAT = `
local now = ${SERVER_TIME}
redis.call('ZADD', KEYS[1], now, ARGV[1])
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now - ${FORGET_MS})
return redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')
`;

interface Seen {
  readonly heartbeat: string;
  /** The number of our heartbeats since the node's last heartbeat. */
  readonly missed: number;
}

export function watchNodes({ client, host, id }: NodePresenceOptions): NodePresence {
  const { clock, scheduler } = host;
  let nodes: ReadonlyMap<string, Seen> = new Map();
  let readAt = Number.NEGATIVE_INFINITY;
  let next: Cancellable | null = null;
  let closed = false;

  function read(flat: readonly string[]): void {
    const now = new Map<string, Seen>();
    for (let i = 0; i + 1 < flat.length; i += 2) {
      const node = String(flat[i]);
      const heartbeat = String(flat[i + 1]);
      const before = nodes.get(node);
      now.set(node, { heartbeat, missed: before?.heartbeat === heartbeat ? before.missed + 1 : 0 });
    }
    nodes = now;
    readAt = clock.now();
  }

  function heartbeat(): void {
    void client
      .eval(HEARTBEAT, 1, KEY, id)
      .then((answer) => read(answer as string[]))
      // Redis is unavailable, so the leases decide. Counting starts over when it is back.
      .catch(() => {
        nodes = new Map();
      })
      .finally(() => {
        if (!closed) next = scheduler.after(HEARTBEAT_INTERVAL_MS, heartbeat);
      });
  }
  heartbeat();

  return {
    isAbsent: (node) => clock.now() - readAt <= STALE_MS && (nodes.get(node)?.missed ?? 0) >= MAX_MISSED_HEARTBEATS,
    close() {
      closed = true;
      next?.cancel();
      client.disconnect();
    },
  };
}
