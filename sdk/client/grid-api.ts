import type { ClusterReport } from '#contract/api/cluster-report.ts';
import type { EnvironmentSummary } from '#contract/api/environments.ts';
import type { JobUpdate, UpdateQuery } from '#contract/api/job-update.ts';
import type { DeviceSummary, JobSummary, ShardDetail } from '#contract/api/live.ts';
import type { ReuseReport } from '#contract/api/reuse-report.ts';
import type { LogPage, ShardReport } from '#contract/api/shard-reports.ts';
import type { TrustReport } from '#contract/api/trust-report.ts';
import type { UsageReport } from '#contract/api/usage.ts';
import type { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import type { ModelPreview, PreviewModel } from '#contract/inference/model-fit.ts';
import type { ModelReport, PullModel, PullReport } from '#contract/inference/models.ts';
import type { Submission } from '#contract/jobs/job-spec.ts';
import type { WhyPending } from '#contract/jobs/why-pending.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';

/**
 * The typed routes of the REST API, shared by the SDK, the CLI and the web UI. This file imports only types, so it runs in a browser.
 * Responses are not validated: a newer coordinator may add fields.
 */

/** Sends authenticated requests, and rejects for a status other than 2xx. `grid-client.ts` has Node's, and the web UI has the browser's. */
export interface Transport {
  get(path: string, signal?: AbortSignal): Promise<unknown>;
  post(path: string, body?: unknown): Promise<unknown>;
  /** A GET whose body the caller reads. `isSlow`: the grid may take minutes before it responds. */
  open(path: string, signal?: AbortSignal, isSlow?: boolean): Promise<Response>;
}

export interface GridApi {
  whoami(): Promise<{ name: string; tenant: string; role: string; gridKey: string }>;
  submit(submission: Submission): Promise<JobSummary>;
  /** Runs a job that failed or was cancelled again, with the id `again` or a new one. With `failedOnly` it keeps the accepted shards. */
  retry(id: string, again?: string, failedOnly?: boolean): Promise<JobSummary>;
  jobs(limit?: number): Promise<JobSummary[]>;
  job(id: string): Promise<JobSummary>;
  /** Waits for a change if the query has `seen`. A released coordinator answers NOT_FOUND. */
  jobUpdate(id: string, query: UpdateQuery, signal?: AbortSignal): Promise<JobUpdate>;
  logs(id: string, query: Query): Promise<LogPage>;
  shard(id: string, index: number): Promise<ShardDetail>;
  why(id: string, index?: number): Promise<WhyPending>;
  control(id: string, action: 'pause' | 'resume' | 'cancel'): Promise<JobSummary>;
  outputs(id: string): Promise<{ index: number; ref: ObjectRef }[]>;
  /** One page of reports, starting at the shard `from`. */
  shardReports(id: string, from: number): Promise<ShardReport[]>;
  output(id: string, index: number, signal?: AbortSignal): Promise<Response>;
  /** The parameters, outcomes and results of all shards: a `ResultTable`, or a CSV file. */
  openTable(id: string, format: 'json' | 'csv', signal?: AbortSignal): Promise<Response>;
  reuse(id: string): Promise<ReuseReport>;
  /** The job's result as one file. */
  result(id: string): Promise<Response>;
  receipt(id: string, index: number): Promise<Receipt>;
  receipts(id: string): Promise<Receipt[]>;
  /** The same JSON, unparsed. */
  openReceipts(id: string): Promise<Response>;
  environments(): Promise<EnvironmentSummary[]>;
  environment(id: string): Promise<EnvironmentSummary>;
  environmentLock(id: string): Promise<EnvironmentLock>;
  /** Of the environment that the job got, which may have left the cache. */
  jobLock(id: string): Promise<EnvironmentLock>;
  devices(): Promise<DeviceSummary[]>;
  cluster(): Promise<ClusterReport>;
  device(id: string): Promise<DeviceSummary>;
  deviceTrust(id: string): Promise<unknown>;
  deviceAction(id: string, action: 'drain' | 'undrain' | 'revoke'): Promise<DeviceSummary>;
  models(): Promise<ModelReport[]>;
  modelAction(name: string, action: 'load' | 'unload', options?: { readonly device?: string }): Promise<ModelReport>;
  previewModel(wanted: PreviewModel): Promise<ModelPreview>;
  pullModel(wanted: PullModel): Promise<PullReport>;
  /** The running and recent pulls of this coordinator. */
  pulls(): Promise<PullReport[]>;
  cancelPull(id: string): Promise<PullReport>;
  trust(): Promise<TrustReport>;
  /** From `from` to before `to`, in milliseconds since 1970. */
  usage(span: { readonly from: number; readonly to: number }): Promise<UsageReport[]>;
}

/** The parameters of a request. Those that are undefined are left out. */
type Query = Readonly<Record<string, string | number | boolean | undefined>>;

function queryText(query: Query): string {
  return new URLSearchParams(
    Object.entries(query).flatMap(([name, value]): [string, string][] => (value === undefined ? [] : [[name, String(value)]])),
  ).toString();
}

export function createGridApi(transport: Transport): GridApi {
  const get = <T>(path: string, signal?: AbortSignal): Promise<T> => transport.get(path, signal) as Promise<T>;
  const post = <T>(path: string, body?: unknown): Promise<T> => transport.post(path, body) as Promise<T>;
  const job = (id: string): string => `/api/jobs/${encodeURIComponent(id)}`;
  const device = (id: string): string => `/api/devices/${encodeURIComponent(id)}`;
  return {
    whoami: () => get('/api/whoami'),
    submit: (submission) => post('/api/jobs', submission),
    retry: (id, again, failedOnly = false) =>
      post(`${job(id)}/retry`, again === undefined && !failedOnly ? undefined : { id: again, ...(failedOnly && { failed: true }) }),
    jobs: (limit = 100) => get(`/api/jobs?limit=${limit}`),
    job: (id) => get(job(id)),
    jobUpdate: (id, query, signal) => get(`${job(id)}/updates?${queryText({ ...query })}`, signal),
    logs: (id, query) => get(`${job(id)}/logs?${queryText(query)}`),
    shard: (id, index) => get(`${job(id)}/shards/${index}`),
    why: (id, index) => get(`${job(id)}/${index === undefined ? '' : `shards/${index}/`}why`),
    control: (id, action) => post(`${job(id)}/${action}`),
    outputs: (id) => get(`${job(id)}/outputs`),
    shardReports: (id, from) => get(`${job(id)}/shards?from=${from}`),
    output: (id, index, signal) => transport.open(`${job(id)}/shards/${index}/output`, signal),
    openTable: (id, format, signal) => transport.open(`${job(id)}/table?format=${format}`, signal, true),
    reuse: (id) => get(`${job(id)}/reuse`),
    result: (id) => transport.open(`${job(id)}/result`),
    receipt: (id, index) => get(`${job(id)}/shards/${index}/receipt`),
    receipts: (id) => get(`${job(id)}/receipts`),
    openReceipts: (id) => transport.open(`${job(id)}/receipts`),
    environments: () => get('/api/environments'),
    environment: (id) => get(`/api/environments/${encodeURIComponent(id)}`),
    environmentLock: (id) => get(`/api/environments/${encodeURIComponent(id)}/lock`),
    jobLock: (id) => get(`${job(id)}/lock`),
    devices: () => get('/api/devices'),
    cluster: () => get('/api/cluster'),
    device: (id) => get(device(id)),
    deviceTrust: (id) => get(`${device(id)}/trust`),
    deviceAction: (id, action) => post(`${device(id)}/${action}`),
    models: () => get('/api/models'),
    modelAction: (name, action, options = {}) => post(`/api/models/${encodeURIComponent(name)}/${action}`, options),
    previewModel: (wanted) => post('/api/models/preview', wanted),
    pullModel: (wanted) => post('/api/models/pull', wanted),
    pulls: () => get('/api/models/pulls'),
    cancelPull: (id) => post(`/api/models/pulls/${encodeURIComponent(id)}/cancel`),
    trust: () => get('/api/trust'),
    usage: ({ from, to }) => get(`/api/usage?from=${from}&to=${to}`),
  };
}
