import type { PreviewModel } from '#contract/inference/model-fit.ts';
import type { ModelKind } from '#contract/inference/model-kind.ts';
import type { AddModel, ConfigureModel, JoinModel, PullModel } from '#contract/inference/models.ts';
import type { ServeModel } from '#contract/inference/serve-model.ts';

import type { Query, RouteCalls, Verbs } from './transport.ts';

/** The fields of an OpenAI batch that the clients read. */
export interface Batch {
  readonly id: string;
  readonly endpoint: string;
  readonly status: string;
  readonly request_counts: { readonly total: number; readonly completed: number; readonly failed: number };
  readonly errors: { readonly data: readonly { line: number | null; param: string | null; message: string }[] } | null;
  readonly retry_reason?: string;
  readonly server?: { readonly origin: string; readonly unused: number };
  /** Seconds since 1970. */
  readonly created_at: number;
  readonly metadata: Readonly<Record<string, string>> | null;
  readonly input_file_id: string;
  readonly output_file_id: string | null;
  readonly error_file_id: string | null;
}

export const BATCH_ENDPOINTS = {
  chat: '/v1/chat/completions',
  text: '/v1/completions',
  embeddings: '/v1/embeddings',
  rerank: '/v1/rerank',
} as const;

/** By the digest of a table's request. */
export interface Revisions {
  readonly revisions: Readonly<Record<string, string>>;
}

export interface CallableModel {
  readonly id: string;
  readonly kind: ModelKind | null;
  readonly fingerprint: string;
  /** If false, the weights may change while the fingerprint stays the same. */
  readonly weights_identified: boolean;
  /** The digest or size that the model's servers list now, if they agree. */
  readonly listed_weights?: string | undefined;
  readonly context_length: number | null;
}

const batch = (id: string): string => `/v1/batches/${encodeURIComponent(id)}`;

/** Models, and the OpenAI-compatible routes that use them. */
export function modelRoutes({ call }: RouteCalls, { get, post, postSlow, open }: Verbs) {
  return {
    models: () => call('GET /api/models'),
    /** By name or alias. */
    model: (name: string) => call('GET /api/models/:name/settings', { params: { name } }),
    /** For a model that no agent offers any more, the result has only `name` and `settings`. */
    configureModel: (name: string, change: ConfigureModel) => call('PUT /api/models/:name/settings', { params: { name }, body: change }),
    modelFit: (name: string, settings: Query) => call('GET /api/models/:name/fit', { params: { name }, query: settings }),
    modelAction: (
      name: string,
      action: 'load' | 'unload',
      options: { device?: string | undefined; split?: number | undefined; forTrial?: boolean } = {},
    ) => call(`POST /api/models/:name/${action}`, { params: { name }, body: options }),
    serveModel: (name: string, server: Omit<ServeModel, 'startSeconds'> & { startSeconds?: number | undefined }) =>
      call('PUT /api/models/:name/server', { params: { name }, body: server, isSlow: true }),
    deleteModel: (name: string) => call('DELETE /api/models/:name', { params: { name } }),
    /** Adds a file that was uploaded whole. */
    addModel: (added: AddModel) => call('POST /api/models', { body: added, isSlow: true }),
    joinModel: (parts: JoinModel) => call('POST /api/models/parts', { body: parts }),
    previewModel: (wanted: PreviewModel) => call('POST /api/models/preview', { body: wanted }),
    pullModel: (wanted: PullModel) => call('POST /api/models/pull', { body: wanted }),
    /** The running and recent pulls of this coordinator. */
    pulls: () => call('GET /api/models/pulls'),
    pull: (id: string) => call('GET /api/models/pulls/:id', { params: { id } }),
    dismissPull: (id: string) => call('POST /api/models/pulls/:id/dismiss', { params: { id } }),
    cancelPull: (id: string) => call('POST /api/models/pulls/:id/cancel', { params: { id } }),
    /** From `from` to before `to`, in milliseconds since 1970. */
    usage: (query: { from?: number; to?: number | undefined; tenant?: string | undefined } = {}) => call('GET /api/usage', { query }),

    /** The models that the key may call. Unlike `models`, every role that calls models may read them. */
    callableModels: () => get<{ data: { id: string; kind?: ModelKind | null }[] }>('/v1/models'),
    callableModel: (name: string) => get<CallableModel>(`/v1/models/${encodeURIComponent(name)}`),
    /** `route` is what follows `/v1/`, such as `chat/completions`. */
    openCompletion: (route: string, body: object, signal: AbortSignal) => open({ method: 'POST', path: `/v1/${route}`, body, signal }),
    openTranscription: (route: 'transcriptions' | 'translations', body: FormData, signal?: AbortSignal) =>
      open({ method: 'POST', path: `/v1/audio/${route}`, body, signal, isSlow: true }),
    completionReceipt: (id: string) => call('GET /api/receipts/:id', { params: { id } }),
    addFile: (form: FormData) => postSlow<{ id: string }>('/v1/files', form),
    openFile: (id: string) => open({ path: `/v1/files/${encodeURIComponent(id)}/content` }),
    createBatch: (order: { input_file_id: string; endpoint: string; completion_window: string; metadata?: object }) =>
      post<Batch>('/v1/batches', order),
    batches: (limit: number) => get<{ data: Batch[] }>('/v1/batches', { limit }),
    batch: (id: string) => get<Batch>(batch(id)),
    requestRevisions: (requests: readonly string[]) => post<Revisions>('/v1/batches/revisions', { requests }),
    /** Gives each request a new revision, for all keys of the tenant. */
    discardAnswers: (requests: readonly string[]) => post<Revisions>('/v1/batches/discard', { requests }),
    cancelBatch: (id: string) => post<Batch>(`${batch(id)}/cancel`),
  };
}
