import { hostname } from 'node:os';

import { enrol, readMembership, writeMembership, type Membership } from '#agent/state/enrol.ts';
import { GridError } from '#runtime/errors.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { pinOrigins } from '#runtime/net/pinned.ts';
import { trustAuthoritiesOf } from '#runtime/net/system-authorities.ts';

import type { AgentOptions } from './agent-options.ts';

/** Rotates through the coordinators, starting with the one that last responded. */
export function coordinatorsOf({ url, more = [] }: Membership): {
  current(): string;
  next(): URL;
  markConnected(): void;
  skipCurrent(): void;
} {
  const all = [url, ...more];
  let currentIndex = 0;
  let lastTriedIndex = -1;
  return {
    current: () => all[currentIndex] ?? url,
    next() {
      // The first try after a disconnect goes to the same coordinator.
      lastTriedIndex = lastTriedIndex < 0 ? currentIndex : (lastTriedIndex + 1) % all.length;
      const address = new URL('/agent', all[lastTriedIndex] ?? url);
      address.protocol = address.protocol === 'https:' ? 'wss:' : 'ws:';
      return address;
    },
    /** The last try has connected, so its coordinator becomes the current one. */
    markConnected() {
      currentIndex = Math.max(lastTriedIndex, 0);
      lastTriedIndex = -1;
    },
    /** The next try goes to another coordinator. */
    skipCurrent() {
      lastTriedIndex = currentIndex;
    },
  };
}

export async function saveAddress(folder: string, current: Membership): Promise<void> {
  if (JSON.stringify(current) !== JSON.stringify(await readMembership(folder))) await writeMembership(folder, current);
}

/**
 * The stored membership with the given address, or a new one from the token. With `checkOnly` the caller saves the address once it has
 * connected, so that a wrong one does not disconnect a working service.
 */
export async function join(
  folder: string,
  key: KeyPair,
  options: Pick<AgentOptions, 'url' | 'more' | 'pin' | 'token' | 'name' | 'checkOnly'>,
): Promise<Membership> {
  const { url, more = [], pin: givenPin, token, name } = options;
  const known = await readMembership(folder);
  const pin = givenPin === 'none' ? undefined : (givenPin ?? known?.pin);
  if (known !== null) {
    const current = { ...known, ...(url !== undefined && { url, more: more.length > 0 ? [...more] : undefined }), pin };
    pinOrigins([current.url, ...(current.more ?? [])], pin);
    trustAuthoritiesOf(current);
    if (options.checkOnly !== true) await saveAddress(folder, current);
    return current;
  }
  if (url === undefined)
    throw new GridError('BAD_URL', `this machine belongs to no grid yet: ${folder} has no grid.json`, {
      path: '--url',
      fix: 'give the address of the grid: --url http://HOST:7070',
    });
  if (token === undefined) {
    throw new GridError('BAD_TOKEN', `this machine is not enrolled yet: ${folder} has no grid.json`, {
      path: '--token',
      fix: 'create a token with `corpgrid tokens create` and pass it with --token',
    });
  }
  pinOrigins([url, ...more], pin);
  trustAuthoritiesOf({ url, pin });
  return enrol({ url, more, pin, token, name: name ?? hostname(), key, folder });
}
