import type { EnvironmentSummary, ProvidedEnvironment, WantedEnvironment } from '#contract/api/environments.ts';
import type { AttemptResourceUse } from '#contract/api/history.ts';
import type { JobDescription } from '#contract/api/job-description.ts';
import type { JobUpdate, UpdateQuery } from '#contract/api/job-update.ts';
import type { HistoryEntry, JobSummary, ShardDetail } from '#contract/api/live.ts';
import type { Append, Appended, ResultsPage, ResultsQuery, WorkerCall, WorkerCallAnswer } from '#contract/api/open-jobs.ts';
import type { ResultTable } from '#contract/api/result-table.ts';
import type { JobFiles, RetryChanges } from '#contract/api/retry.ts';
import type { ReuseReport } from '#contract/api/reuse-report.ts';
import type { LogPage, ShardReport } from '#contract/api/shard-reports.ts';
import type { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import type { ExecAnswer, ExecRequest, ExecStarted, ExecStep } from '#contract/exec/exec.ts';
import type { JobSpec, Submission } from '#contract/jobs/job-spec.ts';
import type { WhyPending } from '#contract/jobs/why-pending.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { specToSend } from '#contract/agent/auto-memory.ts';

import type { Query, Verbs } from './transport.ts';

const job = (id: string): string => `/api/jobs/${encodeURIComponent(id)}`;
const environment = (id: string): string => `/api/environments/${encodeURIComponent(id)}`;

/** Jobs, their results and their environments. */
export function jobRoutes({ get, post, put, remove, open, json }: Verbs) {
  const call = <T>(path: string, body: unknown, signal?: AbortSignal) =>
    json({ method: 'POST', path, body, signal, isCall: true }) as Promise<T>;
  return {
    submit: (submission: Submission) => post<JobSummary>('/api/jobs', { ...submission, spec: specToSend(submission.spec) }),
    /** Runs a job that failed or was cancelled again, with the id `again` or a new one. With `failedOnly` it keeps the accepted shards. */
    retry: (id: string, again?: string, failedOnly = false, changes: RetryChanges = {}) =>
      post<JobSummary>(`${job(id)}/retry`, { id: again, ...(failedOnly && { failed: true }), ...changes }),
    jobFiles: (id: string) => get<JobFiles>(`${job(id)}/files`),
    describeJob: (id: string) => get<JobDescription>(`${job(id)}/description`),
    /** A spec that `submit` takes, and that names the job's objects. */
    jobSpec: (id: string) => get<JobSpec>(`${job(id)}/spec`),
    /** With `device`, only the jobs of which that device got a shard. With `prefix`, only those with that short id. */
    jobs: (limit = 100, device?: string, prefix?: string) => get<JobSummary[]>('/api/jobs', { limit, device, prefix }),
    job: (id: string) => get<JobSummary>(job(id)),
    /** Waits for a change if the query has `seen`. A released coordinator answers NOT_FOUND. */
    jobUpdate: (id: string, query: UpdateQuery, signal?: AbortSignal) => get<JobUpdate>(`${job(id)}/updates`, { ...query }, signal),
    /** Newest first. */
    jobHistory: (id: string, query: Query) => get<HistoryEntry[]>(`${job(id)}/log`, query),
    logs: (id: string, query: Query) => get<LogPage>(`${job(id)}/logs`, query),
    shard: (id: string, index: number) => get<ShardDetail>(`${job(id)}/shards/${index}`),
    why: (id: string, index?: number) => get<WhyPending>(`${job(id)}/${index === undefined ? '' : `shards/${index}/`}why`),
    control: (id: string, action: 'pause' | 'resume' | 'cancel') => post<JobSummary>(`${job(id)}/${action}`),
    setPriority: (id: string, priority: number) => put<JobSummary>(`${job(id)}/priority`, { priority }),
    restartShard: (id: string, index: number) => post<{ id: string; index: number }>(`${job(id)}/shards/${index}/restart`),
    shardResources: (id: string, index: number) => get<AttemptResourceUse[]>(`${job(id)}/shards/${index}/resources`),
    /** `openExec` makes a stream of these two. */
    startExec: (id: string, request: ExecRequest) => post<ExecStarted>(`${job(id)}/exec`, request),
    execStep: (session: string, step: ExecStep, signal?: AbortSignal) => post<ExecAnswer>(`/api/exec/${session}`, step, signal),
    deleteJob: (id: string) => remove<unknown>(job(id)),
    /** The job and the jobs that `from` and `needs` connect it with, oldest first. */
    pipeline: (id: string) => get<JobSummary[]>(`${job(id)}/pipeline`),
    reuse: (id: string) => get<ReuseReport>(`${job(id)}/reuse`),

    /** Adds shards to an open job. The request can be repeated. */
    appendShards: (id: string, append: Append) => call<Appended>(`${job(id)}/shards`, append),
    /** Waits for the results of an open job that `cursor` does not cover. */
    nextResults: (id: string, query: Partial<ResultsQuery>, signal?: AbortSignal) => call<ResultsPage>(`${job(id)}/results`, query, signal),
    /** Calls a worker of a job with `open.calls`. Repeat it until the answer has a result. */
    callWorker: (id: string, body: WorkerCall, signal?: AbortSignal) => call<WorkerCallAnswer>(`${job(id)}/calls`, body, signal),
    /** `shards` is the number of shards that were appended; a job with `open.calls` has none. */
    closeJob: (id: string, shards?: number) => post<JobSummary>(`${job(id)}/close`, { shards }),

    outputs: (id: string) => get<{ index: number; ref: ObjectRef }[]>(`${job(id)}/outputs`),
    /** One page of reports, starting at the shard `from`. */
    shardReports: (id: string, from: number, limit?: number) => get<ShardReport[]>(`${job(id)}/shards`, { from, limit }),
    /** A released coordinator ignores `range`, and sends the whole output. */
    output: (id: string, index: number, signal?: AbortSignal, range?: string) =>
      open({ path: `${job(id)}/shards/${index}/output`, signal, range }),
    /** The file set of the declared outputs that a failed shard left. */
    failedFiles: (id: string, index: number, signal?: AbortSignal, range?: string) =>
      open({ path: `${job(id)}/shards/${index}/failed-files`, signal, range }),
    /** The parameters, outcomes and results of the first shards. */
    table: (id: string, limit: number) => get<ResultTable>(`${job(id)}/table`, { limit }),
    /** The same for all shards: a `ResultTable`, or a CSV file. */
    openTable: (id: string, format: 'json' | 'csv', signal?: AbortSignal) =>
      open({ path: `${job(id)}/table?format=${format}`, signal, isSlow: true }),
    /** The job's result as one file. */
    result: (id: string) => open({ path: `${job(id)}/result` }),
    /** A link to all results as one archive, which needs no key. */
    archiveLink: (id: string, format: 'tar.gz' | 'zip') => get<{ url: string }>(`${job(id)}/archive`, { format }),
    receipt: (id: string, index: number) => get<Receipt>(`${job(id)}/shards/${index}/receipt`),
    receipts: (id: string) => get<Receipt[]>(`${job(id)}/receipts`),
    /** The same JSON, unparsed. */
    openReceipts: (id: string) => open({ path: `${job(id)}/receipts` }),

    environments: () => get<EnvironmentSummary[]>('/api/environments'),
    environment: (id: string) => get<EnvironmentSummary>(environment(id)),
    provideEnvironment: (wanted: WantedEnvironment) => post<ProvidedEnvironment>('/api/environments', wanted),
    environmentLock: (id: string) => get<EnvironmentLock>(`${environment(id)}/lock`),
    deleteEnvironment: (id: string) => remove<unknown>(environment(id)),
    /** Of the environment that the job got, which may have left the cache. */
    jobLock: (id: string) => get<EnvironmentLock>(`${job(id)}/lock`),
  };
}
