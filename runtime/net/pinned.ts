import type { Agent } from 'node:https';

import type { Dispatcher } from 'undici';

import { GridError } from '#runtime/errors.ts';

import { parsePins } from './pin.ts';
import { openPinnedSocket, type Trust } from './pinned-socket.ts';

/**
 * The origins that this process trusts by a certificate pin. Reach a grid with `pinnedFetch`, `openWebSocket` or `pinnedAgent`; a plain `fetch`
 * refuses its automatic certificate. Other origins, such as S3 in a signed URL, are verified against the system's authorities.
 *
 * Every command loads this folder, so it loads Node's HTTP, TLS and crypto modules only when it uses them.
 */

interface PinnedOrigin {
  readonly origin: URL;
  readonly trust: Trust;
  agent?: Agent;
  pool?: Agent;
  dispatcher?: Promise<Dispatcher>;
}

/** The options of an agent that reuses connections. Node's servers close an idle one after five seconds. */
export const POOL = { keepAlive: true, timeout: 4_000 } as const;

const pinned = new Map<string, PinnedOrigin>();

/**
 * From now on, connections of this process to these origins accept only a server with a key of `pin`. An undefined pin changes nothing.
 *
 * @throws GridError BAD_CONFIGURATION if the pin is malformed, BAD_URL if a URL is not https
 */
export function pinOrigins(urls: readonly string[], pin: string | undefined, { orAuthorities = false } = {}): void {
  if (pin === undefined) return;
  const trust = { pins: parsePins(pin), orAuthorities };
  for (const url of urls) {
    const origin = new URL(new URL(url).origin);
    if (origin.protocol !== 'https:')
      throw new GridError('BAD_URL', `${origin.origin} is not encrypted, so its certificate cannot be pinned`, {
        path: '--url',
        fix: 'use the https:// URL, or give `none` as the pin',
      });
    // An unchanged entry keeps its open connections.
    if (JSON.stringify(pinned.get(origin.host)?.trust) !== JSON.stringify(trust)) pinned.set(origin.host, { origin, trust });
  }
}

function entryOf({ protocol, host }: URL): PinnedOrigin | undefined {
  return protocol === 'https:' || protocol === 'wss:' ? pinned.get(host) : undefined;
}

/** The `agent` for `https.request`, `ws` and socket.io; undefined if the URL's origin is not pinned. */
export function pinnedAgent(url: URL, kind: 'agent' | 'pool' = 'agent'): Agent | undefined {
  const entry = entryOf(url);
  if (entry === undefined) return undefined;
  entry[kind] ??= Object.assign(new (process.getBuiltinModule('node:https').Agent)(kind === 'pool' ? POOL : {}), {
    createConnection(_options: unknown, done: (error: unknown, socket?: unknown) => void): undefined {
      openPinnedSocket(entry.origin, entry.trust).then((socket) => done(null, socket), done);
    },
  });
  return entry[kind];
}

/** The dispatcher for undici; undefined if the URL's origin is not pinned. */
export function pinnedDispatcher(url: URL): Promise<Dispatcher> | undefined {
  const entry = entryOf(url);
  return entry && (entry.dispatcher ??= createDispatcher(entry));
}

/** `fetch` that applies the pin of the URL's origin, if it has one. */
export async function pinnedFetch(url: URL | string, init: RequestInit = {}): Promise<Response> {
  const dispatcher = pinnedDispatcher(new URL(url));
  if (dispatcher === undefined) return fetch(url, init);
  // Node's `fetch` takes a dispatcher of the undici package, but is typed with its own copy of undici's declarations.
  const withDispatcher: object = { ...init, dispatcher: await dispatcher };
  return fetch(url, withDispatcher);
}

async function createDispatcher({ origin, trust }: PinnedOrigin): Promise<Dispatcher> {
  // Loaded on first use, so that commands without a pin start faster. A pool has one origin, so a redirect cannot leave it.
  const { Pool } = await import('undici');
  return new Pool(origin, {
    connect(_options, done) {
      openPinnedSocket(origin, trust).then(
        (socket) => done(null, socket),
        (error: Error) => done(error, null),
      );
    },
  });
}
