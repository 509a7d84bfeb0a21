import { networkInterfaces } from 'node:os';

import { tlsProblem } from '#runtime/net/pin.ts';

const LOOPBACK_HOSTS = new Set(['127.0.0.1', 'localhost', '[::1]']);
const TIMEOUT_MS = 1_000;

export const isLoopbackUrl = (url: string): boolean => LOOPBACK_HOSTS.has(URL.parse(url)?.hostname ?? '');

/** This machine's IPv4 addresses, apart from loopback. */
export function ownAddresses(): string[] {
  return Object.values(networkInterfaces()).flatMap((all = []) =>
    all.flatMap((one) => (one.internal || one.family !== 'IPv4' ? [] : [one.address])),
  );
}

/**
 * The URL under which other machines reach the grid at `url`. A loopback host is replaced by one of this machine's network addresses.
 *
 * @param answers whether a server responds at a URL
 * @returns null if only this machine can reach the grid
 */
export async function urlForOthers(
  url: string,
  addresses: readonly string[] = ownAddresses(),
  answers: (url: string) => Promise<boolean> = isAnswering,
): Promise<string | null> {
  if (!isLoopbackUrl(url)) return url;
  for (const address of addresses) {
    const other = new URL(url);
    other.hostname = address;
    if (await answers(other.origin)) return other.origin;
  }
  return null;
}

function isAnswering(url: string): Promise<boolean> {
  return fetch(url, { method: 'HEAD', signal: AbortSignal.timeout(TIMEOUT_MS) }).then(
    () => true,
    // A server whose certificate is not trusted for this address is still reachable.
    (error: unknown) => tlsProblem(error, url)?.path === '--pin',
  );
}
