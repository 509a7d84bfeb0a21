import type { Redis } from 'ioredis';

import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { SERVER_TIME } from './redis-scripts.ts';

/**
 * Coordinators that show themselves to each other in Redis. When two of them lose sight of one another, neither can tell whose cable was
 * cut; who is missing here as well is the one that stands still.
 *
 * Beats are counted, not timed: while Redis stands still nobody can beat, and its clock may be set. Each of ours reads all the others'.
 */
export interface NodePresence {
  /** It was seen here, and is not any more. Never true of anybody while Redis does not answer. */
  isAbsent(node: string): boolean;
  close(): void;
}

export interface NodePresenceOptions {
  /** From `connectRedis`. It belongs to the presence from now on, and ends with it. */
  readonly client: Redis;
  readonly host: Host;
  /** Names this coordinator. */
  readonly id: string;
}

const KEY = '{corpgrid:presence}:nodes';
const EVERY_MS = 250;
/** So many beats of ours without one of his. */
const ABSENT_BEATS = 4;
/** What was read longer ago says nothing. */
const STALE_MS = 1_000;
/** After this long without a beat a node is forgotten. */
const FORGET_MS = 600_000;

/** Says that we are here, by the server's clock, and answers when each of the others said so last. */
const BEAT = `
local now = ${SERVER_TIME}
redis.call('ZADD', KEYS[1], now, ARGV[1])
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now - ${FORGET_MS})
return redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')
`;

interface Seen {
  readonly beat: string;
  /** Beats of ours since then. */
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
      const [node, beat] = [String(flat[i]), String(flat[i + 1])];
      const before = nodes.get(node);
      now.set(node, { beat, missed: before?.beat === beat ? before.missed + 1 : 0 });
    }
    nodes = now;
    readAt = clock.now();
  }

  function beat(): void {
    void client
      .eval(BEAT, 1, KEY, id)
      .then((answer) => read(answer as string[]))
      // Redis is away: the leases decide, and afterwards everybody is counted anew.
      .catch(() => {
        nodes = new Map();
      })
      .finally(() => {
        if (!closed) next = scheduler.after(EVERY_MS, beat);
      });
  }
  beat();

  return {
    isAbsent: (node) => clock.now() - readAt <= STALE_MS && (nodes.get(node)?.missed ?? 0) >= ABSENT_BEATS,
    close() {
      closed = true;
      next?.cancel();
      client.disconnect();
    },
  };
}
