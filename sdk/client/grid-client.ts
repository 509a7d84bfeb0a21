import type { ClientOptions, WebSocket } from 'ws';

import { STANDBY_HEADER } from '#contract/api/words/coordinator-words.ts';
import type { Host } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { keepFetchAlive } from '#runtime/net/keep-alive.ts';
import { LinkSpeed } from '#runtime/net/link-speed.ts';
import { isStreamed, nodeRequest, type NodeRequestInit, type Reply } from '#runtime/net/node-request.ts';
import { PIN_MISMATCH, tlsProblem } from '#runtime/net/pin.ts';
import { pinnedFetch, pinOrigins } from '#runtime/net/pinned.ts';
import { STREAMED_BODY } from '#runtime/net/streamed-body.ts';

import { uploadNeedsKey } from './api/data.ts';
import { signInRoutes } from './api/sign-in.ts';
import { apiHeaders, type ApiRequest, requestInit, verbsOf } from './api/transport.ts';
import { Coordinators } from './coordinators.ts';
import { directRequest } from './direct-request.ts';
import { throughRestarts } from './follow.ts';
import { createGridApi, type GridApi } from './grid-api.ts';
import type { NodeUploader } from './node-uploader.ts';
import { lacksLevel, olderCoordinator, problemOf, textAt } from './problem.ts';

export const DEFAULT_PORT = 7070;
export const DEFAULT_URL = `http://127.0.0.1:${DEFAULT_PORT}`;

/** The timeout for the response headers. The body may take any time, but fails after five minutes without data. */
const TIMEOUT_MS = 60_000;
/** The timeout for uploads, and for requests to which the grid responds only when the work is done. */
const LONG_TIMEOUT_MS = 3_600_000;

/** Whether `fetch` failed because it received nothing for five minutes. */
function isFetchTimeout(error: unknown): boolean {
  return ['UND_ERR_HEADERS_TIMEOUT', 'UND_ERR_BODY_TIMEOUT'].includes(textAt(error, 'cause', 'code') ?? '');
}

/** The API of one grid over Node's transport, with uploads and failover between coordinators. Every failure is a GridError. */
export interface GridClient extends GridApi, NodeUploader {
  /** The URL of the coordinator that is currently used. */
  readonly url: string;
  /** These routes need no key. */
  readonly signIn: ReturnType<typeof signInRoutes>;
  /** The speed of this client's downloads, which decides whether they are compressed. */
  readonly downlink: LinkSpeed;
  /** Starts to open a WebSocket to the current coordinator, with the key. */
  openSocket(path: string, options: ClientOptions): Promise<WebSocket>;
  /** Untyped requests, for tests and benchmarks. The product uses the typed routes. */
  get(path: string): Promise<unknown>;
  post(path: string, body?: unknown): Promise<unknown>;
  put(path: string, body: unknown): Promise<unknown>;
  remove(path: string): Promise<unknown>;
  open(path: string, signal?: AbortSignal): Promise<Response>;
}

type Fetch<R extends Reply> = (url: URL, init: NodeRequestInit) => Promise<R>;

/** A form or a stream may have gigabytes. */
export const withFetch: Fetch<Response> = (url, { body, ...init }) =>
  pinnedFetch(url, {
    ...init,
    ...(body !== undefined && { body: isStreamed(body) ? ReadableStream.from(body) : body }),
    ...(typeof body === 'object' && !(body instanceof Uint8Array) && STREAMED_BODY),
  });

export const TIMERS: Pick<Host['scheduler'], 'after'> = {
  after(ms, run) {
    const timer = setTimeout(run, ms);
    return { cancel: () => clearTimeout(timer) };
  },
};

export function checkGridUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : null;
  if (url === null || (url.protocol !== 'http:' && url.protocol !== 'https:')) {
    throw new GridError('BAD_URL', `${JSON.stringify(text)} is not the address of a grid`, {
      path: '--url',
      fix: 'give a URL such as http://127.0.0.1:7070',
    });
  }
  return url.origin;
}

/** Parses one URL, or those of several coordinators separated by commas. @throws GridError BAD_URL */
export function checkGridUrls(text: string): readonly [string, ...string[]] {
  const [first = '', ...more] = text.split(',').flatMap((one) => (one.trim() === '' ? [] : [one.trim()]));
  return [checkGridUrl(first), ...more.map(checkGridUrl)];
}

/** Error codes which mean that no connection was made, so the request did not reach a coordinator. */
const NOT_DELIVERED = new Set([
  'ECONNREFUSED',
  'ENOTFOUND',
  'EAI_AGAIN',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'UND_ERR_CONNECT_TIMEOUT',
  PIN_MISMATCH,
]);

function wasNotDelivered(error: unknown): boolean {
  const code = [error, error instanceof Error ? error.cause : null].find((one) => one instanceof Error && 'code' in one);
  // An established connection whose peer has vanished also fails with EHOSTUNREACH.
  return NOT_DELIVERED.has(textAt(code, 'code') ?? '') && !['read', 'write'].includes(textAt(code, 'syscall') ?? '');
}

export function interruptedResponseError(cause: unknown): GridError {
  const what = isFetchTimeout(cause) ? 'the grid sent nothing for five minutes' : 'the connection broke before the response was complete';
  return new GridError('UNREACHABLE', what, { fix: 'run the command again', cause });
}

/** Yields a response's body as it arrives. @throws GridError UNREACHABLE if it ends early */
export async function* bytesOf(response: Reply, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
  try {
    for await (const chunk of response.body ?? []) {
      if (signal?.aborted === true) break;
      yield chunk;
    }
  } catch (error) {
    throw interruptedResponseError(error);
  }
  signal?.throwIfAborted();
}

async function jsonOf(response: Reply): Promise<unknown> {
  const text = await response.text();
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new GridError('UNREACHABLE', 'the server at this URL is not a grid', { path: '--url', fix: 'check the address', cause });
  }
}

interface SendOptions extends Pick<ApiRequest, 'isSlow' | 'failoverMs'> {
  /** The attempt includes reading the body as text, so it may be repeated if that stalls. */
  readonly isText?: boolean;
}

interface Attempt {
  readonly url: string;
  /** A path, or a whole signed URL. */
  readonly at: string;
  readonly init: NodeRequestInit;
  readonly timeoutMs: number;
  readonly isRepeatable: boolean;
  readonly isText: boolean;
}

export interface GridClientOptions {
  /** One URL, or several separated by commas. The client stays with one coordinator until that is unreachable or not ready. */
  readonly url: string;
  readonly key: string | undefined;
  /** Pins the grid's TLS certificate, for every connection of this process to these URLs: `sha256//…`, as `corpgrid up` prints it. */
  readonly pin?: string | undefined;
  /** Sends the requests for JSON and for files. The default, `fetch`, follows the settings of the SDK's user. */
  readonly jsonWith?: Fetch<Reply>;
  /** The program that a coordinator of another level offers to update. Tests name none, and so can also use a coordinator without a level. */
  readonly program?: 'cli' | 'sdk';
  readonly scheduler?: Pick<Host['scheduler'], 'after'>;
}

export function createGridClient(options: GridClientOptions): GridClient {
  const { url: given, key, pin, jsonWith = withFetch, program, scheduler = TIMERS } = options;
  const userAgent = `corpgrid-${program ?? 'test'} (${process.platform})`;
  const urls = checkGridUrls(given);
  pinOrigins(urls, pin);
  const coordinators = new Coordinators(urls, scheduler);
  /** Before the first answer, a failure more likely means a wrong address than an outage. */
  let hasAnswered = false;
  let mismatch: GridError | undefined;

  function checkedKey(): string {
    if (key === undefined) {
      throw new GridError('UNAUTHENTICATED', 'no key was given', {
        path: '--key',
        fix: 'run `corpgrid login URL`, give --key or set CORPGRID_KEY; `corpgrid up` says where it stored an admin key, and `corpgrid keys recover` creates another',
      });
    }
    if (!/^[!-~]+$/.test(key)) {
      throw new GridError('UNAUTHENTICATED', 'the value is not a valid API key', {
        path: '--key',
        fix: 'pass the key as it was printed: cg_ followed by letters and digits',
      });
    }
    return key;
  }

  /** Sends a request to the current coordinator, and to the others in turn while that is safe. */
  async function send<R extends Reply>(fetch: Fetch<R>, at: string, init: NodeRequestInit, sendOptions: SendOptions): Promise<R> {
    // A long-lived client works again once the coordinator has been upgraded.
    if (mismatch !== undefined && (init.method ?? 'GET') !== 'GET') throw mismatch;
    const { isSlow, failoverMs, isText = false } = sendOptions;
    const isRepeatable = failoverMs !== undefined || (init.method ?? 'GET') === 'GET';
    const timeoutMs = failoverMs ?? (isSlow === true ? LONG_TIMEOUT_MS : TIMEOUT_MS);
    const untried = new Set(urls);
    for (let url = coordinators.current; ; coordinators.current = url) {
      untried.delete(url);
      // The last attempt cannot be repeated, so one slow check of a busy coordinator must not end it.
      const answer = await sendOnce(fetch, { url, at, init, timeoutMs, isText, isRepeatable: isRepeatable && untried.size > 0 });
      if (program !== undefined && !(answer instanceof GridError) && at.startsWith('/') && lacksLevel(answer)) {
        // The coordinator has carried out this request, so the caller gets its result, such as a job's id. The next one fails.
        if (answer.ok && (init.method ?? 'GET') !== 'GET') {
          mismatch = olderCoordinator(url);
          return answer;
        }
        await answer.body?.cancel().catch(() => {});
        throw olderCoordinator(url);
      }
      if (!(answer instanceof GridError) && answer.ok) {
        mismatch = undefined;
        return answer;
      }
      const error = answer instanceof GridError ? answer : await problemOf(answer, new URL(at, url).origin);
      if (init.signal?.aborted === true) throw error;
      const isBroken = answer instanceof GridError;
      let mayRepeat = isBroken ? isRepeatable || wasNotDelivered(answer.cause) : answer.headers.get(STANDBY_HEADER) !== null;
      if (!mayRepeat && (isBroken || answer.status >= 502)) mayRepeat = (await coordinators.leaveIfUnready(url)) !== null && isRepeatable;
      const next = [coordinators.current, ...urls].find((one) => untried.has(one));
      if (!mayRepeat || next === undefined || isStreamed(init.body)) throw error;
      url = next;
    }
  }

  /** Returns the error instead of throwing it if the coordinator is unreachable. */
  async function sendOnce<R extends Reply>(fetch: Fetch<R>, attempt: Attempt): Promise<R | GridError> {
    const { url, at, init, timeoutMs, isRepeatable, isText } = attempt;
    const timeout = new AbortController();
    const giveUp = (what: string) => (): void => {
      const fix = 'it may be busy and may still carry out the request: check before you retry';
      timeout.abort(new GridError('UNREACHABLE', `the grid at ${url} ${what}`, { fix }));
    };
    const timer = scheduler.after(timeoutMs, giveUp(`has not answered for ${timeoutMs / 1_000} s`));
    const target = new URL(at, url);
    keepFetchAlive(target);
    const watch = target.origin === url ? coordinators.watch(url, isRepeatable, giveUp('has stopped answering')) : undefined;
    const signal = init.signal ? AbortSignal.any([timeout.signal, init.signal]) : timeout.signal;
    try {
      const response = await fetch(target, { ...init, headers: { ...(init.headers as object), 'user-agent': userAgent }, signal });
      hasAnswered ||= response.ok;
      if (!isText) return response;
      timer.cancel();
      return await response.text().then((text) => Object.assign(response, { text: async () => text }), interruptedResponseError);
    } catch (error) {
      const timeoutReason: unknown = timeout.signal.reason;
      if (timeoutReason instanceof GridError) return timeoutReason;
      if (isFetchTimeout(error)) throw interruptedResponseError(error);
      // A request body that could not be read is the caller's failure, not the grid's.
      if (error instanceof Error && error.cause instanceof GridError) throw error.cause;
      const fix = 'check the address, including http or https, and that `corpgrid up` or `npm start` runs there';
      return (
        tlsProblem(error, url) ??
        new GridError('UNREACHABLE', `no grid answers at ${urls.join(' or ')}`, { path: '--url', fix, cause: error })
      );
    } finally {
      timer.cancel();
      watch?.cancel();
    }
  }

  async function json(request: ApiRequest): Promise<unknown> {
    const init = requestInit(request, checkedKey());
    // `fetch` waits only five minutes for a response, and `nodeRequest` cannot send a form.
    const slowFetch = typeof init.body === 'object' ? withFetch : nodeRequest;
    const fetch = request.isCall === true && jsonWith === withFetch ? directRequest : jsonWith;
    return jsonOf(await send<Reply>(request.isSlow === true ? slowFetch : fetch, request.path, init, { ...request, isText: true }));
  }
  const open = async (request: ApiRequest): Promise<Response> =>
    coordinators.withWatchedBody(await send(withFetch, request.path, requestInit(request, checkedKey()), request));
  const download = async (request: ApiRequest): Promise<Reply> =>
    coordinators.withWatchedBytes(await send(jsonWith, request.path, requestInit(request, checkedKey()), request));

  const api = createGridApi({ json, open, download });
  const { get, post, put, remove } = verbsOf({ json, open });
  const restarts = { probe: () => api.whoami(), hasAnswered: () => hasAnswered, signal: undefined, onUnreachable: undefined };

  let uploader: Promise<NodeUploader> | undefined;
  /** Loaded on demand, because most commands upload nothing. */
  function loadUploader(): Promise<NodeUploader> {
    async function request(at: string, init: NodeRequestInit): Promise<Reply> {
      const headers = { ...(init.headers as object), ...(uploadNeedsKey(at) && apiHeaders(checkedKey())) };
      return send<Reply>(jsonWith, at, { ...init, headers }, { isSlow: init.body !== undefined, isText: true });
    }
    return (uploader ??= import('./node-uploader.ts').then(({ createNodeUploader }) =>
      createNodeUploader({ api, request, jsonOf, restarts }),
    ));
  }

  return {
    ...api,
    signIn: signInRoutes(async (request) => jsonOf(await send<Reply>(jsonWith, request.path, requestInit(request, key), { isText: true }))),
    get url() {
      return coordinators.current;
    },
    downlink: new LinkSpeed(),
    upload: async (...args) => (await loadUploader()).upload(...args),
    batchTransport: async (...args) => (await loadUploader()).batchTransport(...args),
    async openSocket(path, options) {
      const { openWebSocket } = await import('#runtime/net/open-web-socket.ts');
      const url = new URL(path, coordinators.current.replace(/^http/, 'ws'));
      return openWebSocket(url, { ...options, headers: { ...apiHeaders(checkedKey()), 'user-agent': userAgent } });
    },
    // The client chooses the job's id, so a repeated submission creates no second job.
    submit: (submission) => throughRestarts(() => api.submit(submission), restarts),
    get,
    post,
    put,
    remove,
    open: (path, signal) => open({ path, signal }),
  };
}
