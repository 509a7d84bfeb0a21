import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

/**
 * A model hub on loopback that follows Hugging Face's API (https://huggingface.co/docs/hub/api and /rate-limits) and the responses
 * that `huggingface_hub` handles. Files are served by a CDN on another origin.
 */
export interface HubDouble {
  readonly url: string;
  /** By `OWNER/NAME`. */
  readonly repositories: Map<string, Repository>;
  readonly requests: { readonly to: 'hub' | 'cdn'; readonly path: string; readonly authorization?: string; readonly range?: string }[];
  /** The next requests to the hub get a 429, each with these headers. */
  readonly limits: Record<string, string>[];
  close(): Promise<void>;
}

export interface Repository {
  readonly files: Readonly<Record<string, Uint8Array>>;
  /** What the listing describes instead, as if these files had been replaced since. */
  readonly listed?: Readonly<Record<string, Uint8Array>>;
  /** Default: main. */
  readonly revision?: string;
  /** A gated repository can be listed without the token. */
  readonly access?: 'private' | 'gated';
  /** Its new name. */
  readonly movedTo?: string;
}

export const HUB_TOKEN = 'hf_readToken';
const PAGE_SIZE = 3;
const ROUTE = /^(?:\/api\/models)?\/([^/]+\/[^/]+)\/(tree|resolve|blob)\/([^/]+)\/?(.*)$/;

export async function startHubDouble(): Promise<HubDouble> {
  const state = { repositories: new Map<string, Repository>(), requests: [] as HubDouble['requests'], limits: [] as HubDouble['limits'] };
  const blobs = new Map<string, Uint8Array>();
  const record = (to: 'hub' | 'cdn', { url: path = '', headers: { authorization, range } }: IncomingMessage): void =>
    void state.requests.push({ to, path, ...(authorization && { authorization }), ...(range && { range }) });

  const cdn = createServer((request, response) => {
    record('cdn', request);
    const bytes = blobs.get(request.url?.slice(1) ?? '') ?? new Uint8Array();
    const [, first, last] = /^bytes=(\d+)-(\d*)$/.exec(request.headers.range ?? '') ?? [];
    // The real CDN does this for very large files.
    if (first === undefined) return void response.writeHead(400).end();
    const end = Math.min(last ? Number(last) + 1 : Infinity, bytes.length);
    response.writeHead(206, { etag: `"${request.url}"`, 'content-range': `bytes ${first}-${end - 1}/${bytes.length}` });
    response.end(bytes.subarray(Number(first), end));
  });
  const cdnUrl = await listen(cdn);

  function serveHub(request: IncomingMessage, response: ServerResponse): ServerResponse {
    record('hub', request);
    const refuse = (status: number, code?: string): ServerResponse =>
      response.writeHead(status, code ? { 'x-error-code': code } : {}).end();
    const limit = state.limits.shift();
    if (limit !== undefined) return response.writeHead(429, limit).end();
    const at = new URL(request.url ?? '', url);
    const [, name = '', action, revision = '', file = ''] = ROUTE.exec(at.pathname) ?? [];
    const { authorization } = request.headers;
    if (authorization !== undefined && authorization !== `Bearer ${HUB_TOKEN}`) return refuse(401);
    const repository = state.repositories.get(name);
    if (repository === undefined || (repository.access === 'private' && authorization === undefined))
      return authorization === undefined ? refuse(401) : refuse(404, 'RepoNotFound');
    if (repository.movedTo !== undefined)
      return response.writeHead(307, { location: request.url?.replace(name, repository.movedTo) }).end();
    if (decodeURIComponent(revision) !== (repository.revision ?? 'main')) return refuse(404, 'RevisionNotFound');
    if (action === 'blob') return response.writeHead(200, { 'content-type': 'text/html' }).end('<!doctype html>');
    if (action === 'tree') return sendPage(response, at, repository);
    if (repository.access === 'gated' && authorization === undefined) return refuse(401, 'GatedRepo');
    const bytes = repository.files[decodeURIComponent(file)];
    if (bytes === undefined) return refuse(404, 'EntryNotFound');
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    blobs.set(sha256, bytes);
    return response
      .writeHead(302, { location: `${cdnUrl}/${sha256}`, 'x-linked-etag': `"${sha256}"`, 'x-linked-size': bytes.length })
      .end();
  }

  const hub = createServer((request, response) => void serveHub(request, response));
  const url = await listen(hub);
  return {
    ...state,
    url,
    async close() {
      for (const server of [hub, cdn]) {
        server.closeAllConnections();
        await new Promise((resolve) => server.close(resolve));
      }
    },
  };
}

function sendPage(response: ServerResponse, at: URL, { files, listed }: Repository): ServerResponse {
  const paths = Object.keys(files).filter((path) => at.searchParams.get('recursive') === 'true' || !path.includes('/'));
  const folders = new Set(Object.keys(files).flatMap((path) => path.split('/').slice(0, -1)));
  const entries = [
    ...[...folders].map((path) => ({ type: 'directory', path, size: 0 })),
    ...paths.map((path) => entryOf(path, files[path] ?? new Uint8Array(), listed?.[path])),
  ];
  const from = Number(at.searchParams.get('cursor'));
  at.searchParams.set('cursor', String(from + PAGE_SIZE));
  const link = from + PAGE_SIZE < entries.length ? { link: `<${at.href}>; rel="next"` } : {};
  return response
    .writeHead(200, { 'content-type': 'application/json', ...link })
    .end(JSON.stringify(entries.slice(from, from + PAGE_SIZE)));
}

function entryOf(path: string, bytes: Uint8Array, listed = bytes): object {
  const hashOf = (algorithm: string): string => createHash(algorithm).update(listed).digest('hex');
  const lfs = /\.(?:safetensors|gguf|bin)$/.test(path) ? { lfs: { oid: hashOf('sha256'), size: listed.length } } : {};
  return { type: 'file', path, size: listed.length, oid: hashOf('sha1'), ...lfs };
}

async function listen(server: Server): Promise<string> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
