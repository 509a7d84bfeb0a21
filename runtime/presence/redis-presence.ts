import type { Redis } from 'ioredis';

import type { Cancellable, Host } from '#runtime/actor/host.ts';
import { messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { Presence, PresenceEntry, PresenceRenewal } from './presence.ts';
import { FORGOTTEN, presenceScripts, SERVER_TIME } from './redis-scripts.ts';

/**
 * Presence for several coordinators. The entries are in a sorted set in a shared Redis, and each coordinator polls for due entries several
 * times per second. Keyspace notifications are not used, because they arrive seconds late or not at all.
 *
 * A coordinator gets its own due entries at once. It gets another coordinator's entries when they have been due for a while, which means
 * that their owner is dead or stalled. An entry that was delivered but not confirmed is delivered again.
 *
 * Redis can lose its data by a restart, a flush or a failover. So each coordinator keeps a copy of its own entries, and Redis holds a
 * marker with a random value.
 *
 *   in step   connected, and the marker is the known one: Redis decides what is due
 *   away      disconnected or refused: the copy decides, with an extra grace period, because other coordinators may see renewals
 *   behind    reconnected, resumed after a stall, or the marker has changed: the copy is restored with its full time to live, so that
 *             nothing expires because of the outage. After a disconnect or data loss the entries from `known` are restored too, for
 *             sessions whose coordinator is gone. Then in step. Other coordinators' entries are not taken for one grace period
 */

export interface RedisPresenceOptions {
  /** From `connectRedis`. The presence takes ownership and closes it. */
  readonly client: Redis;
  readonly host: Host;
  readonly log: Pick<Log, 'info' | 'warn' | 'error'>;
  /** Identifies this run of this coordinator. */
  readonly coordinator: string;
  readonly randomId: () => string;
  /** Returns all entries that should exist, each with a time to live as its grace period. Called when Redis may have lost entries. */
  readonly known: () => Promise<readonly PresenceRenewal[]>;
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
  /** The Lua expression for the time in ms. Default: the server's clock. */
  readonly time?: string;
}

interface Entry {
  token: string;
  ttlMs: number;
  /** By our own clock. */
  deadline: number;
}

/** The maximum number of entries per script call. Redis blocks other clients while a script runs. */
const BATCH = 500;

/** Resolves when the presence has first synchronized with Redis. @throws if Redis refuses a command or is lost meanwhile */
export async function openRedisPresence(options: RedisPresenceOptions): Promise<Presence> {
  const { client, host, log, coordinator, randomId, known } = options;
  const { pollMs = 50, takeOverAfterMs = 1_000, holdMs = 5_000, graceMs = 5_000, stallMs = 1_000, time = SERVER_TIME } = options;
  const { clock, scheduler } = host;
  const redis = presenceScripts(client, time);

  const own = new Map<string, Entry>();
  /** Entries that were removed while Redis was unavailable, and that it still has. */
  const ended = new Map<string, string>();
  let marker = '';
  let state: 'in step' | 'behind' | 'away' = 'behind';
  let mustRebuild = false;
  /** The number of reconnects. */
  let reconnects = 0;
  /** Whether the current failure has already been logged. */
  let isLogged = false;
  let takeOthersFrom = 0;
  let listener: ((due: readonly PresenceEntry[]) => void) | null = null;
  let timer: Cancellable | null = null;
  let closed = false;

  client.on('close', () => {
    if (state !== 'away' && !closed) log.warn({}, 'Redis is unavailable; tracking presence in memory');
    state = 'away';
  });
  client.on('ready', () => {
    state = 'behind';
    // Redis may have restarted from an older snapshot, which has the marker but lacks later entries.
    mustRebuild = true;
    reconnects += 1;
  });

  /** Returns null if Redis is unavailable or fails. The local copy is authoritative until it recovers. */
  async function send(command: () => Promise<unknown>): Promise<unknown> {
    if (state === 'away') return null;
    try {
      return await command();
    } catch (error) {
      failed(error);
      return null;
    }
  }

  function failed(error: unknown): void {
    if (closed) return;
    const message = messageOf(error);
    if (message.includes(FORGOTTEN)) {
      log.warn({}, 'Redis lost its data; rebuilding presence');
      state = 'behind';
      mustRebuild = true;
      return;
    }
    // Log only the message, because the driver's error contains the command's arguments.
    if (client.status === 'ready') {
      if (!isLogged) log.error({ reason: message }, 'presence is out of sync with Redis; tracking it in memory');
      isLogged = true;
      state = 'behind';
    }
  }

  /** Synchronizes Redis with the local copy, and returns whether that succeeded. After a failure it is repeated from the start. */
  async function catchUp(): Promise<boolean> {
    const before = reconnects;
    takeOthersFrom = clock.now() + graceMs;
    const found = String(await redis.adopt(randomId()));
    if (found !== marker) mustRebuild = true;
    marker = found;
    for (const [id, token] of ended) {
      await redis.remove(marker, coordinator, id, token);
      ended.delete(id);
    }
    await restore(coordinator, [...own.keys()], (id) => own.get(id));
    if (mustRebuild) {
      const all = new Map((await known()).map((entry) => [entry.id, entry]));
      for (const id of own.keys()) all.delete(id);
      // Restored without an owner, so that any coordinator can take them after their grace period.
      await restore('', [...all.keys()], (id) => all.get(id));
    }
    // If the connection was lost meanwhile, start over.
    if (state !== 'behind' || reconnects !== before) return false;
    mustRebuild = false;
    isLogged = false;
    state = 'in step';
    return true;
  }

  async function restore(
    owner: string,
    ids: readonly string[],
    find: (id: string) => Omit<PresenceRenewal, 'id'> | undefined,
  ): Promise<void> {
    for (let i = 0; i < ids.length; i += BATCH) {
      // Look up each batch just before sending it, so that entries that were removed or replaced meanwhile are not overwritten.
      const batch = ids.slice(i, i + BATCH).flatMap((id) => {
        const entry = find(id);
        return entry === undefined ? [] : [{ id, token: entry.token, ttlMs: entry.ttlMs }];
      });
      if (batch.length === 0) continue;
      const kept = (await redis.restore(marker, owner, ...batch.flatMap(({ id, token, ttlMs }) => [id, token, ttlMs]))) as number[];
      for (const [at, { id, token }] of batch.entries()) if (owner !== '' && kept[at] === 0) drop(id, token);
    }
  }

  function drop(id: string, token: string): boolean {
    return own.get(id)?.token === token && own.delete(id);
  }

  async function poll(): Promise<void> {
    if (listener === null) return;
    // During the grace period, an unreachable delay excludes other coordinators' entries.
    const takeOverAfter = clock.now() < takeOthersFrom ? Number.MAX_SAFE_INTEGER : takeOverAfterMs;
    const flat = (await redis.take(marker, coordinator, BATCH, takeOverAfter, holdMs)) as string[];
    if (closed) return;
    const due: PresenceEntry[] = [];
    const early: string[] = [];
    for (let i = 0; i + 1 < flat.length; i += 2) {
      const [id, token] = [String(flat[i]), String(flat[i + 1])];
      const entry = own.get(id);
      if (entry?.token === token && entry.deadline > clock.now() + pollMs) early.push(id);
      else due.push({ id, token });
    }
    if (due.length > 0) {
      for (const { id, token } of due) drop(id, token);
      deliver(due);
      await redis.done(marker, coordinator, ...due.flatMap(({ id, token }) => [id, token]));
    }
    // These were due early because the server's clock was set forward. Restore them with their remaining time.
    await restore(coordinator, early, (id) => {
      const entry = own.get(id);
      return entry && { token: entry.token, ttlMs: entry.deadline - clock.now() };
    });
  }

  /** While Redis is unavailable or read-only, delivers the local entries that are overdue by a grace period. */
  function pollMemory(): void {
    const late = clock.now() - graceMs;
    const due: PresenceEntry[] = [];
    for (const [id, { token, deadline }] of own) if (deadline <= late) due.push({ id, token });
    if (due.length === 0 || listener === null) return;
    for (const { id, token } of due) {
      own.delete(id);
      ended.set(id, token);
    }
    deliver(due);
  }

  function deliver(due: readonly PresenceEntry[]): void {
    try {
      listener?.(due);
    } catch (error) {
      log.error({ error }, 'the presence listener failed');
    }
  }

  async function step(planned: number): Promise<void> {
    const lost = clock.now() - planned;
    if (lost >= stallMs) {
      for (const entry of own.values()) entry.deadline += lost;
      if (state === 'in step') state = 'behind';
    }
    try {
      if (state === 'away') return pollMemory();
      if (state === 'behind') {
        if (!(await catchUp())) return;
        log.info({ entries: own.size }, 'presence is in sync with Redis');
      }
      await poll();
    } catch (error) {
      failed(error);
      pollMemory();
    }
  }

  function schedule(): void {
    if (closed) return;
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
    async set(id, token, ttlMs) {
      if (closed) throw new Error('this presence is closed');
      own.set(id, { token, ttlMs: checkedTtl(ttlMs), deadline: clock.now() + ttlMs });
      ended.delete(id);
      await send(() => redis.set(marker, coordinator, id, token, ttlMs));
    },

    async renew(renewals) {
      for (const { ttlMs } of renewals) checkedTtl(ttlMs);
      if (renewals.length === 0) return [];
      // While the copy is being restored, Redis does not have all entries yet.
      const isSynchronized = state === 'in step' && !closed;
      const before = renewals.map(({ id }) => own.get(id));
      const answer = isSynchronized
        ? await send(() => redis.renew(marker, coordinator, ...renewals.flatMap((r) => [r.id, r.token, r.ttlMs])))
        : null;
      return renewals.map(({ id, token, ttlMs }, at) => {
        const held = Array.isArray(answer) ? answer[at] === 1 : own.get(id)?.token === token;
        // The entry was removed or replaced during the request, and that change is newer.
        if (own.get(id) !== before[at]) return held && !closed;
        if (held && !closed) own.set(id, { token, ttlMs, deadline: clock.now() + ttlMs });
        else drop(id, token);
        return held && !closed;
      });
    },

    async remove(id, token) {
      if (closed) return false;
      const held = drop(id, token);
      const inStep = state === 'in step';
      const answer = await send(() => redis.remove(marker, coordinator, id, token));
      if (answer === null && held) ended.set(id, token);
      return answer === 1 || (held && (answer === null || !inStep));
    },

    onDue(callback) {
      if (listener !== null) throw new Error('this presence already has a listener');
      listener = callback;
    },

    close() {
      closed = true;
      timer?.cancel();
      timer = null;
      own.clear();
      ended.clear();
      client.disconnect();
    },
  };
}

/** Returns its argument, so that it can be checked before any state changes. */
function checkedTtl(ttlMs: number): number {
  if (!Number.isFinite(ttlMs) || ttlMs <= 0) throw new RangeError(`a time to live is a positive number of milliseconds, not ${ttlMs}`);
  return ttlMs;
}
