import type { ProblemJson } from '#contract/api/live.ts';
import { type ApiRequest, requestInit } from '#sdk/client/api/transport.ts';
import { createGridApi, type GridApi } from '#sdk/client/grid-api.ts';

import { asProblem, GridProblem, UNREACHABLE } from './problem.ts';
import { withId } from './request-ids.ts';

/** A file to save. */
export interface Download {
  readonly name: string;
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly type: string;
}

/** The REST API over the browser's `fetch`. Every method rejects with GridProblem. */
export interface GridHttp extends GridApi {
  resultFile(job: string, fallbackName: string): Promise<Download>;
  /** Output of one shard, whole. */
  outputBytes(job: string, shard: number, signal?: AbortSignal): Promise<Uint8Array<ArrayBuffer>>;
  /** The receipt as JSON, unchecked; null before the job is sealed. */
  receiptOrNull(job: string, shard: number): Promise<unknown>;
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

  async function open(request: ApiRequest): Promise<Response> {
    const answer = await fetch(`${base}${request.path}`, requestInit(request, key)).catch((cause: unknown) => {
      if (request.signal?.aborted) throw cause;
      throw new GridProblem(UNREACHABLE);
    });
    if (!answer.ok) throw new GridProblem(await problemOf(answer));
    return answer;
  }
  const bytesOf = async (answer: Response): Promise<Uint8Array<ArrayBuffer>> => new Uint8Array(await answer.arrayBuffer());
  const read = async (request: ApiRequest): Promise<unknown> => (await open(request)).json();
  function json(request: ApiRequest): Promise<unknown> {
    if (request.method === 'GET') return read(request);
    return withId(request.path, [request.method, request.body], (id) =>
      read({ ...request, headers: { 'idempotency-key': id, ...request.headers } }),
    );
  }
  const api = createGridApi({ open, json });

  return {
    ...api,
    // These routes store the id with their effect, so it also holds across a restart of the coordinator.
    retry: (job, again, ...rest) => withId('retry', [job, rest], (id) => api.retry(job, again ?? id, ...rest)),
    rollback: (at, to) => withId('rollback', [at, to], (id) => api.rollback(at, { id, ...to })),
    callEntity: (at, entity, body, signal) =>
      withId('call', [at, entity, body], (id) =>
        api.callEntity(at, entity, { ...body, calls: body.calls.map((call, n) => ({ key: `${id}/${n}`, ...call })) }, signal),
      ),
    async resultFile(job, fallbackName) {
      const answer = await api.result(job);
      return {
        name: nameFromDisposition(answer.headers.get('content-disposition')) ?? fallbackName,
        bytes: await bytesOf(answer),
        type: answer.headers.get('content-type') ?? 'application/octet-stream',
      };
    },
    outputBytes: async (job, shard, signal) => bytesOf(await api.output(job, shard, signal)),
    async receiptOrNull(job, shard) {
      try {
        return await api.receipt(job, shard);
      } catch (error) {
        if (error instanceof GridProblem && error.problem.code === 'NOT_FOUND') return null;
        throw error;
      }
    },
  };
}
