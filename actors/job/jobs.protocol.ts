import type { ShardWarning } from '#contract/agent/attempt-report.ts';
import type { ProvidedEnvironment, WantedEnvironment } from '#contract/api/environments.ts';
import type { JobDescription } from '#contract/api/job-description.ts';
import type { HistoryEntry, JobSnapshot, JobSummary, ShardDetail, SuspendedJob } from '#contract/api/live.ts';
import type { Append, Appended, InlineQuery, ResultsPage, ResultsQuery, WorkerCall, WorkerCallAnswer } from '#contract/api/open-jobs.ts';
import type { JobFiles, RepairRequest, RetryChanges } from '#contract/api/retry.ts';
import type { LogPage, ShardReport } from '#contract/api/shard-reports.ts';
import type { DeletedJobs } from '#contract/api/upkeep/old-jobs.ts';
import type { ExportedResults, ExportOrder } from '#contract/data/buckets.ts';
import type { EnteredAttempt } from '#contract/exec/entered.ts';
import type { JobSpec, Submission } from '#contract/jobs/job-spec.ts';
import type { JobWatchRecord, ShardRecord } from '#contract/agent/watch-record.ts';
import type { Caller } from '#contract/api/owner-check.ts';
import type { UploadReport } from '#contract/data/job-upload.ts';
import type { WhyPending } from '#contract/jobs/why-pending.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { LogGrowth, SignedHead } from '#contract/receipts/manifest-log.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { ActorRef, Ref } from '#runtime/actor/ref.ts';
import type { NewAttemptReport } from '#store/attempt-reports.ts';
import type { HistoryQuery } from '#store/history.ts';
import type { JobListQuery } from '#store/job-list.ts';
import type { OldJobs } from '#store/retention.ts';
import type { JobRow } from '#store/rows.ts';
import type { HandOverCounts, HandOverOrder } from '#store/tenant-policy.ts';

import type {
  AttemptEvent,
  AttemptRecall,
  AttemptReport,
  CheckpointEvent,
  FailedFilesEvent,
  IncomingVote,
  IncomingVotes,
  LeaseEvent,
  OutputOffer,
  PlacedLease,
} from './job-events.protocol.ts';
import type { JobRef } from './job.protocol.ts';
import type { LogRequest } from './views/read-logs.ts';

/** All jobs of this coordinator's partitions. It starts JobActors and routes their messages, and never waits. */
export const JobsProtocol = protocol('jobs', {
  /** The job is in the store and unfinished. */
  created: tell<string>(),
  leased: tell<PlacedLease[]>(),
  vote: tell<IncomingVote>(),
  votes: tell<IncomingVotes>(),
  offer: tell<OutputOffer>(),
  attempt: tell<AttemptEvent>(),
  leaseEvent: tell<LeaseEvent>(),
  checkpoint: tell<CheckpointEvent>(),
  failedFiles: tell<FailedFilesEvent>(),
  /** Logs, progress and usage. They are stored also after the job has ended. */
  attemptReport: tell<NewAttemptReport & { readonly warnings?: readonly ShardWarning[] }>(),
  report: tell<AttemptReport[]>(),
  recall: tell<AttemptRecall>(),
  /** After a database outage the outcome of the last commits is unknown, so every job is read again. */
  reload: tell(),
  /** This coordinator now owns these partitions at these epochs, and starts their jobs. */
  gained: ask<ReadonlyMap<number, number>>(),
  /** This coordinator no longer owns these partitions. Resolves when their jobs have stopped and have no pending writes. */
  released: ask<readonly number[]>(),
  /** The actor of an unfinished job. */
  find: ask<string, JobRef | null>(),
});
export type JobsRef = Ref<typeof JobsProtocol>;
/** The messages for a job, on whichever coordinator owns it. */
export type JobRoutes = Omit<JobsRef, keyof ActorRef | 'reload' | 'gained' | 'released'>;

/** The identity behind a submission. */
export interface Submitter extends Caller {
  /** The API key, on whose behalf the job may call models. */
  readonly keyId?: string;
  /** The coordinator acts for this person, with objects that it has stored itself or checked before. */
  readonly isGrid?: true;
}

/** The requests of a client that appends shards to a running job (docs/reference/open-jobs.md). Each can be repeated. */
export interface OpenJobService {
  append(job: string, append: Append, by: Submitter): Promise<Appended>;
  /** Runs an input in a worker of a job with `open.calls`. @throws GridError CONFLICT if the job has ended; BUSY */
  call(job: string, call: WorkerCall, by: Submitter): Promise<Omit<WorkerCallAnswer, 'waiting'>>;
  close(job: string, shards: number | undefined, tenant: string | null): Promise<void>;
  /** Stops the shard's current attempts, which count as failed. A shard without one is not affected. */
  stopShard(job: string, index: number, tenant: string | null): Promise<void>;
  /** Stops the attempt that runs this call. */
  stopCall(job: string, call: string, tenant: string | null): Promise<void>;
  /** Waits until a shard that the cursor does not cover has finished, or the job has ended. A job with `open.calls` has no results here. */
  results(job: string, query: ResultsQuery & InlineQuery, tenant: string | null): Promise<Omit<ResultsPage, 'waiting'>>;
}

/** The operations on jobs that the API offers. It reads the store itself, so that a long response never delays the routing actors. */
export interface JobService extends OpenJobService {
  /** `targets` replace `notify` for a caller that has stored them. */
  submit(submission: Submission & { readonly targets?: JobRow['notify'] }, by: Submitter): Promise<JobSummary>;
  /** Lets the shards start whose inputs have arrived, in a job that was submitted with `upload.continues`. It can be repeated. */
  reportUpload(job: string, report: UploadReport, by: Submitter): Promise<JobSummary>;
  /** Submits the spec of a job that failed or was cancelled again, as the job `id`. With `failedOnly` it inherits the accepted shards. */
  retry(job: string, id: string, by: Submitter, failedOnly?: boolean, changes?: RetryChanges): Promise<JobSummary>;
  /** Submits a finished captured job again. The new job inherits the accepted shards that the request does not name. */
  repair(job: string, by: Submitter, request: RepairRequest): Promise<JobSummary>;
  /** Finds an environment in the tenant's cache, or starts its build. `id` is a fresh UUID. */
  environment(wanted: WantedEnvironment, id: string, by: Submitter): Promise<ProvidedEnvironment>;
  /** The files that the job was submitted with. */
  files(job: string, tenant: string | null): Promise<JobFiles>;
  describe(job: string, tenant: string | null): Promise<JobDescription>;
  /**
   * The spec with which `submit` runs the same work again. The caller may then name its objects.
   *
   * @throws GridError CONFLICT, or NOT_FOUND if a job that it needs is deleted
   */
  spec(job: string, by: Submitter): Promise<JobSpec>;
  /** A `tenant` of null matches any tenant. Rejects with NOT_FOUND if there is no such job for the tenant. */
  control(job: string, action: 'pause' | 'resume' | 'cancel' | 'abandon', tenant: string | null): Promise<JobSummary>;
  /** Pauses the job unless it is paused, and suspends its running attempts until it is resumed. */
  suspend(job: string, tenant: string | null): Promise<SuspendedJob>;
  /**
   * Applies to the shards that have not started, and raises the priority of a build for which the job waits. CONFLICT if the job has ended.
   */
  setPriority(job: string, priority: number, tenant: string | null): Promise<JobSummary>;
  /** @throws GridError CONFLICT unless the job is an unfinished session that has run for less than this time */
  setTimeLimit(job: string, seconds: number, tenant: string | null): Promise<JobSummary>;
  /** Stops the shard's attempts without counting a failure, so that it is leased again. CONFLICT if it has none. */
  restartShard(job: string, index: number, tenant: string | null): Promise<void>;
  /** Deletes a finished job with all its data. CONFLICT while it is unfinished, or while an unfinished job needs it. */
  remove(job: string, tenant: string | null): Promise<void>;
  /** Deletes such jobs for a few seconds, except those that another job needs. */
  removeOld(which: OldJobs): Promise<DeletedJobs>;
  summary(job: string, tenant: string | null): Promise<JobSummary>;
  /** The summary and the state of every shard. For progress alone, the summary is cheaper. */
  snapshot(job: string, tenant: string | null): Promise<JobSnapshot>;
  shard(job: string, index: number, tenant: string | null): Promise<ShardDetail>;
  /** The input, outcome and usage of the shards from `from` to before `to`. */
  shardReports(
    job: string,
    range: { readonly from: number; readonly to: number },
    tenant: string | null,
    withSaved?: boolean,
  ): Promise<ShardReport[]>;
  /** Resolves when the logs and usage that a running job has received are in the store. Never rejects for a job that has ended. */
  storeReports(id: string): Promise<void>;
  /** As `Store.handOver`, and tells the actors of the unfinished jobs. */
  handOver(order: HandOverOrder): Promise<HandOverCounts>;
  /** Stores that someone has entered the attempt with `corpgrid exec`. The caller has checked the tenant. */
  markEntered(id: string, mark: EnteredAttempt): Promise<void>;
  logs(job: string, request: LogRequest, tenant: string | null): Promise<LogPage>;
  /** What the sandboxes have observed of the job's commands so far, such as files that they did not find. */
  watchRecord(job: string, tenant: string | null): Promise<JobWatchRecord>;
  /** The records of `RECORD_PAGE_SHARDS` shards, by shard and attempt. */
  shardRecords(job: string, from: number, tenant: string | null): Promise<readonly ShardRecord[]>;
  /** The latest events of the job's shards, newest first. */
  history(job: string, query: HistoryQuery, tenant: string | null): Promise<HistoryEntry[]>;
  /** Why shards of the job wait, or why the shard with this index waits. */
  why(job: string, index: number | null, tenant: string | null): Promise<WhyPending>;
  /** Accepted output of one shard: the object, and its bytes when they are small. */
  output(job: string, index: number, tenant: string | null): Promise<{ ref: ObjectRef; bytes: Uint8Array | null }>;
  outputs(
    job: string,
    tenant: string | null,
    range?: { readonly from: number; readonly to: number },
  ): Promise<{ index: number; ref: ObjectRef }[]>;
  /** The receipts of a sealed job in shard order and in portions, or that of one shard. NOT_FOUND before the seal. */
  receipts(job: string, index: number | null, tenant: string | null): Promise<AsyncIterable<readonly Receipt[]>>;
  /** Writes the accepted results of a sealed job to a bucket, with the keys of `person`. CONFLICT before the seal. */
  exportResults(job: string, order: ExportOrder & { person: string }, tenant: string | null, signal: AbortSignal): Promise<ExportedResults>;
  /** Newest first. */
  list(tenant: string | null, limit: number, only?: Omit<JobListQuery, 'tenant' | 'limit' | 'arePrivate'>): Promise<JobSummary[]>;
  /** The signed head of the log of manifests; NOT_FOUND while no job was sealed. */
  logHead(): Promise<SignedHead>;
  /** A consistency proof from the log's size `from` to its current size. CONFLICT if the log is smaller. */
  logGrowth(from: number): Promise<LogGrowth>;
  /** Drops cached rows after a database outage, which may have lost the last commits. */
  reload(): void;
}
