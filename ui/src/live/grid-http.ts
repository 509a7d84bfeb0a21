import type { Identity } from '#contract/api/access.ts';
import type { ProblemJson } from '#contract/api/live.ts';
import type { UsageReport } from '#contract/api/usage.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import { createGridApi, type GridApi } from '#sdk/client/grid-api.ts';

import { asProblem, GridProblem, UNREACHABLE } from './problem.ts';

/** A file to save. */
export interface Download {
  readonly name: string;
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly type: string;
}

export type JobAction = 'pause' | 'resume' | 'cancel';

/** The REST API over the browser's `fetch`. Every method rejects with GridProblem. */
export interface GridHttp extends Pick<GridApi, 'pools' | 'createPool' | 'changePool' | 'deletePool' | 'changeDevice'> {
  /** Any JSON route. The response is not validated. */
  request<T>(method: 'GET' | 'POST' | 'PUT' | 'DELETE', path: string, body?: unknown): Promise<T>;
  /** A GET whose body the caller reads. */
  open(path: string): Promise<Response>;
  act(job: string, action: JobAction): Promise<void>;
  /** The key's identity and permitted routes. */
  whoami(): Promise<Identity>;
  result(job: string, fallbackName: string): Promise<Download>;
  /** Output of one shard, whole. */
  output(job: string, shard: number, signal?: AbortSignal): Promise<Uint8Array<ArrayBuffer>>;
  /** The receipt as JSON, unchecked; null before the job is sealed. */
  receipt(job: string, shard: number): Promise<unknown>;
  models(): Promise<readonly ModelReport[]>;
  /** Covers the time from `from` until before `to`, in milliseconds since 1970. */
  usage(span: { readonly from: number; readonly to: number }): Promise<readonly UsageReport[]>;
  /** Posts JSON, and returns before the response body has arrived. */
  stream(path: string, body: unknown, signal: AbortSignal): Promise<Response>;
}

export type Fetch = (url: string, init: RequestInit) => Promise<Response>;

async function problemOf(response: Response): Promise<ProblemJson> {
  const fallback = { code: 'INTERNAL', message: `The grid answered ${response.status} ${response.statusText}`.trim() };
  return asProblem(await response.json().catch(() => null), fallback);
}

/** The file name in a Content-Disposition header, if it has one. */
export function nameFromDisposition(header: string | null): string | undefined {
  const match = /filename\*=(?:UTF-8'')([^;]+)|filename="([^"]+)"|filename=([^;]+)/i.exec(header ?? '');
  if (!match) return undefined;
  return match[1] === undefined ? (match[2] ?? match[3])?.trim() : decodeURIComponent(match[1]);
}

export function createGridHttp(options: { base: string; key: string; fetch: Fetch }): GridHttp {
  const { base, key, fetch } = options;

  async function call(path: string, init: RequestInit = {}): Promise<Response> {
    const answer = await fetch(`${base}${path}`, {
      ...init,
      headers: { authorization: `Bearer ${key}`, ...(typeof init.body === 'string' ? { 'content-type': 'application/json' } : {}) },
    }).catch((cause: unknown) => {
      if (init.signal?.aborted) throw cause;
      throw new GridProblem(UNREACHABLE);
    });
    if (!answer.ok) throw new GridProblem(await problemOf(answer));
    return answer;
  }
  const bytesOf = async (answer: Response): Promise<Uint8Array<ArrayBuffer>> => new Uint8Array(await answer.arrayBuffer());

  async function request<T>(method: string, path: string, body?: unknown): Promise<T> {
    const response = await call(path, { method, ...(body !== undefined && { body: JSON.stringify(body) }) });
    return (await response.json()) as T;
  }
  const api = createGridApi({
    json: ({ method = 'GET', path, body }) => request(method, path, body),
    open: ({ path, signal }) => call(path, signal ? { signal } : {}),
  });

  const { pools, createPool, changePool, deletePool, changeDevice } = api;
  return {
    pools,
    createPool,
    changePool,
    deletePool,
    changeDevice,
    request,
    open: (path) => call(path),
    act: async (job, action) => void (await api.control(job, action)),
    whoami: () => request('GET', '/api/whoami'),
    async result(job, fallbackName) {
      const answer = await api.result(job);
      return {
        name: nameFromDisposition(answer.headers.get('content-disposition')) ?? fallbackName,
        bytes: await bytesOf(answer),
        type: answer.headers.get('content-type') ?? 'application/octet-stream',
      };
    },
    output: async (job, shard, signal) => bytesOf(await api.output(job, shard, signal)),
    models: () => api.models(),
    usage: (span) => api.usage(span),
    stream: (path, body, signal) => call(path, { method: 'POST', body: JSON.stringify(body), signal }),
    async receipt(job, shard) {
      try {
        return await api.receipt(job, shard);
      } catch (error) {
        if (error instanceof GridProblem && error.problem.code === 'NOT_FOUND') return null;
        throw error;
      }
    },
  };
}
