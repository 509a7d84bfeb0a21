import dns, { type LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';

/**
 * Resolves each host once, and again after a failure. A build opens dozens of connections within a second. Some resolvers drop queries
 * of such a burst, and the C library repeats a query only after five seconds.
 */
export function sharedLookup(): LookupFunction {
  const known = new Map<string, Promise<LookupAddress[]>>();
  return (host, options, callback) => {
    const found = known.get(host) ?? dns.promises.lookup(host, { ...options, all: true });
    known.set(host, found);
    found.then(
      (addresses) => (options.all === true ? callback(null, addresses) : callback(null, addresses[0]?.address ?? '', addresses[0]?.family)),
      (error: Error) => {
        known.delete(host);
        callback(error, []);
      },
    );
  };
}
