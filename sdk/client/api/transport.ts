import type { z } from 'zod';

import { LEVEL, LEVEL_HEADER } from '#contract/level.ts';
import type { GRID_ROUTES } from '#contract/routes/grid-routes.ts';
import type { Merged, ParamsIn, ResponseOf, Sendable } from '#contract/routes/route.ts';
import type { Reply } from '#runtime/net/node-request.ts';

/** One request to the REST API. */
export interface ApiRequest {
  /** Default: GET. */
  readonly method?: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
  readonly path: string;
  /** Sent as JSON, unless it is a `FormData`. */
  readonly body?: unknown;
  readonly signal?: AbortSignal | undefined;
  /** The value of a `Range` header. */
  readonly range?: string | undefined;
  /** Further headers. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The grid may take up to an hour before it responds. */
  readonly isSlow?: boolean;
  /** A call to a worker that is already running. It is so short that the client uses a faster way to send it than `fetch`. */
  readonly isCall?: boolean;
  /** Repeating the request is safe. Another coordinator gets it if there is no response after this time. */
  readonly failoverMs?: number | undefined;
}

/** Sends authenticated requests, and rejects for a status other than 2xx. `grid-client.ts` has Node's, and the web UI has the browser's. */
export interface Transport {
  readonly json: (request: ApiRequest) => Promise<unknown>;
  /** Returns before the body has arrived; the caller reads it. */
  readonly open: (request: ApiRequest) => Promise<Response>;
  /** A cheaper `open`, for files. */
  readonly download?: (request: ApiRequest) => Promise<Reply>;
}

/** The headers of every request to the API. */
export function apiHeaders(key: string | undefined): Record<string, string> {
  return { [LEVEL_HEADER]: String(LEVEL), ...(key !== undefined && { authorization: `Bearer ${key}` }) };
}

/** The request as the options of `fetch`. */
export function requestInit({ method = 'GET', body, signal, range, headers: more }: ApiRequest, key?: string): RequestInit {
  const headers = { ...more, ...apiHeaders(key), ...(range !== undefined && { range }) };
  const init = { method, headers, ...(signal && { signal }) };
  if (body === undefined) return init;
  // The tag is compared because reading the global `FormData` makes Node load `fetch`, which slows down a short command.
  if (Object.prototype.toString.call(body) === '[object FormData]') return { ...init, body: body as FormData };
  return { ...init, headers: { ...headers, 'content-type': 'application/json' }, body: JSON.stringify(body) };
}

/** The parameters of a request. Those that are undefined are left out. */
export type Query = Readonly<Record<string, string | number | boolean | undefined>>;

function withQuery(path: string, query: Query): string {
  const given = Object.entries(query).flatMap(([name, value]): [string, string][] => (value === undefined ? [] : [[name, String(value)]]));
  return given.length === 0 ? path : `${path}?${new URLSearchParams(given).toString()}`;
}

/** Requests by path, for the model API, whose formats are those of other vendors. `T` is the type of the JSON response. */
export function verbsOf({ json, open }: Transport) {
  return {
    open,
    get: <T>(path: string, query: Query = {}, signal?: AbortSignal) => json({ path: withQuery(path, query), signal }) as Promise<T>,
    post: <T>(path: string, body?: unknown, signal?: AbortSignal) => json({ method: 'POST', path, body, signal }) as Promise<T>,
    postSlow: <T>(path: string, body: unknown) => json({ method: 'POST', path, body, isSlow: true }) as Promise<T>,
    put: <T>(path: string, body: unknown) => json({ method: 'PUT', path, body }) as Promise<T>,
    remove: <T>(path: string) => json({ method: 'DELETE', path }) as Promise<T>,
  };
}
export type Verbs = ReturnType<typeof verbsOf>;

type Declared = Merged<typeof GRID_ROUTES>;
type RouteName = keyof Declared;
type Options = Omit<ApiRequest, 'method' | 'path' | 'body'>;

/** The JSON body that a route takes. */
export type BodyOf<Name extends RouteName> = Declared[Name] extends { body: infer Schema } ? Sendable<z.input<Schema>> : never;

type Parts<Name extends RouteName> = Options &
  ([ParamsIn<Name>] extends [never] ? unknown : { readonly params: Readonly<Record<ParamsIn<Name>, string | number>> }) &
  (Declared[Name] extends { query: infer Schema } ? { readonly query?: { [Field in keyof z.input<Schema>]?: Query[string] } } : unknown) &
  (Declared[Name] extends { body: unknown } ? { readonly body: BodyOf<Name> } : unknown);

type Arguments<Name extends RouteName> = Options extends Parts<Name> ? [parts?: Parts<Name>] : [parts: Parts<Name>];

/** Requests to the routes in contract/routes. Only their types are imported, because loading the schemas would slow down the CLI's start. */
export interface RouteCalls {
  readonly call: <Name extends RouteName>(name: Name, ...parts: NoInfer<Arguments<Name>>) => Promise<ResponseOf<Declared[Name]>>;
  /** Returns before the body has arrived; the caller reads it. */
  readonly open: <Name extends RouteName>(name: Name, ...parts: NoInfer<Arguments<Name>>) => Promise<Response>;
  readonly download: <Name extends RouteName>(name: Name, ...parts: NoInfer<Arguments<Name>>) => Promise<Reply>;
}

function requestOf(name: string, { params = {}, query = {}, ...rest }: { params?: Query; query?: Query } = {}): ApiRequest {
  const [method, pattern] = name.split(' ') as [NonNullable<ApiRequest['method']>, string];
  const path = pattern.replaceAll(/:(\w+)/g, (_all, param: string) => encodeURIComponent(String(params[param])));
  return { ...rest, method, path: withQuery(path, query) };
}

export function callWith(json: Transport['json']): RouteCalls['call'] {
  return ((name: string, parts?: object) => json(requestOf(name, parts))) as RouteCalls['call'];
}

export function routeCalls({ json, open, download = open }: Transport): RouteCalls {
  return {
    call: callWith(json),
    open: (name: string, parts?: object) => open(requestOf(name, parts)),
    download: (name: string, parts?: object) => download(requestOf(name, parts)),
  };
}
