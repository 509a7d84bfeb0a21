import { isIP } from 'node:net';

import { canonicalPattern, covers, splitPattern } from '#contract/jobs/host-pattern.ts';
import { bare } from '#runtime/net/route.ts';

/** Names get addresses in 198.18.0.0/16, which RFC 2544 reserves for benchmarks. */
const MAX_NAMES = 65_000;
const DNS_HEADER_BYTES = 12;
const TYPE_A = 1;
const NO_ERROR = 0;
const SERVER_FAILURE = 2;
const NO_SUCH_NAME = 3;

/**
 * The addresses that stand for a job's hosts inside one sandbox. Nothing is resolved here, so a lookup carries no data out: the proxy
 * resolves a name when a program connects to its address.
 */
export class HostAddresses {
  /** The lines that /etc/hosts gains. */
  readonly hostsFile: string;
  /** Names below a wildcard are known only when a program asks for them. */
  readonly needsDns: boolean;
  /** The routes, loopback ports and DNS server that direct-connections.pl sets up in the sandbox's network namespace. */
  readonly steps: readonly string[];
  readonly #patterns: readonly string[];
  readonly #addresses = new Map<string, string>();
  readonly #names = new Map<string, string>();
  #lastHostNumber = 0;

  /** `patterns` are canonical. */
  constructor(patterns: readonly string[]) {
    this.#patterns = patterns;
    this.needsDns = patterns.some((pattern) => pattern.startsWith('*'));
    const steps = patterns.map(splitPattern).flatMap(([host, port]) => {
      const address = host === 'localhost' ? '127.0.0.1' : bare(host);
      if (host === '*') return ['route,0.0.0.0,0', 'route,::,0'];
      if (/^(127\.[\d.]+|::1)$/.test(address)) return `loopback,${address},${port === '*' ? 0 : port}`;
      if (isIP(address) !== 0) return `route,${address},${isIP(address) === 4 ? 32 : 128}`;
      if (!host.startsWith('*')) this.#addressOf(host);
      return 'route,198.18.0.0,16';
    });
    this.steps = [...new Set(steps), ...(this.needsDns ? ['dns'] : [])];
    this.hostsFile = Array.from(this.#names, ([address, name]) => `${address} ${name}\n`).join('');
  }

  /** Whether this port of the sandbox's loopback stands for one of the machine's. */
  redirects(port: number): boolean {
    return this.steps.some((step) => step.startsWith('loopback,') && [0, port].includes(Number(step.split(',')[2])));
  }

  /** The `host:port` that a connection to this address means. */
  targetOf(address: string, port: number): string {
    const target = `${this.#names.get(address) ?? (address.includes(':') ? `[${address}]` : address)}:${port}`;
    const isNamedExactly = (each: string): boolean => this.#patterns.some((pattern) => !pattern.startsWith('*') && covers(pattern, each));
    return address === '127.0.0.1' && !isNamedExactly(target) ? `localhost:${port}` : target;
  }

  /** The response to a DNS query (RFC 1035), or null for a malformed one. */
  answer(query: Buffer): Buffer | null {
    const labels: string[] = [];
    let at = DNS_HEADER_BYTES;
    for (let size = query[at]; size; size = query[(at += 1 + size)]) labels.push(query.toString('latin1', at + 1, at + 1 + size));
    if (at + 5 > query.length) return null;
    const name = labels.join('.').toLowerCase();
    const isAllowed =
      canonicalPattern(name) === `${name}:443` &&
      !name.includes('*') &&
      this.#patterns.some((pattern) => covers(pattern, `${name}:${splitPattern(pattern)[1]}`));
    const address = isAllowed ? this.#addressOf(name) : undefined;
    const code = !isAllowed ? NO_SUCH_NAME : address === undefined ? SERVER_FAILURE : NO_ERROR;
    // A pointer to the question's name, the type, the class IN, an hour to live, and the address.
    const record =
      address !== undefined && query.readUInt16BE(at + 1) === TYPE_A
        ? [0xc0, DNS_HEADER_BYTES, 0, TYPE_A, 0, 1, 0, 0, 0x0e, 0x10, 0, 4, ...address.split('.').map(Number)]
        : [];
    // The flags of an authoritative response, and the numbers of questions, answers and other records.
    const header = [0x85, 0x80 | code, 0, 1, 0, record.length > 0 ? 1 : 0, 0, 0, 0, 0];
    return Buffer.from([...query.subarray(0, 2), ...header, ...query.subarray(DNS_HEADER_BYTES, at + 5), ...record]);
  }

  /** An address is never given to a second name, because a program may have kept it. */
  #addressOf(name: string): string | undefined {
    while (!this.#addresses.has(name) && this.#lastHostNumber < MAX_NAMES) {
      this.#lastHostNumber += 1;
      const address = `198.18.${this.#lastHostNumber >> 8}.${this.#lastHostNumber & 0xff}`;
      if (this.#patterns.some((pattern) => pattern.startsWith(`${address}:`))) continue;
      this.#addresses.set(name, address);
      this.#names.set(address, name);
    }
    return this.#addresses.get(name);
  }
}
