import { networkInterfaces } from 'node:os';

import { tlsProblem } from '#runtime/net/pin.ts';

const HERE = new Set(['127.0.0.1', 'localhost', '[::1]']);
const PATIENCE_MS = 1_000;

/** This machine's addresses in its networks. */
export function ownAddresses(): string[] {
  return Object.values(networkInterfaces()).flatMap((all = []) =>
    all.flatMap((one) => (one.internal || one.family !== 'IPv4' ? [] : [one.address])),
  );
}

/**
 * The address under which other machines reach a grid that we know under `url`. Whoever sits beside the coordinator knows it as
 * 127.0.0.1, which is another machine everywhere else.
 *
 * @param answers whether anything answers at an address
 * @returns null when only this machine reaches it
 */
export async function urlForOthers(
  url: string,
  addresses: readonly string[] = ownAddresses(),
  answers: (url: string) => Promise<boolean> = isAnswering,
): Promise<string | null> {
  const known = new URL(url);
  if (!HERE.has(known.hostname)) return url;
  for (const address of addresses) {
    const other = new URL(url);
    other.hostname = address;
    if (await answers(other.origin)) return other.origin;
  }
  return null;
}

function isAnswering(url: string): Promise<boolean> {
  return fetch(url, { method: 'HEAD', signal: AbortSignal.timeout(PATIENCE_MS) }).then(
    () => true,
    // A server whose certificate is not trusted under this address is reachable all the same.
    (error: unknown) => tlsProblem(error, url)?.path === '--pin',
  );
}
