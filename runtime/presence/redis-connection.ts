import { isIP } from 'node:net';

import { Redis } from 'ioredis';

import { GridError } from '#runtime/errors.ts';

import { checkRedisUrl, redisServerName, sentinelOptions } from './redis-url.ts';

/** The timeout for commands and for connecting. A healthy Redis replies within a millisecond. */
const TIMEOUT_MS = 2_000;
const RECONNECT_MS = { min: 50, max: 500 };

/**
 * Connects to the Redis at REDIS_URL. The client then reconnects by itself without a limit. While it is disconnected, commands fail at once
 * instead of being queued.
 * @throws GridError BAD_CONFIGURATION for a malformed URL; UNREACHABLE if the server does not respond or refuses authentication. Neither
 * the message nor its cause contains the password.
 */
export async function connectRedis(text: string): Promise<Redis> {
  const url = checkRedisUrl(text);
  let lastError: unknown;
  let hasConnected = false;
  const retryStrategy = (times: number): number | null => (hasConnected ? Math.min(RECONNECT_MS.max, RECONNECT_MS.min * times) : null);
  const options = {
    lazyConnect: true,
    enableOfflineQueue: false,
    autoResendUnfulfilledCommands: false,
    maxRetriesPerRequest: 0,
    connectTimeout: TIMEOUT_MS,
    commandTimeout: TIMEOUT_MS,
    socketTimeout: TIMEOUT_MS,
    retryStrategy,
    // After a failover the connection stays open to what is now a replica; a new one reaches the new primary.
    reconnectOnError: ({ message }: Error) => message.includes('READONLY'),
  };
  const sentinel = sentinelOptions(url);
  // ioredis sends no server name by itself, and a proxy may route by it. TLS allows no address as that name.
  const hasServerName = url.protocol === 'rediss:' && isIP(url.hostname.replaceAll(/[[\]]/g, '')) === 0;
  const client =
    sentinel === null
      ? new Redis(text, { ...options, ...(hasServerName && { tls: { servername: url.hostname } }) })
      : new Redis({
          ...options,
          ...sentinel,
          // Not `failoverDetector`: if it fires while ioredis is already reconnecting, the client closes permanently. A lost connection or a
          // READONLY reply makes the client ask Sentinel again.
          sentinelCommandTimeout: TIMEOUT_MS,
          sentinelRetryStrategy: retryStrategy,
        });
  // Without a listener, every lost connection would be printed. Presence detects the loss by the 'close' event.
  client.on('error', (error) => {
    lastError = error;
  });
  try {
    await client.connect();
    // Checks authentication, because a server that requires a password still accepts the connection.
    await client.ping();
    // A failed SELECT is reported only as an event, and later commands would go to the wrong database.
    if (lastError !== undefined) throw lastError;
    hasConnected = true;
    return client;
  } catch (error) {
    client.disconnect();
    throw unreachable(redisServerName(url), [error, lastError]);
  }
}

const FIXES: readonly (readonly [RegExp, string])[] = [
  [/WRONGPASS|invalid password/, 'The user or the password is wrong: correct it.'],
  [/NOAUTH/, 'The server requires a password: add it, as in redis://:password@host:6379.'],
  [/sentinels are unreachable/, 'No Sentinel names a primary: check their addresses, sentinelPassword and the name in ?master=.'],
  [/ECONNREFUSED/, 'Nothing listens there: start the server, or correct host and port.'],
  [/ENOTFOUND|EAI_AGAIN/, 'The host name is not known: correct it.'],
  [/DB index is out of range/, 'The server has no database of this number: correct it.'],
];

/** Uses only the messages of the driver's errors, because the errors include their command, and AUTH includes the password. */
function unreachable(server: string, errors: readonly unknown[]): GridError {
  const texts = errors.filter((error) => error instanceof Error).map(({ message }) => message);
  const known = FIXES.flatMap(([pattern, fix]) => texts.filter((text) => pattern.test(text)).map((text) => ({ text, fix })))[0];
  const why = known?.text ?? texts[0] ?? 'it does not respond';
  return new GridError('UNREACHABLE', `No connection to Redis at ${server}: ${why}.`, {
    path: 'REDIS_URL',
    fix: `${known?.fix ?? 'Check that the server runs and can be reached from here.'} This concerns REDIS_URL.`,
  });
}
