import { z } from 'zod';

import { LogStream } from '../agent/attempt-report.ts';
import { AttemptResourceUse } from '../api/history.ts';
import type { JobDescription } from '../api/job-description.ts';
import { type JobUpdate, MAX_UPDATE_WAIT_MS } from '../api/job-update.ts';
import { type HistoryEntry, JobSummary, SuspendedJob } from '../api/live.ts';
import {
  Append,
  AppendAnswer,
  AppendQuery,
  Close,
  InlineQuery,
  ResultsPage,
  ResultsQuery,
  WorkerCall,
  WorkerCallAnswer,
} from '../api/open-jobs.ts';
import { ResultTable } from '../api/result-table.ts';
import { type JobFiles, RepairRequest, RetryChanges } from '../api/retry.ts';
import { ReuseReport } from '../api/reuse-report.ts';
import type { LogPage } from '../api/shard-reports.ts';
import { DeletedJobs, OldJobsOrder, OldJobsPreview, OldJobsQuery } from '../api/upkeep/old-jobs.ts';
import { type ExportedResults, ExportOrder } from '../data/buckets.ts';
import { ExecRequest, ExecResult, ExecStarted, ExecStep } from '../exec/exec.ts';
import { PublishRequest } from '../exec/publish.ts';
import { type JobSpec, Submission } from '../jobs/job-spec.ts';
import { SHORT_ID } from '../jobs/short-id.ts';
import type { JobWatchRecord, ShardRecord } from '../agent/watch-record.ts';
import { UploadReport } from '../data/job-upload.ts';
import { Limits } from '../jobs/spec/limits.ts';
import { WhyPending } from '../jobs/why-pending.ts';
import { DeviceId, JobId, MAX_SHARDS, type ObjectRef, Sha256 } from '../primitives.ts';
import { ByJob, ByShard, PageSize } from './parameters.ts';
import { BINARY, json, NO_KEY, type Routes, SUBMITTERS, VIEWERS } from './route.ts';
import { ShardPage } from './shards.ts';

/** A client-chosen id for the new job makes the request idempotent. */
const RetryRequest = z.strictObject({ id: JobId.optional(), failed: z.boolean().optional(), ...RetryChanges.shape });
const NewTimeLimit = z.strictObject({ seconds: Limits.shape.timeoutSeconds.unwrap() });
const NewPriority = z.strictObject({ priority: z.number().int().min(-100).max(100) });
const Listing = z.object({
  limit: PageSize,
  device: DeviceId.optional(),
  prefix: z.string().regex(SHORT_ID).optional().describe('the first eight digits of the id'),
  name: z
    .string()
    .regex(/^[^\0]{1,120}$/u, 'expected the name of a job')
    .optional(),
  by: z
    .string()
    .regex(/^[^\0]{1,200}$/u, 'expected the name of a key')
    .optional()
    .describe('only the jobs that keys of this name submitted'),
  mine: z.stringbool().optional().describe('only the jobs of the caller’s name'),
});
const History = z.object({
  shard: z.coerce.number().int().min(0).max(MAX_SHARDS).optional(),
  limit: z.coerce.number().int().min(1).max(10_000).default(100),
  trouble: z.stringbool().default(false),
});
const Updates = z.object({
  seen: z.string().max(100).optional(),
  waitMs: z.coerce.number().int().min(0).max(MAX_UPDATE_WAIT_MS).default(MAX_UPDATE_WAIT_MS),
  from: ShardPage.shape.from.unwrap().optional(),
  logs: z.enum([...LogStream.options, 'all']).optional(),
  logsAfter: z.string().max(100).optional(),
});
const Logs = z.object({
  shard: z.coerce.number().int().min(0).max(MAX_SHARDS).optional(),
  stream: LogStream.optional(),
  order: z.enum(['shard', 'arrival']).default('shard'),
  after: z.string().max(100).default(''),
});
const ArchiveFormat = z.object({ format: z.enum(['tar.gz', 'zip']).default('tar.gz') });
/** `e` is the link's expiry in seconds since 1970, and `sig` its signature. */
const SignedLink = ArchiveFormat.extend({ e: z.string().max(20).default(''), sig: z.string().max(100).default('') });
/** A session's id starts with that of its device, so the coordinator keeps nothing of it. */
const BySession = z.object({ session: z.string().regex(/^[\w-]{1,64}\.[\w-]{1,64}$/, 'expected the id of an exec session') });
const ByCall = ByJob.extend({ call: WorkerCall.shape.id });
const TableQuery = z.object({
  format: z.enum(['json', 'csv']).default('json'),
  limit: z.coerce.number().int().min(1).optional(),
});
const SUBMIT_DESCRIPTION =
  'The caller chooses `id`, so repeating a request creates one job. The defaults shown are those of a spec with `module`; docs/reference/job-spec.md has those of a spec with `run`.';

/** `audit` has the category of the audit log's entry and its phrase, whose verb is given as `infinitive/past`. */
export const JOB_ROUTES = {
  'POST /api/jobs': {
    id: 'submitJob',
    summary: 'Submit a job',
    roles: SUBMITTERS,
    description: SUBMIT_DESCRIPTION,
    body: Submission,
    status: 201,
    response: JobSummary,
    bodyError: 'BAD_SPEC',
    audit: ['jobs', 'submit/submitted the job {job}'],
  },
  'GET /api/jobs': { id: 'listJobs', summary: 'List jobs, newest first', roles: VIEWERS, query: Listing, response: z.array(JobSummary) },
  'GET /api/jobs/:id': {
    id: 'getJob',
    summary: 'Get the state of a job',
    roles: VIEWERS,
    jobUse: 'summary',
    params: ByJob,
    response: JobSummary,
  },
  'GET /api/jobs/:id/updates': {
    id: 'awaitJobUpdate',
    summary: 'Wait for a change of a job, and get its next results',
    roles: VIEWERS,
    jobUse: 'summary',
    params: ByJob,
    query: Updates,
    response: json<JobUpdate>(),
  },
  'DELETE /api/jobs/:id': {
    id: 'deleteJob',
    summary: 'Delete a job that has ended',
    roles: SUBMITTERS,
    params: ByJob,
    response: json<{ id: string; deleted: boolean }>(),
    audit: ['jobs', 'delete/deleted the job {job}'],
  },
  'GET /api/old-jobs': {
    id: 'previewOldJobs',
    summary: 'Count the jobs that ended before a time, and what deleting them frees',
    roles: SUBMITTERS,
    query: OldJobsQuery,
    response: OldJobsPreview,
  },
  'POST /api/old-jobs/delete': {
    id: 'deleteOldJobs',
    summary: 'Delete jobs that ended before a time',
    roles: SUBMITTERS,
    body: OldJobsOrder,
    response: DeletedJobs,
    audit: ['jobs', 'delete/deleted old jobs'],
  },
  'POST /api/jobs/:id/pause': {
    id: 'pauseJob',
    summary: 'Pause a job',
    roles: SUBMITTERS,
    params: ByJob,
    response: JobSummary,
    audit: ['jobs', 'pause/paused the job {job}'],
  },
  'POST /api/jobs/:id/suspend': {
    id: 'suspendJob',
    summary: 'Pause a job, and suspend its running shards',
    roles: SUBMITTERS,
    params: ByJob,
    response: SuspendedJob,
    audit: ['jobs', 'pause/paused the job {job} and suspended its shards'],
  },
  'POST /api/jobs/:id/resume': {
    id: 'resumeJob',
    summary: 'Resume a paused job',
    roles: SUBMITTERS,
    params: ByJob,
    response: JobSummary,
    audit: ['jobs', 'resume/resumed the job {job}'],
  },
  'POST /api/jobs/:id/cancel': {
    id: 'cancelJob',
    summary: 'Cancel a job',
    roles: SUBMITTERS,
    params: ByJob,
    response: JobSummary,
    audit: ['jobs', 'cancel/cancelled the job {job}'],
  },
  'PUT /api/jobs/:id/priority': {
    id: 'setJobPriority',
    summary: 'Change the priority of the shards that have not started',
    roles: SUBMITTERS,
    params: ByJob,
    body: NewPriority,
    response: JobSummary,
    audit: ['jobs', 'change/changed the priority of the job {job}'],
  },
  'PUT /api/jobs/:id/time-limit': {
    id: 'setJobTimeLimit',
    summary: 'Change a session’s time limit, counted from its start',
    roles: SUBMITTERS,
    params: ByJob,
    body: NewTimeLimit,
    response: JobSummary,
    audit: ['jobs', 'change/changed the time limit of the job {job}'],
  },
  'POST /api/jobs/:id/shards/:index/restart': {
    id: 'restartShard',
    summary: 'Stop a running shard and run it again, without counting a failure',
    roles: SUBMITTERS,
    params: ByShard,
    response: json<{ id: string; index: number }>(),
    takesIdempotencyKey: true,
    audit: ['jobs', 'restart/restarted a shard of the job {job}'],
  },
  'GET /api/jobs/:id/shards/:index/resources': {
    id: 'getShardResources',
    summary: 'Get the CPU and memory use of a shard’s running attempts over time',
    roles: VIEWERS,
    params: ByShard,
    response: z.array(AttemptResourceUse),
  },
  'POST /api/jobs/:id/shards': {
    id: 'appendShards',
    summary: 'Append shards to an open job',
    roles: SUBMITTERS,
    params: ByJob,
    query: AppendQuery,
    body: Append,
    response: AppendAnswer,
    audit: false,
    description: 'Idempotent by `first`. See docs/reference/open-jobs.md.',
  },
  // This route only reads, and is a POST because its cursor may be too long for a URL.
  'POST /api/jobs/:id/results': {
    id: 'awaitResults',
    summary: 'Wait for the next results of an open job',
    roles: SUBMITTERS,
    params: ByJob,
    query: InlineQuery,
    body: ResultsQuery,
    response: ResultsPage,
    usesCachedKey: true,
    audit: false,
  },
  'POST /api/jobs/:id/calls': {
    id: 'callWorker',
    summary: 'Call a worker of a job with `open.calls`',
    roles: SUBMITTERS,
    params: ByJob,
    body: WorkerCall,
    response: WorkerCallAnswer,
    audit: false,
    description: 'Repeat it with the same `id` until it has a result. See docs/reference/open-jobs.md.',
  },
  'POST /api/jobs/:id/calls/:call/stop': {
    id: 'stopCall',
    summary: 'Stop the worker that runs a call',
    roles: SUBMITTERS,
    params: ByCall,
    response: json<{ id: string; call: string }>(),
    description: 'The call fails. A call that no worker has yet is not affected.',
    audit: ['jobs', 'stop/stopped a call of the open job {job}'],
  },
  'POST /api/jobs/:id/upload': {
    id: 'reportUpload',
    summary: 'Report the uploaded inputs of a job that was submitted with `upload.continues`',
    roles: SUBMITTERS,
    params: ByJob,
    body: UploadReport,
    response: JobSummary,
    audit: false,
    description: 'Repeat it at least every 5 s until `upload.finishedAt` is set, or the job has ended.',
  },
  'POST /api/jobs/:id/close': {
    id: 'closeJob',
    summary: 'Close an open job, which is sealed once its shards have finished',
    roles: SUBMITTERS,
    params: ByJob,
    body: Close,
    response: JobSummary,
    audit: ['jobs', 'close/closed the open job {job}', 'step'],
  },
  'POST /api/jobs/:id/shards/:index/stop': {
    id: 'stopShard',
    summary: 'Stop the running attempts of an open job’s shard',
    roles: SUBMITTERS,
    params: ByShard,
    response: json<{ id: string; index: number }>(),
    description: 'They count as failed. A shard that no device has yet is not affected.',
    audit: ['jobs', 'stop/stopped a shard of the open job {job}'],
  },
  'POST /api/jobs/:id/exec': {
    id: 'startExec',
    summary: 'Start a command or a shell in the sandbox of a running shard',
    roles: SUBMITTERS,
    params: ByJob,
    body: ExecRequest,
    status: 201,
    response: ExecStarted,
    description: 'The attempt is marked as entered first. Only the same key can use the session.',
    audit: ['jobs', 'enter/entered a shard of the job {job}'],
  },
  'POST /api/jobs/:id/publish': {
    id: 'startPublish',
    summary: 'Start a tunnel to ports of a running shard',
    roles: SUBMITTERS,
    params: ByJob,
    body: PublishRequest,
    status: 201,
    response: ExecStarted,
    description:
      'For the job’s owner and admins. The attempt is marked as entered. The same key then opens the WebSocket `/api/tunnels/SESSION`.',
    clients: 'same level',
    audit: ['jobs', 'connect/connected to ports of the job {job}'],
  },
  'POST /api/exec/:session': {
    id: 'execStep',
    summary: 'Read from an exec session, write to it, resize its terminal, keep it open or close it',
    roles: SUBMITTERS,
    params: BySession,
    body: ExecStep,
    response: ExecResult,
    audit: false,
    description:
      'Reads and writes are each numbered from 0. Repeat a step while its result is `pending`. A write of null ends the input, and the last read has the `exitCode`.',
  },
  'POST /api/jobs/:id/retry': {
    id: 'retryJob',
    summary: 'Run a failed or cancelled job again, as a new job',
    roles: SUBMITTERS,
    params: ByJob,
    body: RetryRequest,
    status: 201,
    response: JobSummary,
    audit: ['jobs', 'retry/retried the job {job}'],
  },
  'POST /api/jobs/:id/repair': {
    id: 'repairJob',
    summary: 'Repeat the shards that lacked something with more files, as a new job',
    roles: SUBMITTERS,
    params: ByJob,
    body: RepairRequest,
    status: 201,
    response: JobSummary,
    audit: ['jobs', 'retry/repaired the job {job}'],
    description:
      'Only for the job’s submitter and admins. A job has at most one repair, which its `repairedBy` names. The request can be repeated.',
  },
  'GET /api/jobs/:id/description': {
    id: 'describeJob',
    summary: 'Get the command, inputs, variables and limits of a job',
    roles: VIEWERS,
    params: ByJob,
    response: json<JobDescription>(),
    description: 'A viewer gets the names of the variables without their values.',
  },
  'GET /api/jobs/:id/spec': {
    id: 'getJobSpec',
    summary: 'Get a spec that submits the same work again',
    roles: SUBMITTERS,
    params: ByJob,
    response: json<JobSpec>(),
  },
  'GET /api/jobs/:id/files': {
    id: 'listJobFiles',
    summary: 'List the files that a job was submitted with',
    roles: VIEWERS,
    params: ByJob,
    response: json<JobFiles>(),
  },
  'GET /api/jobs/:id/input': {
    id: 'getJobInput',
    summary: 'Download an object of a job’s bundles, shard table or file times',
    roles: SUBMITTERS,
    params: ByJob,
    query: z.object({ sha256: Sha256 }),
    response: [BINARY],
  },
  'GET /api/jobs/:id/outputs': {
    id: 'listOutputs',
    summary: 'List the shard index, hash and size of each output',
    roles: VIEWERS,
    params: ByJob,
    response: json<{ index: number; ref: ObjectRef }[]>(),
  },
  'GET /api/jobs/:id/result': {
    id: 'getResult',
    summary: 'Download the output of the merge step',
    roles: VIEWERS,
    jobUse: 'results',
    params: ByJob,
    response: [BINARY],
  },
  'GET /api/jobs/:id/archive': {
    id: 'createArchiveLink',
    summary: 'Get a link to all results of a finished job',
    roles: VIEWERS,
    jobUse: 'results',
    params: ByJob,
    query: ArchiveFormat,
    response: json<{ url: string }>(),
    description: 'Returns `{ url }`, which is valid for one minute and needs no key.',
  },
  'GET /api/jobs/:id/lost-outputs': {
    id: 'listLostOutputs',
    summary: 'List the accepted shards whose output the store has lost',
    roles: VIEWERS,
    params: ByJob,
    query: z.object({ verify: z.literal('all').optional() }),
    response: z.object({ shards: z.array(z.number()) }),
    description: 'A damaged output counts as lost. Outputs above 4 MiB are checked only for their size, unless `verify` is `all`.',
  },
  'GET /api/archives/:id': {
    id: 'getArchive',
    summary: 'Download all results as a .tar.gz or .zip from such a link',
    roles: NO_KEY,
    params: ByJob,
    query: SignedLink,
    response: ['application/gzip', 'application/zip'],
  },
  'POST /api/jobs/:id/export': {
    id: 'exportResults',
    summary: 'Write the accepted results of a sealed job to a bucket',
    roles: SUBMITTERS,
    params: ByJob,
    body: ExportOrder,
    response: json<ExportedResults>(),
    description: 'Returns `{ out, files, bytes, pruned, warnings }` when all are written. A repeated request writes only what is missing.',
    audit: ['jobs', 'write/wrote the results of the job {job} to a bucket'],
  },
  'GET /api/jobs/:id/imported': {
    id: 'listImported',
    summary: 'List the URL, ETag, size and SHA-256 of each object that a job has read from buckets',
    roles: VIEWERS,
    params: ByJob,
  },
  'GET /api/jobs/:id/table': {
    id: 'getTable',
    summary: 'Get the parameters, outcomes and results of all shards as one table',
    roles: VIEWERS,
    jobUse: 'results',
    params: ByJob,
    query: TableQuery,
    response: ResultTable,
    description: 'With `format=csv` the response is a CSV file. `limit` is the most rows, and does not change the columns.',
  },
  'GET /api/jobs/:id/pipeline': {
    id: 'getPipeline',
    summary: 'List a job and the jobs that `from` and `needs` connect it with',
    roles: VIEWERS,
    jobUse: 'summary',
    params: ByJob,
    response: z.array(JobSummary),
  },
  'GET /api/jobs/:id/reuse': {
    id: 'explainReuse',
    summary: 'Explain why a job with `cache` reused nothing',
    roles: VIEWERS,
    params: ByJob,
    response: ReuseReport,
  },
  'GET /api/jobs/:id/logs': {
    id: 'getLogs',
    summary: 'Read a page of the shards’ stdout and stderr',
    roles: VIEWERS,
    params: ByJob,
    query: Logs,
    response: json<LogPage>(),
  },
  'GET /api/jobs/:id/record': {
    id: 'getWatchRecord',
    summary: 'Read what the shards’ commands looked for and did not find',
    roles: VIEWERS,
    params: ByJob,
    response: json<JobWatchRecord>(),
  },
  'GET /api/jobs/:id/records': {
    id: 'listShardRecords',
    summary: 'Read the record of each attempt of 100 shards',
    roles: VIEWERS,
    params: ByJob,
    query: z.object({ from: z.coerce.number().int().min(0).max(MAX_SHARDS).default(0).describe('the first shard') }),
    response: json<readonly ShardRecord[]>(),
  },
  'GET /api/jobs/:id/log': {
    id: 'listJobEvents',
    summary: 'List the events of a job’s attempts',
    roles: VIEWERS,
    params: ByJob,
    query: History,
    response: json<HistoryEntry[]>(),
  },
  'GET /api/jobs/:id/why': {
    id: 'explainJob',
    summary: 'Explain why a job is waiting',
    roles: VIEWERS,
    params: ByJob,
    response: WhyPending,
  },
} satisfies Routes;
