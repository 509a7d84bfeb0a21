import { BlockList, isIPv4, isIPv6 } from 'node:net';

/**
 * How far an address is from this machine. `local`: the machine itself and link-local addresses, where clouds serve credentials. `private`:
 * a company's network, and everything else that is not routed on the internet.
 */
export const ADDRESS_SCOPES = ['public', 'private', 'local'] as const;
export type AddressScope = (typeof ADDRESS_SCOPES)[number];

function rangesOf(...ranges: string[]): (address: string) => boolean {
  const list = new BlockList();
  for (const range of ranges) {
    const [network = '', bits] = range.split('/');
    list.addSubnet(network, Number(bits), familyOf(network));
  }
  return (address) => list.check(address, familyOf(address));
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIPv4(address) ? 'ipv4' : 'ipv6';
}

/** The last five are the metadata services of Azure, Alibaba, AWS, Google and Oracle that lie outside the link-local ranges. */
const isLocal = rangesOf(
  '0.0.0.0/8',
  '127.0.0.0/8',
  '169.254.0.0/16',
  '::/96',
  'fe80::/10',
  '168.63.129.16/32',
  '100.100.100.200/32',
  'fd00:ec2::/32',
  'fd20:ce::254/128',
  'fd00:c1::a9fe:a9fe/128',
);
/** From IANA's registries of special-purpose addresses. */
const isPrivate = rangesOf(
  ...'10.0.0.0/8 100.64.0.0/10 172.16.0.0/12 192.0.0.0/24 192.0.2.0/24 192.88.99.0/24 192.168.0.0/16 198.18.0.0/15'.split(' '),
  ...'198.51.100.0/24 203.0.113.0/24 224.0.0.0/3 2001::/23 2001:db8::/32 3fff::/20'.split(' '),
);
const isGlobalUnicast = rangesOf('2000::/3');
/** IPv4-mapped addresses and those of NAT64 end with an IPv4 address. Those of 6to4 have one after their first group. */
const endsWithIPv4 = rangesOf('::ffff:0:0/96', '64:ff9b::/96');
const is6to4 = rangesOf('2002::/16');

/** The IPv4 address that an IPv6 address leads to, or else the address in its canonical form. */
function unwrap(address: string): string {
  if (!isIPv6(address)) return address;
  const canonical = new URL(`http://[${address.replace(/%.*/, '')}]`).hostname.slice(1, -1);
  if (!endsWithIPv4(canonical) && !is6to4(canonical)) return canonical;
  const [head = [], tail = []] = canonical.split('::').map((part) => (part === '' ? [] : part.split(':')));
  const groups = [...head, ...Array.from({ length: 8 - head.length - tail.length }, () => '0'), ...tail];
  const embedded = (is6to4(canonical) ? groups.slice(1, 3) : groups.slice(6)).map((group) => Number.parseInt(group, 16));
  return embedded.flatMap((group) => [group >> 8, group & 0xff]).join('.');
}

/** `own`: the addresses of this machine's interfaces. Text that is no address counts as local. */
export function scopeOf(address: string, own: readonly string[] = []): AddressScope {
  const plain = unwrap(address);
  if ((!isIPv4(plain) && !isIPv6(plain)) || isLocal(plain) || own.some((each) => unwrap(each) === plain)) return 'local';
  return isPrivate(plain) || (isIPv6(plain) && !isGlobalUnicast(plain)) ? 'private' : 'public';
}

export function isWithin(scope: AddressScope, limit: AddressScope): boolean {
  return ADDRESS_SCOPES.indexOf(scope) <= ADDRESS_SCOPES.indexOf(limit);
}
