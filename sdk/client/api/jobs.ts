import type { WantedEnvironment } from '#contract/api/environments.ts';
import type { UpdateQuery } from '#contract/api/job-update.ts';
import type { Append, ResultsQuery, WorkerCall } from '#contract/api/open-jobs.ts';
import type { RepairRequest, RetryChanges } from '#contract/api/retry.ts';
import type { ExecRequest, ExecStep } from '#contract/exec/exec.ts';
import type { PublishRequest } from '#contract/exec/publish.ts';
import type { Submission } from '#contract/jobs/job-spec.ts';
import type { UploadReport } from '#contract/data/job-upload.ts';

import type { ApiRequest, Query, RouteCalls } from './transport.ts';

/** Jobs, their results and their environments. */
export function jobRoutes({ call, open }: RouteCalls) {
  return {
    submit: (submission: Submission) => call('POST /api/jobs', { body: submission }),
    /** For a job that was submitted with `upload.continues`. The request can be repeated. */
    reportUpload: (id: string, body: UploadReport, signal?: AbortSignal) =>
      call('POST /api/jobs/:id/upload', { params: { id }, body, signal, failoverMs: 15_000 }),
    /** Runs a job that failed or was cancelled again, with the id `again` or a new one. With `failedOnly` it keeps the accepted shards. */
    retry: (id: string, again?: string, failedOnly = false, changes: RetryChanges = {}) =>
      call('POST /api/jobs/:id/retry', { params: { id }, body: { id: again, ...(failedOnly && { failed: true }), ...changes } }),
    /** Repeats the marked shards of a captured job. The request can be repeated. */
    repair: (id: string, body: RepairRequest) => call('POST /api/jobs/:id/repair', { params: { id }, body }),
    jobFiles: (id: string) => call('GET /api/jobs/:id/files', { params: { id } }),
    jobInput: (id: string, sha256: string, range?: string) => open('GET /api/jobs/:id/input', { params: { id }, query: { sha256 }, range }),
    describeJob: (id: string) => call('GET /api/jobs/:id/description', { params: { id } }),
    /** A spec that `submit` takes, and that names the job's objects. */
    jobSpec: (id: string) => call('GET /api/jobs/:id/spec', { params: { id } }),
    /** With `device`, only the jobs of which that device got a shard. */
    jobs: (limit = 100, device?: string, only: Query = {}) => call('GET /api/jobs', { query: { limit, device, ...only } }),
    job: (id: string) => call('GET /api/jobs/:id', { params: { id } }),
    /** Waits for a change if the query has `seen`. */
    jobUpdate: (id: string, query: UpdateQuery, signal?: AbortSignal) =>
      call('GET /api/jobs/:id/updates', { params: { id }, query, signal }),
    /** Newest first. */
    jobHistory: (id: string, query: Query) => call('GET /api/jobs/:id/log', { params: { id }, query }),
    logs: (id: string, query: Query) => call('GET /api/jobs/:id/logs', { params: { id }, query }),
    /** The record of the files that the job's shards looked for. */
    watchRecord: (id: string, signal?: AbortSignal) => call('GET /api/jobs/:id/record', { params: { id }, signal }),
    /** One page of the records of single attempts, starting at the shard `from`. */
    shardRecords: (id: string, from: number, signal?: AbortSignal) =>
      call('GET /api/jobs/:id/records', { params: { id }, query: { from }, signal }),
    shard: (id: string, index: number) => call('GET /api/jobs/:id/shards/:index', { params: { id, index } }),
    why: (id: string, index?: number) =>
      index === undefined
        ? call('GET /api/jobs/:id/why', { params: { id } })
        : call('GET /api/jobs/:id/shards/:index/why', { params: { id, index } }),
    control: (id: string, action: 'pause' | 'resume' | 'cancel') => call(`POST /api/jobs/:id/${action}`, { params: { id } }),
    suspendJob: (id: string) => call('POST /api/jobs/:id/suspend', { params: { id } }),
    setPriority: (id: string, priority: number) => call('PUT /api/jobs/:id/priority', { params: { id }, body: { priority } }),
    setTimeLimit: (id: string, seconds: number) => call('PUT /api/jobs/:id/time-limit', { params: { id }, body: { seconds } }),
    restartShard: (id: string, index: number) => call('POST /api/jobs/:id/shards/:index/restart', { params: { id, index } }),
    shardResources: (id: string, index: number) => call('GET /api/jobs/:id/shards/:index/resources', { params: { id, index } }),
    /** Starts the session of a tunnel, for `servePorts`. */
    startPublish: (id: string, request: PublishRequest) => call('POST /api/jobs/:id/publish', { params: { id }, body: request }),
    /** Starts a session. `openExec` combines this call and `execStep` into a stream. */
    startExec: (id: string, request: ExecRequest) => call('POST /api/jobs/:id/exec', { params: { id }, body: request }),
    execStep: (session: string, step: ExecStep, signal?: AbortSignal) =>
      call('POST /api/exec/:session', { params: { session }, body: step, signal }),
    deleteJob: (id: string) => call('DELETE /api/jobs/:id', { params: { id } }),
    /** The job and the jobs that `from` and `needs` connect it with, oldest first. */
    pipeline: (id: string) => call('GET /api/jobs/:id/pipeline', { params: { id } }),
    reuse: (id: string) => call('GET /api/jobs/:id/reuse', { params: { id } }),

    /** Adds shards to an open job, which is one that accepts shards while it runs. The request can be repeated. */
    appendShards: (id: string, append: Append) => call('POST /api/jobs/:id/shards', { params: { id }, body: append, isCall: true }),
    /** Waits for the results of an open job that `cursor` does not cover. */
    nextResults: (id: string, query: Partial<ResultsQuery>, signal?: AbortSignal) =>
      call('POST /api/jobs/:id/results', { params: { id }, body: query, signal, isCall: true }),
    /** Calls a worker of a job with `open.calls`. Repeat it until the answer has a result. */
    callWorker: (id: string, body: WorkerCall, signal?: AbortSignal) =>
      call('POST /api/jobs/:id/calls', { params: { id }, body, signal, isCall: true }),
    /** `shards` is the number of shards that were appended; a job with `open.calls` has none. */
    closeJob: (id: string, shards?: number) => call('POST /api/jobs/:id/close', { params: { id }, body: { shards } }),

    outputs: (id: string) => call('GET /api/jobs/:id/outputs', { params: { id } }),
    /** One page of the output files' names, starting at the shard `from`. */
    outputFiles: (id: string, from: number, limit?: number) =>
      call('GET /api/jobs/:id/output-files', { params: { id }, query: { from, limit, stdout: 'true' } }),
    lostOutputs: (id: string, query: { verify?: 'all' } = {}) => call('GET /api/jobs/:id/lost-outputs', { params: { id }, query }),
    /** One page of reports, starting at the shard `from`. */
    shardReports: (id: string, from: number, limit?: number, more?: { saved: boolean }) =>
      call('GET /api/jobs/:id/shards', { params: { id }, query: { from, limit, ...more } }),
    output: (id: string, index: number, signal?: AbortSignal, range?: string, more?: Pick<ApiRequest, 'headers'>) =>
      open('GET /api/jobs/:id/shards/:index/output', { params: { id, index }, signal, range, ...more }),
    attachment: (id: string, index: number, signal?: AbortSignal, range?: string, more?: Pick<ApiRequest, 'headers'>) =>
      open('GET /api/jobs/:id/shards/:index/attachment', { params: { id, index }, signal, range, ...more }),
    /** The file set of the declared outputs that a failed shard left. */
    failedFiles: (id: string, index: number, signal?: AbortSignal, range?: string, headers: ApiRequest['headers'] = {}) =>
      open('GET /api/jobs/:id/shards/:index/failed-files', { params: { id, index }, signal, range, headers }),
    lastSession: (project: string) => call('GET /api/last-session', { query: { project } }),
    sessionChanges: (id: string) => call('GET /api/jobs/:id/changes', { params: { id } }),
    sessionPart: (id: string, index: number, signal?: AbortSignal, range?: string, headers: ApiRequest['headers'] = {}) =>
      open('GET /api/jobs/:id/changes/:index', { params: { id, index }, signal, range, headers }),
    /** The first rows of the table. */
    table: (id: string, limit: number) => call('GET /api/jobs/:id/table', { params: { id }, query: { limit }, isSlow: true }),
    /** The table of all shards: a `ResultTable`, or a CSV file. */
    openTable: (id: string, format: 'json' | 'csv', signal?: AbortSignal) =>
      open('GET /api/jobs/:id/table', { params: { id }, query: { format }, signal, isSlow: true }),
    /** The job's result as one file. */
    result: (id: string) => open('GET /api/jobs/:id/result', { params: { id } }),
    /** A link to all results as one archive, which needs no key. */
    archiveLink: (id: string, format: 'tar.gz' | 'zip') => call('GET /api/jobs/:id/archive', { params: { id }, query: { format } }),
    receipt: (id: string, index: number) => call('GET /api/jobs/:id/shards/:index/receipt', { params: { id, index } }),
    receipts: (id: string) => call('GET /api/jobs/:id/receipts', { params: { id } }),
    /** The job's receipts as unparsed JSON. */
    openReceipts: (id: string) => open('GET /api/jobs/:id/receipts', { params: { id } }),

    environments: () => call('GET /api/environments'),
    environment: (id: string) => call('GET /api/environments/:id', { params: { id } }),
    provideEnvironment: (wanted: WantedEnvironment) => call('POST /api/environments', { body: wanted }),
    environmentLock: (id: string) => call('GET /api/environments/:id/lock', { params: { id } }),
    deleteEnvironment: (id: string) => call('DELETE /api/environments/:id', { params: { id } }),
    /** The lock of the environment that the job got, which may have left the cache. */
    jobLock: (id: string) => call('GET /api/jobs/:id/lock', { params: { id } }),
  };
}
