import { isIPv6 } from 'node:net';

/** Hosts that mean every address of a machine, with the one under which the machine itself reaches such a server. */
const EVERYWHERE: Readonly<Record<string, string>> = { '0.0.0.0': '127.0.0.1', '::': '::1' };

/** The URL of a server that listens on `host`. Where that is every address, `self` names the machine; without it only the machine itself can use the URL. */
export function listenUrl(host: string, port: number, self?: string, scheme: 'http' | 'https' = 'http'): string {
  const here = EVERYWHERE[host];
  const name = here === undefined ? host : (self ?? here);
  return `${scheme}://${isIPv6(name) ? `[${name}]` : name}:${port}`;
}

/** Whether a server that listens on `host` accepts connections from other machines. */
export function isExposed(host: string): boolean {
  return host in EVERYWHERE || !isLoopback(listenUrl(host.replace(/%.*/, ''), 1));
}

/** Whether only the machine itself can use the URL. */
export function isLoopback(url: string): boolean {
  const { hostname } = new URL(url);
  return hostname === 'localhost' || hostname === '[::1]' || /^127\.[\d.]+$/.test(hostname);
}
