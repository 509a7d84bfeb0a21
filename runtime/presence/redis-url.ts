import { unescape } from 'node:querystring';

import type { RedisOptions } from 'ioredis';

import { GridError } from '#runtime/errors.ts';

const SENTINEL_PORT = '26379';

/**
 * Validates a `REDIS_URL` before connecting: `redis://` or `rediss://` (TLS), a host, and optionally a database number as its path. With
 * `+sentinel` after the scheme, the host is a Sentinel; see `sentinelOptions`.
 * @throws GridError BAD_CONFIGURATION, with path `REDIS_URL`. The message never contains the password.
 */
export function checkRedisUrl(text: string): URL {
  const url = URL.parse(text);
  if (url === null) throw wrong('is not a URL');
  if (!/^rediss?(\+sentinel)?:$/.test(url.protocol)) {
    throw wrong(`starts with "${url.protocol}//", but only redis:// and rediss://, and both with +sentinel, are supported`);
  }
  if (url.hostname === '') throw wrong('names no host');
  if (!/^\/?\d{0,4}$/.test(url.pathname)) throw wrong('has a path that is not the number of a database');
  sentinelOptions(url);
  return url;
}

/**
 * The client's options for `redis+sentinel://[user:password@]host[:port][/database]?master=NAME[&sentinel=host:port]…[&sentinelPassword=…]`.
 * User and password are those of the Redis servers. Null for another scheme.
 */
export function sentinelOptions(url: URL): Omit<RedisOptions, 'replyMapping'> | null {
  if (!url.protocol.endsWith('+sentinel:')) return null;
  const { searchParams: query } = url;
  const name = query.get('master');
  if (name === null || name === '') throw wrong('names no master: end it with ?master=NAME');
  const sentinels = [url.host, ...query.getAll('sentinel')].map((text) => {
    const { hostname = '', port = '' } = URL.parse(`redis://${text}`) ?? {};
    if (hostname === '') throw wrong('has a sentinel that is not like host:26379');
    return { host: hostname.replaceAll(/[[\]]/g, ''), port: Number(port || SENTINEL_PORT) };
  });
  const secrets = { username: unescape(url.username), password: unescape(url.password), sentinelPassword: query.get('sentinelPassword') };
  return {
    name,
    sentinels,
    db: Number(url.pathname.slice(1)),
    ...Object.fromEntries(Object.entries(secrets).filter(([, value]) => value)),
    ...(url.protocol.startsWith('rediss') && { tls: {}, sentinelTLS: {}, enableTLSForSentinelMode: true }),
  };
}

/** `host:port/database` of a validated URL. It identifies the server and contains no secret. */
export function redisServerName(url: URL): string {
  const usual = url.protocol.endsWith('+sentinel:') ? SENTINEL_PORT : '6379';
  return `${url.hostname}:${url.port || usual}/${url.pathname.replace(/^\//, '') || '0'}`;
}

function wrong(what: string): GridError {
  return new GridError('BAD_CONFIGURATION', `REDIS_URL ${what}.`, {
    path: 'REDIS_URL',
    fix: 'Set REDIS_URL to something like redis://user:password@host:6379/0, or leave it out when there is one coordinator only.',
  });
}
