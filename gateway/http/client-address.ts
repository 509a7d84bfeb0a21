import type { IncomingHttpHeaders } from 'node:http';
import { BlockList, isIP } from 'node:net';

import { GridError } from '#runtime/errors.ts';

/** The address of a request's client, behind reverse proxies that the operator trusts. */

const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 6 ? 'ipv6' : 'ipv4');

/** Parses addresses and ranges with commas between. @throws GridError BAD_CONFIGURATION */
export function parseTrustedProxies(text: string, name: string): BlockList {
  const trusted = new BlockList();
  for (const entry of text.split(/[\s,]+/).filter(Boolean)) {
    const [, address = '', bits] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(entry) ?? [];
    const allBits = isIP(address) === 6 ? 128 : 32;
    if (isIP(address) === 0 || Number(bits ?? 0) > allBits) {
      throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(entry)} is not an IP address or a range`, {
        path: name,
        fix: 'give the addresses from which your proxies connect, such as 127.0.0.1,10.0.4.0/24',
      });
    }
    trusted.addSubnet(address, Number(bits ?? allBits), familyOf(address));
  }
  return trusted;
}

/** Whether a trusted proxy has forwarded the request. */
export function isForwarded(peer: string, headers: IncomingHttpHeaders, trusted: BlockList | undefined): boolean {
  return headers['x-forwarded-for'] !== undefined && trusted !== undefined && isIP(peer) !== 0 && trusted.check(peer, familyOf(peer));
}

/** Each proxy appends its peer to `X-Forwarded-For`. What comes before the last untrusted address is the client's own claim. */
export function clientAddress(peer: string, headers: IncomingHttpHeaders, trusted: BlockList | undefined): string {
  if (trusted === undefined) return peer;
  let address = peer;
  for (const entry of String(headers['x-forwarded-for'] ?? '')
    .split(',')
    .reverse()) {
    // Some load balancers add the client's port.
    const before = entry.trim().replace(/^\[(.+)\](?::\d+)?$|^([\d.]+):\d+$/, '$1$2');
    if (isIP(address) === 0 || !trusted.check(address, familyOf(address)) || isIP(before) === 0) break;
    address = before;
  }
  return address;
}
