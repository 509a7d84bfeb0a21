import { z } from 'zod';

/**
 * Patterns of `host:port`. A host is a name, an IP address, `*.domain` (every name below it) or `*`; a port is a number or `*`. The
 * canonical form is lower case, has the address as URLs write it, and always has a port. Jobs, tenant policies and agents use this syntax.
 */

export const MAX_HOST_PATTERNS = 64;
const DEFAULT_PORT = '443';
const MAX_LENGTH = 260;
const SYNTAX = /^(\*|(?:\*\.)?[\w.-]+|\[[\da-f:.]+\])(?::(\*|\d{1,5}))?$/i;

/** The canonical form; null if the text is no pattern. Without a port it means 443, except that `*` alone means every port. */
export function canonicalPattern(text: string): string | null {
  const [, host, port = host === '*' ? '*' : DEFAULT_PORT] = (text.length <= MAX_LENGTH && SYNTAX.exec(text)) || [];
  if (host === undefined || (port !== '*' && !(Number(port) >= 1 && Number(port) <= 65_535))) return null;
  const name = host === '*' ? host : canonicalHost(host);
  return name === null ? null : `${name}:${port === '*' ? port : Number(port)}`;
}

function canonicalHost(host: string): string | null {
  const prefix = host.startsWith('*.') ? '*.' : '';
  const url = `http://${host.slice(prefix.length)}`;
  // The URL parser turns every spelling of an address, such as 0x7f.1, into the usual one.
  const name = URL.canParse(url) ? new URL(url).hostname.replace(/\.$/, '') : '';
  if (name.split('.').includes('') || (prefix !== '' && /\.\d+$/.test(name))) return null;
  return prefix + name;
}

export function splitPattern(pattern: string): readonly [host: string, port: string] {
  const colon = pattern.lastIndexOf(':');
  return [pattern.slice(0, colon), pattern.slice(colon + 1)];
}

/** Whether `outer` matches everything that `inner` does. Both are canonical. */
export function covers(outer: string, inner: string): boolean {
  const [host, port] = splitPattern(outer);
  const [innerHost, innerPort] = splitPattern(inner);
  if (port !== '*' && port !== innerPort) return false;
  return host === '*' || host === innerHost || (host.startsWith('*.') && innerHost.endsWith(host.slice(1)));
}

/** The patterns of `wanted` that no pattern of `allowed` covers. */
export function uncovered(wanted: readonly string[], allowed: readonly string[]): string[] {
  return wanted.filter((inner) => !allowed.some((outer) => covers(outer, inner)));
}

/** Whether one of the patterns covers `target` and names its host without a wildcard. */
export function namesHost(patterns: readonly string[], target: string): boolean {
  return patterns.some((pattern) => !pattern.startsWith('*') && covers(pattern, target));
}

/**
 * The most sensitive kind of address that `target` may resolve to; null if `hosts` do not cover it. `namedHosts` are the tenant's, and
 * `ownerHosts` those of the machine's owner. A wildcard reaches only the internet, because a tenant may control what such a name resolves to.
 */
export function scopeFor(
  { hosts, namedHosts, ownerHosts }: Readonly<Record<'hosts' | 'namedHosts' | 'ownerHosts', readonly string[]>>,
  target: string,
): 'public' | 'private' | 'local' | null {
  if (!hosts.some((pattern) => covers(pattern, target))) return null;
  if (!namesHost(namedHosts, target)) return 'public';
  return namesHost(ownerHosts, target) ? 'local' : 'private';
}

/** What an admin or a machine's owner allows. */
export const HostPattern = z
  .string()
  .refine((text) => canonicalPattern(text) !== null, {
    error: 'expected HOST or HOST:PORT without a scheme or a path, such as api.example.com, db.example.com:5432 or *.example.com',
    abort: true,
  })
  .overwrite((text) => canonicalPattern(text) ?? text);

export const HostPatterns = z.array(HostPattern).max(MAX_HOST_PATTERNS);
