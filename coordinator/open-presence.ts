import { randomUUID } from 'node:crypto';

import { IDLE_LEASE_MS } from '#actors/device/device.state.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';
import { createInProcessPresence } from '#runtime/presence/in-process-presence.ts';
import { type NodePresence, type NodePresenceOptions, watchNodes } from '#runtime/presence/node-presence.ts';
import type { Presence, PresenceRenewal } from '#runtime/presence/presence.ts';
import { openRedisPresence } from '#runtime/presence/redis-presence.ts';
import type { Store } from '#store/store.ts';

export interface PresenceChoice {
  /** Undefined: in this process, which is enough for one coordinator. */
  readonly redisUrl: string | undefined;
  readonly store: Store;
  readonly host: Host;
  readonly log: Log;
  /** The id of this coordinator process. */
  readonly coordinator: string;
}

/** The library takes several megabytes, and most grids have no Redis. */
const connectRedis = async (url: string) => (await import('#runtime/presence/redis-connection.ts')).connectRedis(url);

/** Opens device presence, seeded with every session that the store lists as connected. @throws GridError for a bad REDIS_URL */
export async function openPresence({ redisUrl, store, host, log, coordinator }: PresenceChoice): Promise<Presence> {
  /** Heartbeats were missed while no coordinator listened, so each device gets the longest lease to report again. */
  async function known(): Promise<readonly PresenceRenewal[]> {
    const devices = await store.listDevices();
    return devices
      .filter(({ state }) => state === 'present' || state === 'draining')
      .map(({ id, sessionEpoch }) => ({ id, token: String(sessionEpoch), ttlMs: IDLE_LEASE_MS }));
  }

  if (redisUrl !== undefined) {
    return openRedisPresence({ client: await connectRedis(redisUrl), host, log, coordinator, randomId: randomUUID, known });
  }
  const presence = createInProcessPresence(host);
  for (const { id, token, ttlMs } of await known()) await presence.set(id, token, ttlMs);
  return presence;
}

/** The presence of coordinators, independent of their links; undefined without Redis. @throws GridError for a bad REDIS_URL */
export async function openNodePresence(
  redisUrl: string | undefined,
  self: Pick<NodePresenceOptions, 'host' | 'id'>,
): Promise<NodePresence | undefined> {
  return redisUrl === undefined ? undefined : watchNodes({ client: await connectRedis(redisUrl), ...self });
}
