import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { checkedTtl, type Presence, type PresenceEntry } from './presence.ts';
import { BATCH, OwnEntries, RedisSync, type RedisSyncOptions } from './redis-sync.ts';

/**
 * Presence (expiry timers for leases) for several coordinators. The entries are in a sorted set in a shared Redis, and each coordinator
 * polls for due entries several times per second. Keyspace notifications are not used, because they arrive seconds late or not at all.
 *
 * A coordinator gets its own due entries at once. It gets another coordinator's entries when they have been due for a while, which means
 * that their owner is dead or stalled. An entry that was delivered but not confirmed is delivered again.
 *
 * redis-sync.ts describes what happens while Redis is unavailable, and when it has lost its data.
 */

export interface RedisPresenceOptions extends RedisSyncOptions {
  readonly host: Host;
  /** The polling interval, and so the maximum delay of a notification. */
  readonly pollMs?: number;
  /** How long an entry must be overdue before another coordinator may take it. */
  readonly takeOverAfterMs?: number;
  /** How long a coordinator has to confirm a due entry before another may take it. */
  readonly holdMs?: number;
  /** How long other coordinators' entries are left alone after an outage. */
  readonly graceMs?: number;
  /** A poll this late means that the process stalled. */
  readonly stallMs?: number;
}

/** Resolves when the presence has first synchronized with Redis. @throws if Redis refuses a command or is lost meanwhile */
export async function openRedisPresence(options: RedisPresenceOptions): Promise<Presence> {
  const { clock } = options.host;
  const own = new OwnEntries();
  const redis = new RedisSync(options, own);
  const poller = await startPolling(options, own, redis);

  return {
    async set(id, token, ttlMs) {
      if (redis.isClosed) throw new Error('this presence is closed');
      own.live.set(id, { token, ttlMs: checkedTtl(ttlMs), deadline: clock.now() + ttlMs });
      own.ended.delete(id);
      await redis.send('set', [id, token, ttlMs]);
    },

    async remove(id, token) {
      if (redis.isClosed) return false;
      const wasInLocalCopy = own.drop(id, token);
      const inStep = redis.state === 'in step';
      const answer = await redis.send('remove', [id, token]);
      if (answer === null && wasInLocalCopy) own.ended.set(id, token);
      // The entry existed if Redis has removed it, or if the local copy had it while Redis was unavailable or out of sync.
      return answer === 1 || (wasInLocalCopy && (answer === null || !inStep));
    },

    onDue: poller.listen,

    close() {
      poller.stop();
      own.live.clear();
      own.ended.clear();
      redis.close();
    },
  };
}

interface Poller {
  readonly listen: Presence['onDue'];
  stop(): void;
}

/** Synchronizes with Redis, and from then on delivers the due entries. */
async function startPolling(options: RedisPresenceOptions, own: OwnEntries, redis: RedisSync): Promise<Poller> {
  const { client, host, log, coordinator } = options;
  const { pollMs = 50, takeOverAfterMs = 1_000, holdMs = 5_000, graceMs = 5_000, stallMs = 1_000 } = options;
  const { clock, scheduler } = host;
  let takeOthersFrom = 0;
  let listener: ((due: readonly PresenceEntry[]) => void) | null = null;
  let timer: Cancellable | null = null;

  function catchUp(): Promise<boolean> {
    takeOthersFrom = clock.now() + graceMs;
    return redis.catchUp();
  }

  async function poll(): Promise<void> {
    if (listener === null) return;
    // During the grace period, a practically infinite delay excludes other coordinators' entries.
    const takeOverAfter = clock.now() < takeOthersFrom ? Number.MAX_SAFE_INTEGER : takeOverAfterMs;
    const flat = (await redis.run('take', [BATCH, takeOverAfter, holdMs])) as string[];
    if (redis.isClosed) return;
    const due: PresenceEntry[] = [];
    const early: string[] = [];
    for (let i = 0; i + 1 < flat.length; i += 2) {
      const id = String(flat[i]);
      const token = String(flat[i + 1]);
      const entry = own.live.get(id);
      if (entry?.token === token && entry.deadline > clock.now() + pollMs) early.push(id);
      else due.push({ id, token });
    }
    if (due.length > 0) {
      for (const { id, token } of due) own.drop(id, token);
      deliver(due);
      const fields = due.flatMap(({ id, token }) => [id, token]);
      await redis.run('done', fields);
    }
    // These entries were due early because the server's clock was set forward. Restore them with their remaining time.
    await redis.restore(coordinator, early, (id) => {
      const entry = own.live.get(id);
      return entry && { token: entry.token, ttlMs: entry.deadline - clock.now() };
    });
  }

  /** While Redis is unavailable or read-only, delivers the local entries that are overdue by a grace period. */
  function pollMemory(): void {
    const due = listener === null ? [] : own.takeDue(clock.now() - graceMs);
    if (due.length > 0) deliver(due);
  }

  function deliver(due: readonly PresenceEntry[]): void {
    try {
      listener?.(due);
    } catch (error) {
      log.error({ error }, 'the presence listener failed');
    }
  }

  async function step(planned: number): Promise<void> {
    const lateMs = clock.now() - planned;
    if (lateMs >= stallMs) {
      for (const entry of own.live.values()) entry.deadline += lateMs;
      redis.stalled();
    }
    try {
      if (redis.state === 'away') return pollMemory();
      if (redis.state === 'behind') {
        if (!(await catchUp())) return;
        log.info({ entries: own.live.size }, 'presence is in sync with Redis');
      }
      await poll();
    } catch (error) {
      redis.failed(error);
      pollMemory();
    }
  }

  function schedule(): void {
    if (redis.isClosed) return;
    const planned = clock.now() + pollMs;
    timer = scheduler.after(pollMs, () => {
      timer = null;
      void step(planned).then(schedule);
    });
  }

  try {
    await catchUp();
  } catch (error) {
    client.disconnect();
    throw error;
  }
  schedule();

  return {
    listen(callback) {
      if (listener !== null) throw new Error('this presence already has a listener');
      listener = callback;
    },
    stop() {
      timer?.cancel();
      timer = null;
    },
  };
}
