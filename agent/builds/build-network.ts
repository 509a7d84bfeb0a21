import { existsSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import type { BuildCache } from '#agent/bundle/build-cache.ts';
import { type Handler, type ProxyOptions, proxyVariables } from '#agent/network/proxy.ts';
import type { Bind } from '#agent/sandbox/process-tree.ts';
import { canonicalPattern, covers, namesHost } from '#contract/jobs/host-pattern.ts';
import type { AddressScope } from '#runtime/net/address-scope.ts';
import { type ProxySettings, readProxySettings } from '#runtime/net/proxy.ts';
import { allAuthorities } from '#runtime/net/system-authorities.ts';

import { createRelay, decodedPath, type RelayOptions } from './source-relay.ts';
import { type BuilderMachine, SettingsError, words } from './sources/settings.ts';
import { type Connection, hasCredentials, type PackageSource } from './sources/source.ts';

/** Where the public sources keep their files. */
const FILE_HOSTS: Readonly<Record<string, string>> = {
  'pypi.org:443': 'files.pythonhosted.org:443',
  'download.pytorch.org:443': 'download-r2.pytorch.org:443',
  'conda.anaconda.org:443': 'binstar-cio-packages-prod.s3.amazonaws.com:443',
};
/** The folders beside `simple` in which the usual layouts of a local Python index keep its files. */
const INDEX_FOLDERS = ['files', 'packages'];
const AUTHORITY_VARIABLES = ['SSL_CERT_FILE', 'REQUESTS_CA_BUNDLE', 'CURL_CA_BUNDLE'];
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[\w+/=\s]+-----END CERTIFICATE-----/g;

/** What the commands of one package manager may reach: the sources that were added, and the hosts of CORPGRID_BUILD_HOSTS. */
export class BuildNetwork {
  /** The machine's certificate authorities and those of the package manager, in PEM form. */
  readonly authorities: readonly string[];
  /** Sources that are folders of the builder. */
  readonly binds: Bind[] = [];
  readonly #proxy: ProxySettings | undefined;
  readonly #hosts: string[];
  readonly #handlers = new Map<string, Handler>();
  /** The real origin behind each made-up origin (`source-N.invalid`), under which the agent relays a source to the sandbox. */
  readonly #origins = new Map<string, string>();
  readonly #downloads: RelayOptions['downloads'];
  #folders = 0;

  /** With `cache`, public sources are relayed too, so that their files can be kept. */
  constructor(machine: BuilderMachine, { proxy, noProxy, authorities }: Connection, cache?: BuildCache) {
    this.#downloads = cache && { cache, hashes: new Map() };
    const { env } = machine;
    const files = [...authorities, ...AUTHORITY_VARIABLES.map((name) => env[name])];
    // Only the certificates are taken, because such a file may also hold a private key.
    const own = files.flatMap((file) => (file ? machine.read(file) : undefined)?.match(CERTIFICATE) ?? []);
    this.authorities = [...new Set([...allAuthorities(), ...own].map((pem) => pem.trim()))];
    this.#proxy = readProxySettings(
      { ...env, ...(proxy && { http_proxy: proxy, https_proxy: proxy }), ...(noProxy && { no_proxy: noProxy }) },
      () => undefined,
    );
    this.#hosts = words(env['CORPGRID_BUILD_HOSTS']).map((text) => {
      const pattern = canonicalPattern(text);
      if (pattern === null) throw new SettingsError('CORPGRID_BUILD_HOSTS has an entry that is not HOST or HOST:PORT');
      return pattern;
    });
  }

  /** Lets commands reach the source, and returns the address under which they find it, without a slash at its end. */
  add(source: PackageSource, { hasLinks = false, isRelayed = hasCredentials(source) } = {}): string {
    const { url } = source;
    if (url.protocol === 'file:') return this.#mount(path.resolve(fileURLToPath(url)));
    const target = `${url.hostname}:${url.port || (url.protocol === 'https:' ? 443 : 80)}`;
    const fileHost = FILE_HOSTS[target];
    if (fileHost !== undefined) this.allow(fileHost);
    if (!isRelayed) this.allow(target);
    // uv knows by the name of PyTorch's index that its status 403 means a missing package.
    const isOptional = !isRelayed && this.#downloads !== undefined && url.hostname !== 'download.pytorch.org';
    const other = isOptional && hasLinks && fileHost !== undefined ? new URL(`https://${fileHost}`) : undefined;
    const files = other && { origin: other.origin, alias: this.#relay({ url: other }, { hasLinks: false, isOptional }) };
    const origin = isRelayed || isOptional ? this.#relay(source, { hasLinks, isOptional, files }) : url.origin;
    return `${origin}${url.pathname}`.replace(/\/$/, '');
  }

  /** Lets the relay keep the file at this address, if it has this hash. */
  expectHash(address: string, sha256: string): void {
    this.#downloads?.hashes.set(decodedPath(address), sha256);
  }

  allow(pattern: string): void {
    this.#hosts.push(canonicalPattern(pattern) ?? pattern);
  }

  #relay(source: PackageSource, how: Pick<RelayOptions, 'hasLinks' | 'isOptional' | 'files'>): string {
    const host = `source-${this.#origins.size + 1}.invalid`;
    const alias = `http://${host}`;
    const relay = createRelay({ source, alias, ...how, downloads: this.#downloads, proxy: this.#proxy, authorities: this.authorities });
    // crane tries TLS first. Its handshake fails quietly, whereas a refusal would be logged.
    for (const port of [80, 443]) this.#handlers.set(`${host}:${port}`, relay);
    this.#origins.set(alias, source.url.origin);
    return alias;
  }

  #mount(folder: string): string {
    const parent = `/corpgrid/sources/${(this.#folders += 1)}`;
    const name = path.basename(folder);
    for (const each of name === 'simple' ? [name, ...INDEX_FOLDERS] : [name]) {
      const source = path.join(path.dirname(folder), each);
      if (existsSync(source)) this.binds.push({ source, target: `${parent}/${each}` });
    }
    return `file://${parent}/${encodeURIComponent(name)}`;
  }

  /** Replaces the made-up hosts in a message. */
  withRealHosts(text: string): string {
    return text.replaceAll(/(https?:\/\/)?(source-\d+\.invalid)/g, (whole, scheme: string | undefined, host: string) => {
      const origin = this.#origins.get(`http://${host}`);
      return origin === undefined ? whole : scheme === undefined ? new URL(origin).host : origin;
    });
  }

  /** The sandbox has no server of its own, so requests for loopback go to the proxy too. */
  get variables(): Record<string, string> {
    return { ...proxyVariables([]), no_proxy: '', NO_PROXY: '' };
  }

  /** `onRefusal` receives the `host:port` of each connection that is refused. */
  proxyOptions(onRefusal: (target: string) => void): Omit<ProxyOptions, 'note'> {
    return {
      upstream: this.#proxy,
      handlers: this.#handlers,
      scopeFor: (target): AddressScope | null => {
        if (target.includes('.invalid:')) return null;
        return namesHost(this.#hosts, target) ? 'local' : this.#hosts.some((pattern) => covers(pattern, target)) ? 'public' : null;
      },
      explain: ({ kind, target }) => {
        onRefusal(target);
        return `${target} was refused: ${kind === 'host' ? 'it is not a package source of this builder' : 'its address is not public'}`;
      },
    };
  }
}
