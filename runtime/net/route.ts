import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { connect, isIP, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';

import { type AddressScope, isWithin, scopeOf } from './address-scope.ts';
import { proxyFor, type ProxySettings } from './proxy.ts';

/** Decides whether and how a `host:port` that a tenant has named is reached. */

/** The machine's network, which tests replace. */
export interface Network {
  resolve(host: string): Promise<readonly string[]>;
  /** Connects to one of the addresses. The signal destroys the socket. */
  connect(addresses: readonly string[], port: number, signal: AbortSignal): Promise<Socket>;
  ownAddresses(): readonly string[];
}

export const machineNetwork: Network = {
  resolve: async (host) => (await lookup(host, { all: true })).map(({ address }) => address),
  async connect(addresses, port, signal) {
    const found = addresses.map((address) => ({ address, family: isIP(address) }));
    // Node tries the addresses in turn. The name is a placeholder: nothing is resolved a second time.
    const options = { host: 'checked.invalid', port, autoSelectFamily: true, allowHalfOpen: true, noDelay: true, signal };
    const socket = connect({ ...options, lookup: (_name, _options, done) => process.nextTick(done, null, found) });
    await once(socket, 'connect');
    return socket;
  },
  ownAddresses: () => Object.values(networkInterfaces()).flatMap((addresses = []) => addresses.map(({ address }) => address)),
};

export interface NetworkPolicy {
  /** The most internal scope (public, private, local) allowed for the addresses of this `host:port`; null if the host is forbidden. */
  scopeFor(target: string): AddressScope | null;
  /** The machine's own proxy. Left out: connections are direct. */
  readonly upstream?: ProxySettings | undefined;
}

export type Refusal =
  | { readonly kind: 'host'; readonly target: string }
  | { readonly kind: 'address'; readonly target: string; readonly scope: AddressScope };

/** A server that a tenant has named. `scope` is the most internal one allowed, and `refusal` makes the error for a forbidden address. */
export interface Endpoint {
  readonly url: URL;
  readonly target: string;
  readonly scope: AddressScope;
  readonly refusal: (isLocal: boolean) => Error;
}

export type NetworkRoute =
  | { readonly kind: 'direct'; readonly addresses: readonly string[]; readonly port: number }
  | { readonly kind: 'upstream'; readonly proxy: URL };

/** An address without the brackets that URLs put around IPv6. */
export function bare(host: string): string {
  return host.replace(/^\[(.*)\]$/, '$1');
}

/** @throws if the name cannot be resolved */
export async function findRoute(
  target: string,
  scheme: 'http' | 'https',
  policy: NetworkPolicy,
  network: Network,
): Promise<NetworkRoute | Refusal> {
  // The name is checked first, because a DNS query can carry data out too.
  const limit = policy.scopeFor(target);
  if (limit === null) return { kind: 'host', target };
  const colon = target.lastIndexOf(':');
  const host = target.slice(0, colon);
  const port = target.slice(colon + 1);
  const proxy = policy.upstream && proxyFor(new URL(`${scheme}://${target}`), policy.upstream);
  const upstream = proxy === undefined ? null : ({ kind: 'upstream', proxy: new URL(proxy) } as const);
  if (upstream !== null && limit === 'local') return upstream;
  const resolving = isIP(bare(host)) === 0 ? network.resolve(host) : Promise.resolve([bare(host)]);
  // Behind a proxy, outside names often resolve only there.
  const addresses = await (upstream === null ? resolving : resolving.catch(() => []));
  const own = network.ownAddresses();
  const scope = addresses.map((address) => scopeOf(address, own)).find((each) => !isWithin(each, limit));
  if (scope !== undefined) return { kind: 'address', target, scope };
  return upstream ?? { kind: 'direct', addresses, port: Number(port) };
}
