import { open } from 'node:fs/promises';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { pipeline } from 'node:stream/promises';
import { createSecureContext } from 'node:tls';

import type { Dispatcher, Response } from 'undici';

import { throttled } from '#agent/bulk/paced.ts';
import type { BuildCache } from '#agent/bundle/build-cache.ts';
import type { Handler } from '#agent/network/proxy.ts';
import { MIB } from '#contract/primitives.ts';
import { proxyFor, type ProxySettings } from '#runtime/net/proxy.ts';

import { pageLinks } from './page-links.ts';
import { sharedLookup } from './shared-lookup.ts';
import { hasCredentials, type PackageSource } from './sources/source.ts';

/**
 * Serves a source under a made-up host name, and adds its credentials on the way. The credentials never enter the sandbox, where the code
 * of packages runs. That code can read what is below the source's path, and the files that its pages list. The same host and login may
 * serve other teams' archives, which stay out of reach. A file with a known SHA-256 is downloaded once for the tenant's builds.
 */

const MAX_REDIRECTS = 5;
const MAX_PAGE_BYTES = 128 * MIB;
const REQUEST_HEADERS = ['accept', 'user-agent'];
const RESPONSE_HEADERS = ['content-type', 'content-range', 'accept-ranges', 'docker-content-digest'];
/** uv's cache lasts for one build, whose later steps need not ask again. */
const CACHEABLE_HEADERS = { 'cache-control': 'max-age=86400' };
const PACKAGE_FILE = /\.(whl|whl\.metadata|tar\.gz|tar\.bz2|tgz|zip|conda)$/;

type Body = AsyncIterable<Uint8Array>;

export interface RelayOptions {
  readonly source: PackageSource;
  /** The origin under which the sandbox reaches the source. */
  readonly alias: string;
  /** Whether the source's pages link to its files, as those of Python indexes and npm registries do. */
  readonly hasLinks: boolean;
  readonly proxy: ProxySettings | undefined;
  readonly authorities: readonly string[];
  /** The sandbox can reach the source too, and is sent there for whatever is not a plain download. */
  readonly isOptional?: boolean;
  /** Another relayed host, to which its pages link. */
  readonly files?: { readonly origin: string; readonly alias: string } | undefined;
  /** `hashes` has the SHA-256 of files by their decoded address in the sandbox. The relay adds those that pages list. */
  readonly downloads?: { readonly cache: BuildCache; readonly hashes: Map<string, string> } | undefined;
}

export function decodedPath(pathname: string): string {
  return pathname.replaceAll(/%([0-9a-f]{2})/gi, (_, hex: string) => String.fromCodePoint(Number.parseInt(hex, 16)));
}

/**
 * Below `/-/`, an npm registry has its archives and its API for accounts and tokens.
 *
 * @param linked the decoded paths of the files that relayed pages have listed
 */
export function mayRelay({ url }: PackageSource, pathname: string, linked: ReadonlySet<string> = new Set()): boolean {
  const decoded = decodedPath(pathname);
  if (/(^|\/)\.\.|[;\\%]/.test(decoded)) return false;
  const base = url.pathname.replace(/\/$/, '');
  const isBelow = `${pathname}/`.startsWith(`${base}/`);
  if (PACKAGE_FILE.test(decoded)) return isBelow || linked.has(decoded.replace(/\.metadata$/, ''));
  return isBelow && !decoded.slice(decodeURIComponent(base).length).includes('/-/');
}

export function createRelay(options: RelayOptions): Handler {
  const { source, alias, hasLinks, isOptional = false, files, downloads } = options;
  const { url: base, token = '', tokenAt = 0 } = source;
  const linked = new Set<string>();
  /** uv installs with an empty cache, and asks again for the pages that it has resolved with. */
  const pages = new Map<string, { readonly type: string; readonly page: string }>();
  let pageBytes = 0;
  const dispatchers = new Map<string | undefined, Dispatcher>();
  return async (request, response, { path, note, paced }) => {
    const [pathname = ''] = path.split('?');
    if ((request.method !== 'GET' && request.method !== 'HEAD') || !(isOptional || mayRelay(source, pathname, linked))) {
      note(`a request to ${base.host} was refused: a build may only download the packages of its source there`);
      return void response.writeHead(403).end();
    }
    const pageKey = `${request.headers.accept} ${path}`;
    const known = pages.get(pageKey);
    if (known) return void response.writeHead(200, { ...CACHEABLE_HEADERS, 'content-type': known.type }).end(known.page);
    const clientClosed = new AbortController();
    response.once('close', () => clientClosed.abort());
    const redirect = (): void => void response.writeHead(307, { location: base.origin + path }).end();
    try {
      const isWhole = request.method === 'GET' && request.headers.range === undefined && PACKAGE_FILE.test(pathname);
      const sha256 = isWhole ? downloads?.hashes.get(decodedPath(alias + pathname)) : undefined;
      const found = sha256 && (await downloads?.cache.find(sha256));
      await using cachedFile = found ? await open(found).catch(() => null) : null;
      if (cachedFile) response.writeHead(200, { ...CACHEABLE_HEADERS, 'content-length': (await cachedFile.stat()).size });
      if (cachedFile) return await pipeline(cachedFile.createReadStream({ highWaterMark: MIB }), response);
      const url = new URL(base.origin + path.slice(0, tokenAt) + token + path.slice(tokenAt));
      const reply = await fetchSource(url, request, options, { signal: clientClosed.signal, dispatchers });
      if (isOptional && !reply.ok && reply.status !== 404) return redirect();
      if (reply.status === 401) note(`${base.host} refused the builder’s credentials`);
      const body = throttled(paced, 'download', reply.body ?? []);
      if (sha256 && downloads) return await sendFile(reply, downloads.cache.keeping(sha256, body), response, source);
      if (!hasLinks || !isPage(reply, request)) return await sendFile(reply, body, response, source);
      const text = await readPage(body, base.origin, alias);
      const type = reply.headers.get('content-type') ?? '';
      const page = files === undefined ? text : text.replaceAll(`${files.origin}/`, `${files.alias}/`);
      for (const link of pageLinks(page, type)) {
        const target = URL.parse(link, alias + pathname);
        if (target?.origin === alias) linked.add(decodedPath(target.pathname));
        const listed = /#sha256=([0-9a-f]{64})$/.exec(link)?.[1];
        if (target && listed) downloads?.hashes.set(decodedPath(target.origin + target.pathname), listed);
      }
      if (downloads && (pageBytes += pageKey.length + page.length) <= MAX_PAGE_BYTES) pages.set(pageKey, { type, page });
      response.writeHead(200, { ...CACHEABLE_HEADERS, 'content-type': type }).end(page);
    } catch (error) {
      if (isOptional && !response.headersSent) return redirect();
      const { cause, code, name } = error as NodeJS.ErrnoException & { cause?: NodeJS.ErrnoException };
      if (!clientClosed.signal.aborted) note(`cannot reach ${base.host}: ${cause?.code ?? code ?? name}`);
      if (response.headersSent) response.destroy();
      else response.writeHead(502).end();
    }
  };
}

/**
 * Follows redirects, as to a storage service, and sends the credentials only to the source's own origin. Idle connections close by
 * themselves.
 */
async function fetchSource(
  first: URL,
  { method = 'GET', headers: given }: IncomingMessage,
  { source, proxy: settings, authorities, isOptional }: RelayOptions,
  { signal, dispatchers }: { readonly signal: AbortSignal; readonly dispatchers: Map<string | undefined, Dispatcher> },
): Promise<Response> {
  const { Agent, fetch, ProxyAgent } = await import('undici');
  const headers = Object.fromEntries(REQUEST_HEADERS.flatMap((name) => (typeof given[name] === 'string' ? [[name, given[name]]] : [])));
  // Ranges are passed on only for package files, because `readPage` needs a whole page to remove its credentials.
  if (PACKAGE_FILE.test(first.pathname)) Object.assign(headers, { 'accept-encoding': 'identity' }, given.range && { range: given.range });
  for (let url = first, hops = 0; ; hops++) {
    const proxy = settings && proxyFor(url, settings);
    let dispatcher = dispatchers.get(proxy);
    if (dispatcher === undefined) {
      // With HTTP/2, all downloads from a host would share one connection and its flow control.
      const tls = { secureContext: createSecureContext({ ca: [...authorities] }), lookup: sharedLookup(), allowH2: false };
      dispatcher = proxy === undefined ? new Agent({ connect: tls }) : new ProxyAgent({ uri: proxy, requestTls: tls, proxyTls: tls });
      dispatchers.set(proxy, dispatcher);
    }
    const { authorization } = url.origin === source.url.origin ? source : {};
    const reply = await fetch(url, {
      method,
      headers: { ...headers, ...(authorization && { authorization }) },
      redirect: 'manual',
      dispatcher,
      signal,
    });
    const location = reply.headers.get('location');
    if (isOptional || location === null || reply.status < 300 || reply.status > 399 || hops === MAX_REDIRECTS) return reply;
    await reply.body?.cancel();
    url = new URL(location, url);
  }
}

function isPage({ status, headers, url }: Response, { method }: IncomingMessage): boolean {
  return (
    method === 'GET' && status === 200 && /html|json/.test(headers.get('content-type') ?? '') && !PACKAGE_FILE.test(new URL(url).pathname)
  );
}

/** Makes the page's links to the source lead through the relay. Some indexes repeat the credentials in their links. */
async function readPage(body: Body, origin: string, alias: string): Promise<string> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of body) {
    if ((size += chunk.length) > MAX_PAGE_BYTES) throw new RangeError('the page is too large');
    chunks.push(chunk);
  }
  const { host, protocol } = new URL(origin);
  const links = new RegExp(
    `https?://(?:[^/@"\\s]*@)?${host.replaceAll(/[.[\]]/g, '\\$&')}(?::${protocol === 'https:' ? 443 : 80})?(?=/)`,
    'g',
  );
  return Buffer.concat(chunks).toString().replaceAll(links, alias);
}

async function sendFile({ status, ok, headers }: Response, body: Body, response: ServerResponse, source: PackageSource): Promise<void> {
  // An error page may quote the request with its credentials.
  if (!ok && hasCredentials(source)) return void response.writeHead(status).end();
  // `fetch` has decompressed an encoded body.
  const names = headers.has('content-encoding') ? RESPONSE_HEADERS : [...RESPONSE_HEADERS, 'content-length'];
  const passed = Object.fromEntries(names.flatMap((name) => (headers.has(name) ? [[name, headers.get(name) ?? '']] : [])));
  response.writeHead(status, { ...(ok && CACHEABLE_HEADERS), ...passed });
  await pipeline(body, response);
}
