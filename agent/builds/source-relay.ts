import type { IncomingMessage, ServerResponse } from 'node:http';
import { pipeline } from 'node:stream/promises';

import type { Dispatcher, Response } from 'undici';

import { limited } from '#agent/bulk/paced.ts';
import type { Handler } from '#agent/network/proxy.ts';
import { MIB } from '#contract/primitives.ts';
import { proxyFor, type ProxySettings } from '#runtime/net/proxy.ts';

import { pageLinks } from './page-links.ts';
import { hasCredentials, type Source } from './sources/source.ts';

/**
 * Serves a source under a made-up host name, and adds its credentials on the way. The credentials never enter the sandbox, where the code of
 * packages runs. That code can read what is below the source's path, and the files that its pages list. The same host and login may
 * serve other teams' archives, which stay out of reach.
 */

const MAX_REDIRECTS = 5;
const MAX_PAGE_BYTES = 128 * MIB;
const REQUEST_HEADERS = ['accept', 'user-agent'];
const RESPONSE_HEADERS = ['content-type', 'content-range', 'accept-ranges', 'docker-content-digest'];
const PACKAGE_FILE = /\.(whl|whl\.metadata|tar\.gz|tar\.bz2|tgz|zip|conda)$/;

type Body = AsyncIterable<Uint8Array>;

export interface RelayOptions {
  readonly source: Source;
  /** The origin under which the sandbox reaches the source. */
  readonly alias: string;
  /** Whether its pages link to its files, as those of Python indexes and npm registries do. */
  readonly hasLinks: boolean;
  readonly proxy: ProxySettings | undefined;
  readonly authorities: readonly string[];
}

function decodedPath(pathname: string): string {
  return pathname.replaceAll(/%([0-9a-f]{2})/gi, (_, hex: string) => String.fromCodePoint(Number.parseInt(hex, 16)));
}

/**
 * Below `/-/`, an npm registry has its archives and its API for accounts and tokens.
 *
 * @param linked the decoded paths of the files that relayed pages have listed
 */
export function mayRelay({ url }: Source, pathname: string, linked: ReadonlySet<string> = new Set()): boolean {
  const decoded = decodedPath(pathname);
  if (/(^|\/)\.\.|[;\\%]/.test(decoded)) return false;
  const base = url.pathname.replace(/\/$/, '');
  const isBelow = `${pathname}/`.startsWith(`${base}/`);
  if (PACKAGE_FILE.test(decoded)) return isBelow || linked.has(decoded.replace(/\.metadata$/, ''));
  return isBelow && !decoded.slice(decodeURIComponent(base).length).includes('/-/');
}

export function createRelay(options: RelayOptions): Handler {
  const { source, alias, hasLinks } = options;
  const { url: base, token = '', tokenAt = 0 } = source;
  const linked = new Set<string>();
  return async (request, response, { path, note, paced }) => {
    const [pathname = ''] = path.split('?');
    if ((request.method !== 'GET' && request.method !== 'HEAD') || !mayRelay(source, pathname, linked)) {
      note(`a request to ${base.host} was refused: a build may only download the packages of its source there`);
      return void response.writeHead(403).end();
    }
    const left = new AbortController();
    response.once('close', () => left.abort());
    const dispatchers: Dispatcher[] = [];
    try {
      const url = new URL(base.origin + path.slice(0, tokenAt) + token + path.slice(tokenAt));
      const reply = await fetchSource(url, request, options, { signal: left.signal, dispatchers });
      if (reply.status === 401) note(`${base.host} refused the builder’s credentials`);
      const body = limited(paced, 'download', reply.body ?? []);
      if (!hasLinks || !isPage(reply, request)) return await sendFile(reply, body, response, source);
      const [page, type] = [await readPage(body, base.origin, alias), reply.headers.get('content-type') ?? ''];
      for (const link of pageLinks(page, type)) {
        const target = URL.parse(link, alias + pathname);
        if (target?.origin === alias) linked.add(decodedPath(target.pathname));
      }
      response.writeHead(200, { 'content-type': type }).end(page);
    } catch (error) {
      const { cause, name } = error as Error & { cause?: NodeJS.ErrnoException };
      if (!left.signal.aborted) note(`cannot reach ${base.host}: ${cause?.code ?? name}`);
      if (response.headersSent) response.destroy();
      else response.writeHead(502).end();
    } finally {
      await Promise.all(dispatchers.map((dispatcher) => dispatcher.destroy()));
    }
  };
}

/** Follows redirects, as to a storage service, and sends the credentials only to the source's own origin. */
async function fetchSource(
  first: URL,
  { method = 'GET', headers: given }: IncomingMessage,
  { source, proxy: settings, authorities }: RelayOptions,
  { signal, dispatchers }: { readonly signal: AbortSignal; readonly dispatchers: Dispatcher[] },
): Promise<Response> {
  const { Agent, fetch, ProxyAgent } = await import('undici');
  const tls = { ca: [...authorities] };
  const headers = Object.fromEntries(REQUEST_HEADERS.flatMap((name) => (typeof given[name] === 'string' ? [[name, given[name]]] : [])));
  // Never a range of a page: `readPage` removes credentials only from a whole one.
  if (PACKAGE_FILE.test(first.pathname)) Object.assign(headers, { 'accept-encoding': 'identity' }, given.range && { range: given.range });
  for (let [url, hops] = [first, 0]; ; hops++) {
    const proxy = settings && proxyFor(url, settings);
    const dispatcher = proxy === undefined ? new Agent({ connect: tls }) : new ProxyAgent({ uri: proxy, requestTls: tls, proxyTls: tls });
    dispatchers.push(dispatcher);
    const { authorization } = url.origin === source.url.origin ? source : {};
    const reply = await fetch(url, {
      method,
      headers: { ...headers, ...(authorization && { authorization }) },
      redirect: 'manual',
      dispatcher,
      signal,
    });
    const location = reply.headers.get('location');
    if (location === null || reply.status < 300 || reply.status > 399 || hops === MAX_REDIRECTS) return reply;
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

async function sendFile({ status, ok, headers }: Response, body: Body, response: ServerResponse, source: Source): Promise<void> {
  // An error page may quote the request with its credentials.
  if (!ok && hasCredentials(source)) return void response.writeHead(status).end();
  // `fetch` has decompressed an encoded body.
  const names = headers.has('content-encoding') ? RESPONSE_HEADERS : [...RESPONSE_HEADERS, 'content-length'];
  response.writeHead(status, Object.fromEntries(names.flatMap((name) => (headers.has(name) ? [[name, headers.get(name) ?? '']] : []))));
  await pipeline(body, response);
}
