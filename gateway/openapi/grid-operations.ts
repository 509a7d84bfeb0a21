import { z } from 'zod';

import { EnrolReply, EnrolRequest } from '#contract/agent/enrolment.ts';
import { EngineRequest } from '#contract/agent/engine-request.ts';
import { ClusterReport } from '#contract/api/cluster-report.ts';
import { CoordinatorSummary } from '#contract/api/coordinators.ts';
import * as deployed from '#contract/api/deployments.ts';
import { Builder, EnvironmentSummary, ProvidedEnvironment, WantedEnvironment } from '#contract/api/environments.ts';
import { ErasureDetail, ErasureQuery, ErasureSummary } from '#contract/api/erasures.ts';
import { AttemptResourceUse, DeviceActivity, DeviceAvailability, GridHistory, ResourceUse } from '#contract/api/history.ts';
import { DeviceSummary, DeviceTrust, JobSummary, ShardDetail } from '#contract/api/live.ts';
import { DeletedPool, DeviceChange, NewPool, PoolChange, PoolDevices, PoolSummary } from '#contract/api/pools.ts';
import { SweepOrder } from '#contract/api/sweep-report.ts';
import { NoticeSummary } from '#contract/api/notices.ts';
import { SecretChange, SecretSummary } from '#contract/api/secrets.ts';
import { TenantStorage } from '#contract/data/storage.ts';
import { PolicyChange } from '#contract/api/tenant-policy.ts';
import { TrustReport } from '#contract/api/trust-report.ts';
import { DeviceHistoryQuery, DeviceHistoryRow, Prices, UsageTotals, UsageTotalsQuery } from '#contract/api/usage-totals.ts';
import { ExportOrder } from '#contract/data/buckets.ts';
import { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import { NewSchedule } from '#contract/schedules/schedules.ts';
import { FitQuery, PreviewModel } from '#contract/inference/model-fit.ts';
import { UploadQuery } from '#contract/data/uploads.ts';
import { AddModel, ConfigureModel, JoinModel, LoadModel, PullModel, UnloadModel } from '#contract/inference/models.ts';
import { Submission } from '#contract/jobs/job-spec.ts';
import { Append, Appended, Close, ResultsPage, ResultsQuery, WorkerCall, WorkerCallAnswer } from '#contract/api/open-jobs.ts';
import { ResultTable } from '#contract/api/result-table.ts';
import { ReuseReport } from '#contract/api/reuse-report.ts';
import { ExecRequest, ExecResult, ExecStarted, ExecStep } from '#contract/exec/exec.ts';
import { WhyPending } from '#contract/jobs/why-pending.ts';
import { ObjectRef } from '#contract/primitives.ts';
import { AnswerReceipt } from '#contract/receipts/answer-receipt.ts';
import { RotateRequest, SignedKeyList } from '#contract/receipts/former-keys.ts';
import { LogGrowth, SignedHead } from '#contract/receipts/manifest-log.ts';
import { Receipt } from '#contract/receipts/receipt.ts';

import * as archives from '../downloads/archive-routes.ts';
import * as join from '../join/join-routes.ts';
import * as actors from '../rest/actor-routes.ts';
import * as keys from '../rest/admin-routes.ts';
import * as deployments from '../rest/deployment-routes.ts';
import * as devices from '../rest/device-routes.ts';
import * as environments from '../rest/environment-routes.ts';
import * as erasures from '../rest/erasure-routes.ts';
import * as events from '../rest/event-routes.ts';
import { BySession } from '../rest/exec-routes.ts';
import * as history from '../rest/history-routes.ts';
import * as jobs from '../rest/job-routes.ts';
import * as log from '../rest/log-routes.ts';
import * as models from '../rest/model-routes.ts';
import { ByPull } from '../rest/stored-model-routes.ts';
import * as objects from '../rest/object-routes.ts';
import { ByCall } from '../rest/open-job-routes.ts';
import * as pools from '../rest/pool-routes.ts';
import * as receipts from '../rest/receipt-routes.ts';
import { NoticeQuery } from '../rest/notice-routes.ts';
import * as secrets from '../rest/secret-routes.ts';
import * as signIn from '../rest/sign-in-routes.ts';
import * as tenants from '../rest/tenant-routes.ts';
import * as usage from '../rest/usage-routes.ts';
import { TableQuery } from '../tables/table-route.ts';
import { BINARY, type Operations } from './operation.ts';

/** The schemas that get a name of their own in the document. Other bodies are named after their operation. */
// prettier-ignore
export const NAMED_SCHEMAS: Readonly<Record<string, z.ZodType>> = {
  AnswerReceipt, ClusterReport, DeviceSummary, DeviceTrust, EnrolReply, EnvironmentSummary, JobSummary, LogGrowth, PoolSummary, Receipt, ShardDetail,
  SignedHead, SignedKeyList, Submission, WhyPending,
};

const admin = true;
const job = { params: jobs.ById };
const shard = { params: jobs.ByShard };
const device = { params: devices.ById };
const model = { params: models.ByName };
const pool = { admin, params: pools.ByName } as const;
const deployment = { params: deployments.ByName, query: secrets.OfTenant };
const entity = { ...deployment, params: deployments.ByEntity };
const SUBMIT =
  'The caller chooses `id`, so repeating a request creates one job. The defaults shown are those of a spec with `module`; docs/reference/job-spec.md has those of a spec with `run`.';
const UPLOAD =
  'Returns `{ state: "present" }`, or `{ state: "missing", put: { method, url, headers } }`: the request that uploads the bytes. ' +
  'Above 4 MiB, `chunked` is the URL of an upload in chunks, and above 4 GiB there is no `put`.';
const CHUNKED = {
  description: 'Use the URL in `chunked`. docs/reference/file-formats.md describes the requests.',
  params: objects.ByHash,
  query: UploadQuery,
};
const SIGNED = { wildcard: 'path', description: 'Use the signed URL as it was issued. This route does not exist on a grid with S3.' };

/** The routes outside `/v1`, by tag. */
// prettier-ignore
export const GRID_OPERATIONS: Readonly<Record<string, Operations>> = {
  Jobs: {
    'POST /api/jobs': { id: 'submitJob', summary: 'Submit a job', description: SUBMIT, body: Submission, status: 201, response: JobSummary },
    'GET /api/jobs': { id: 'listJobs', summary: 'List jobs, newest first', query: jobs.Listing, response: z.array(JobSummary) },
    'GET /api/jobs/:id': { id: 'getJob', summary: 'Get the state of a job', ...job, response: JobSummary },
    'GET /api/jobs/:id/updates': { id: 'awaitJobUpdate', summary: 'Wait for a change of a job, and get its next results', ...job, query: jobs.Updates },
    'DELETE /api/jobs/:id': { id: 'deleteJob', summary: 'Delete a job that has ended', ...job },
    'POST /api/jobs/:id/pause': { id: 'pauseJob', summary: 'Pause a job', ...job, response: JobSummary },
    'POST /api/jobs/:id/resume': { id: 'resumeJob', summary: 'Resume a paused job', ...job, response: JobSummary },
    'POST /api/jobs/:id/cancel': { id: 'cancelJob', summary: 'Cancel a job', ...job, response: JobSummary },
    'PUT /api/jobs/:id/priority': { id: 'setJobPriority', summary: 'Change the priority of the shards that have not started', ...job, body: jobs.NewPriority, response: JobSummary },
    'POST /api/jobs/:id/shards/:index/restart': { id: 'restartShard', summary: 'Stop a running shard and run it again, without counting a failure', ...shard },
    'GET /api/jobs/:id/shards/:index/resources': { id: 'getShardResources', summary: 'Get the CPU and memory use of a shard’s running attempts over time', ...shard, response: z.array(AttemptResourceUse) },
    'POST /api/jobs/:id/shards': { id: 'appendShards', summary: 'Append shards to an open job', description: 'Idempotent by `first`. See docs/reference/open-jobs.md.', ...job, body: Append, response: Appended },
    'POST /api/jobs/:id/results': { id: 'awaitResults', summary: 'Wait for the next results of an open job', ...job, body: ResultsQuery, response: ResultsPage },
    'POST /api/jobs/:id/calls': { id: 'callWorker', summary: 'Call a worker of a job with `open.calls`', description: 'Repeat it with the same `id` until it has a result. See docs/reference/open-jobs.md.', ...job, body: WorkerCall, response: WorkerCallAnswer },
    'POST /api/jobs/:id/calls/:call/stop': { id: 'stopCall', summary: 'Stop the worker that runs a call', description: 'The call fails. A call that no worker has yet is not affected.', ...job, params: ByCall },
    'POST /api/jobs/:id/close': { id: 'closeJob', summary: 'Close an open job, which is sealed once its shards have finished', ...job, body: Close, response: JobSummary },
    'POST /api/jobs/:id/shards/:index/stop': { id: 'stopShard', summary: 'Stop the running attempts of an open job’s shard', description: 'They count as failed. A shard that no device has yet is not affected.', ...shard },
    'POST /api/jobs/:id/exec': { id: 'startExec', summary: 'Start a command or a shell in the sandbox of a running shard', description: 'The attempt is marked as entered first. Only the same key can use the session.', ...job, body: ExecRequest, status: 201, response: ExecStarted },
    'POST /api/exec/:session': { id: 'execStep', summary: 'Read from an exec session, write to it, resize its terminal, keep it open or close it', description: 'Reads and writes are each numbered from 0. Repeat a step while its result is `pending`. A write of null ends the input, and the last read has the `exitCode`.', params: BySession, body: ExecStep, response: ExecResult },
    'POST /api/jobs/:id/retry': { id: 'retryJob', summary: 'Run a failed or cancelled job again, as a new job', ...job, body: jobs.Again, status: 201, response: JobSummary },
    'GET /api/jobs/:id/description': { id: 'describeJob', summary: 'Get the command, inputs, variables and limits of a job', description: 'A viewer gets the names of the variables without their values.', ...job },
    'GET /api/jobs/:id/spec': { id: 'getJobSpec', summary: 'Get a spec that submits the same work again', ...job },
    'GET /api/jobs/:id/files': { id: 'listJobFiles', summary: 'List the files that a job was submitted with', ...job },
    'GET /api/jobs/:id/outputs': { id: 'listOutputs', summary: 'List the shard index, hash and size of each output', ...job },
    'GET /api/jobs/:id/result': { id: 'getResult', summary: 'Download the output of the merge step', ...job, response: [BINARY] },
    'GET /api/jobs/:id/archive': { id: 'createArchiveLink', summary: 'Get a link to all results of a finished job', description: 'Returns `{ url }`, which is valid for one minute and needs no key.', ...job, query: archives.ArchiveFormat },
    'GET /api/archives/:id': { id: 'getArchive', summary: 'Download all results as a .tar.gz or .zip from such a link', ...job, query: archives.SignedLink, response: ['application/gzip', 'application/zip'] },
    'POST /api/jobs/:id/export': { id: 'exportResults', summary: 'Write the accepted results of a sealed job to a bucket', description: 'Returns `{ out, files, bytes, pruned, warnings }` when all are written. A repeated request writes only what is missing.', ...job, body: ExportOrder },
    'GET /api/jobs/:id/imported': { id: 'listImported', summary: 'List the URL, ETag, size and SHA-256 of each object that a job has read from buckets', ...job },
    'GET /api/jobs/:id/table': { id: 'getTable', summary: 'Get the parameters, outcomes and results of all shards as one table', description: 'With `format=csv` the response is a CSV file. `limit` is the most rows.', ...job, query: TableQuery, response: ResultTable },
    'GET /api/jobs/:id/pipeline': { id: 'getPipeline', summary: 'List a job and the jobs that `from` and `needs` connect it with', ...job, response: z.array(JobSummary) },
    'GET /api/jobs/:id/reuse': { id: 'explainReuse', summary: 'Explain why a job with `cache` reused nothing', ...job, response: ReuseReport },
    'GET /api/jobs/:id/logs': { id: 'getLogs', summary: 'Read a page of the shards’ stdout and stderr', ...job, query: jobs.Logs },
    'GET /api/jobs/:id/log': { id: 'listJobEvents', summary: 'List the events of a job’s attempts', ...job, query: jobs.History },
    'GET /api/jobs/:id/why': { id: 'explainJob', summary: 'Explain why a job is waiting', ...job, response: WhyPending },
    'GET /api/jobs/:id/shards': { id: 'listShards', summary: 'List the input, state and outcome of shards', ...job, query: jobs.ShardPage },
    'GET /api/jobs/:id/shards/:index': { id: 'getShard', summary: 'Get the attempts and votes of a shard', ...shard, response: ShardDetail },
    'GET /api/jobs/:id/shards/:index/why': { id: 'explainShard', summary: 'Explain why a shard is waiting', ...shard, response: WhyPending },
    'GET /api/jobs/:id/shards/:index/chunks': { id: 'getOutputChunks', summary: 'Download the chunk list of a shard’s large output', ...shard, response: [BINARY] },
    'GET /api/jobs/:id/shards/:index/failed-files': { id: 'getFailedFiles', summary: 'Download the declared outputs that a failed shard left, as a file set', ...shard, response: [BINARY] },
    'GET /api/jobs/:id/shards/:index/output': { id: 'getOutput', summary: 'Download the output of a shard', ...shard, response: [BINARY] },
  },
  Schedules: {
    'GET /api/schedules': { id: 'listSchedules', summary: 'List schedules, each with its last run', query: secrets.OfTenant },
    'PUT /api/schedules/:name': { id: 'saveSchedule', summary: 'Create or replace a schedule, which acts for the caller’s key', ...deployment, body: NewSchedule },
    'GET /api/schedules/:name': { id: 'getSchedule', summary: 'Show a schedule with its steps and latest runs', ...deployment },
    'POST /api/schedules/:name/run': { id: 'runSchedule', summary: 'Start a run now; `lastRun` has its jobs', ...deployment },
    'POST /api/schedules/:name/pause': { id: 'pauseSchedule', summary: 'Start no runs at the due times', ...deployment },
    'POST /api/schedules/:name/resume': { id: 'resumeSchedule', summary: 'Continue a paused schedule at its next due time', ...deployment },
    'DELETE /api/schedules/:name': { id: 'deleteSchedule', summary: 'Delete a schedule; its jobs stay', ...deployment },
  },
  Deployments: {
    'GET /api/deployments': { id: 'listDeployments', summary: 'List deployments', query: secrets.OfTenant, response: z.array(deployed.DeploymentSummary) },
    'PUT /api/deployments/:name': { id: 'deploy', summary: 'Add a version, which takes over once a machine has loaded it', description: 'The spec is that of the job of a worker. `corpgrid deploy` and the SDK pack it.', ...deployment, body: deployed.NewVersion, response: deployed.DeploymentSummary },
    'GET /api/deployments/:name': { id: 'getDeployment', summary: 'Get the versions, workers and counts of a deployment', ...deployment, response: deployed.DeploymentDetail },
    'DELETE /api/deployments/:name': { id: 'deleteDeployment', summary: 'Delete a deployment with all its entities', ...deployment },
    'POST /api/deployments/:name/rollback': { id: 'rollBackDeployment', summary: 'Add a copy of an earlier version', ...deployment, body: deployed.Rollback, response: deployed.DeploymentSummary },
    'POST /api/deployments/:name/:kind/:id/:message': { id: 'callEntity', summary: 'Send a message to an entity, and get its reply', description: 'Calls of an entity with the same `Idempotency-Key` header take effect once within a day. With `Accept: text/event-stream`, the response has the parts that the handler streams. See docs/programs/durable-actors.md.', ...deployment, params: deployments.ByMessage, body: deployed.OneCall, response: deployed.CallReply },
    'POST /api/deployments/:name/:kind/:id': { id: 'callEntityInOrder', summary: 'Send several messages to an entity, in order', description: 'The response has the outcomes of the first calls. Send the others again with their keys.', ...entity, body: deployed.Calls, response: deployed.CallOutcomes },
    'GET /api/deployments/:name/entities': { id: 'listEntities', summary: 'List the entities of a deployment by kind and id', ...deployment, query: deployments.Listing, response: z.array(deployed.EntitySummary) },
    'GET /api/deployments/:name/entities/:kind/:id': { id: 'getEntity', summary: 'Get the state, mailbox, timers and last crash of an entity', ...entity, response: deployed.EntityDetail },
    'DELETE /api/deployments/:name/entities/:kind/:id': { id: 'deleteEntity', summary: 'Delete the state, messages and timers of an entity', ...entity },
    'GET /api/deployments/:name/logs': { id: 'getDeploymentLogs', summary: 'Read what the entities have printed', ...deployment, query: deployments.LogQuery, response: deployed.DeploymentLogs },
    'GET /api/deployments/:name/set-aside': { id: 'listSetAside', summary: 'List the messages that kept crashing their entities', ...deployment, query: deployments.After, response: z.array(deployed.SetAsideMessage) },
    'PUT /api/deployments/:name/limits': { id: 'setDeploymentLimits', summary: 'Change the limits on its entities and their bytes', admin: true, ...deployment, body: deployed.LimitsChange, response: deployed.DeploymentLimits },
    'PUT /api/deployments/:name/retry': { id: 'retryAllSetAside', summary: 'Queue all messages that were set aside again', ...deployment, response: deployed.Retried },
    'PUT /api/deployments/:name/retry/:number': { id: 'retrySetAside', summary: 'Queue one such message again', ...deployment, params: deployments.ByNumber },
    'DELETE /api/deployments/:name/set-aside/:number': { id: 'discardSetAside', summary: 'Delete such a message', ...deployment, params: deployments.ByNumber },
  },
  Notices: {
    'GET /api/notices': { id: 'listNotices', summary: 'List notices and their deliveries, newest first', query: NoticeQuery, response: NoticeSummary.array() },
    'GET /api/notices/secret': { id: 'getNoticeSecret', summary: 'Get the secret that signs the webhooks of a tenant', query: secrets.OfTenant },
    'POST /api/notices/secret': { id: 'rotateNoticeSecret', summary: 'Replace the secret that signs the webhooks of a tenant', query: secrets.OfTenant },
  },
  Erasures: {
    'POST /api/jobs/:id/erase': { id: 'eraseJob', summary: 'Erase the data of a job that has ended from its devices, and keep the job', params: erasures.ById, response: ErasureDetail },
    'GET /api/erasures': { id: 'listErasures', summary: 'List erasures, newest first', query: ErasureQuery, response: z.array(ErasureSummary) },
    'GET /api/erasures/:id': { id: 'getErasure', summary: 'Get the devices of an erasure, and which have confirmed', description: 'The erasure of a job has the id of the job.', params: erasures.ById, response: ErasureDetail },
  },
  Environments: {
    'GET /api/environments': { id: 'listEnvironments', summary: 'List environments, the most recently used first', response: z.array(EnvironmentSummary) },
    'POST /api/environments': { id: 'provideEnvironment', summary: 'Get the download address of an environment, or start its build', body: WantedEnvironment, response: ProvidedEnvironment },
    'GET /api/environments/:id': { id: 'getEnvironment', summary: 'Get an environment', params: environments.ById, response: EnvironmentSummary },
    'GET /api/environments/:id/lock': { id: 'getEnvironmentLock', summary: 'Get the exact packages of an environment', params: environments.ById, response: EnvironmentLock },
    'GET /api/jobs/:id/lock': { id: 'getJobLock', summary: 'Get the exact packages of the environment that a job got', ...job, response: EnvironmentLock },
    'DELETE /api/environments/:id': { id: 'deleteEnvironment', summary: 'Delete an environment, and cancel its build', params: environments.ById },
    'GET /api/builders': { id: 'listBuilders', summary: 'List the devices that build environments', response: z.array(Builder) },
    'PUT /api/builders/:id': { id: 'addBuilder', summary: 'Let a device build environments', admin, ...device, response: z.array(Builder) },
    'DELETE /api/builders/:id': { id: 'removeBuilder', summary: 'Stop assigning builds to a device', admin, ...device, response: z.array(Builder) },
  },
  Objects: {
    'POST /api/objects': { id: 'createUpload', summary: 'Get a signed request that uploads a file', description: UPLOAD, body: ObjectRef },
    'PUT /api/objects/:sha256': { id: 'uploadObject', summary: 'Upload a file through the coordinator', description: 'For browsers, which cannot use a signed request to S3.', params: objects.ByHash, query: objects.UploadSize, upload: { [BINARY]: {} }, response: ObjectRef },
    'POST /uploads/:sha256': { id: 'startChunkedUpload', summary: 'Start an upload in chunks, with their list', ...CHUNKED, upload: { [BINARY]: {} } },
    'PUT /uploads/:sha256': { id: 'putChunks', summary: 'Send the bytes that an upload in chunks wants', ...CHUNKED, upload: { [BINARY]: {} } },
    'GET /uploads/:sha256': { id: 'getChunkedUpload', summary: 'Wait for the next state of an upload in chunks', ...CHUNKED },
    'PUT /objects/*': { id: 'putObject', summary: 'Upload to a signed URL', ...SIGNED, upload: { [BINARY]: {} }, response: [] },
    'GET /objects/*': { id: 'getObject', summary: 'Download from a signed URL', ...SIGNED, response: [BINARY] },
    'POST /api/objects/verify': { id: 'verifyObjects', summary: 'Check the hashes of all stored objects', admin, body: objects.VerifyOrder },
    'POST /api/objects/sweep': { id: 'sweepObjects', summary: 'Delete expired work and unreferenced objects', admin, body: SweepOrder },
  },
  Receipts: {
    'GET /api/jobs/:id/receipts': { id: 'listReceipts', summary: 'Get the receipts of a sealed job', ...job, response: z.array(Receipt) },
    'GET /api/jobs/:id/shards/:index/receipt': { id: 'getReceipt', summary: 'Get the receipt of a shard', ...shard, response: Receipt },
    'GET /api/receipts/:id': { id: 'getCompletionReceipt', summary: 'Get the receipt of a completion', params: receipts.ById, response: AnswerReceipt },
    'GET /api/log': { id: 'getLogHead', summary: 'Get the signed head of the manifest log', response: SignedHead },
    'GET /api/log/growth': { id: 'getLogGrowth', summary: 'Get a proof that the manifest log has only grown', query: log.From, response: LogGrowth },
    'GET /api/log/keys': { id: 'listFormerKeys', summary: 'Get the signed list of former device keys', response: SignedKeyList },
  },
  Pools: {
    'GET /api/pools': { id: 'listPools', summary: 'List the device pools that admit the key’s tenant; an admin gets all', response: z.array(PoolSummary) },
    'POST /api/pools': { id: 'createPool', summary: 'Create a device pool', admin, body: NewPool, status: 201, response: PoolSummary },
    'PUT /api/pools/:name': { id: 'changePool', summary: 'Change the tenants that a pool admits, or the limits of its devices', ...pool, body: PoolChange, response: PoolSummary },
    'DELETE /api/pools/:name': { id: 'deletePool', summary: 'Delete a pool; its devices and tenants get no other work or devices', ...pool, response: DeletedPool },
    'POST /api/pools/:name/add': { id: 'addToPool', summary: 'Put devices into a pool', ...pool, body: PoolDevices, response: PoolSummary },
    'POST /api/pools/:name/remove': { id: 'removeFromPool', summary: 'Take devices out of a pool, also out of a deleted one', ...pool, body: PoolDevices },
  },
  Devices: {
    'GET /api/cluster': { id: 'getCluster', summary: 'Get the capacity and load of the grid', response: ClusterReport },
    'GET /api/coordinators': { id: 'listCoordinators', summary: 'List the coordinators, and which reach each other', response: z.array(CoordinatorSummary) },
    'GET /api/devices': { id: 'listDevices', summary: 'List devices', response: z.array(DeviceSummary) },
    'GET /api/devices/:id': { id: 'getDevice', summary: 'Get a device', ...device, response: DeviceSummary },
    'PUT /api/devices/:id': { id: 'changeDevice', summary: 'Rename a device, grant or withdraw its trust, or replace its pools', admin, ...device, body: DeviceChange, response: DeviceSummary },
    'GET /api/devices/:id/resources': { id: 'getDeviceResources', summary: 'Get the CPU load and memory use of a connected device over time', admin, ...device, response: ResourceUse },
    'GET /api/devices/:id/activity': { id: 'getDeviceActivity', summary: 'List the attempts that a device runs now', ...device, response: DeviceActivity },
    'GET /api/devices/:id/availability': { id: 'getDeviceAvailability', summary: 'Get the status of a device over the last 24 hours', admin, ...device, response: DeviceAvailability },
    'GET /api/devices/:id/trust': { id: 'getDeviceTrust', summary: 'Get the reputation of a device', ...device, response: DeviceTrust },
    'POST /api/devices/:id/drain': { id: 'drainDevice', summary: 'Stop giving work to a device', admin, ...device, body: devices.DrainOrder, response: DeviceSummary },
    'POST /api/devices/:id/undrain': { id: 'undrainDevice', summary: 'Give work to a drained device again', admin, ...device, response: DeviceSummary },
    'GET /api/trust': { id: 'getTrustReport', summary: 'Get reputations, quarantines, disagreements and audits', response: TrustReport },
    'POST /api/devices/:id/pardon': { id: 'pardonDevice', summary: 'End the quarantine of a device for one module', admin, ...device, body: devices.OfApp },
    'POST /api/devices/:id/revoke': { id: 'revokeDevice', summary: 'Revoke a device', admin, ...device, response: DeviceSummary },
    'POST /api/devices/:id/update': { id: 'updateDevice', summary: 'Start updating the agent of a device', admin, ...device, body: devices.UpdateOrder, status: 202 },
  },
  Enrolment: {
    'POST /api/tokens': { id: 'createToken', summary: 'Create an enrolment token', admin, body: keys.NewToken, status: 201 },
    'GET /api/tokens': { id: 'listTokens', summary: 'List the valid enrolment tokens', admin },
    'POST /api/tokens/:id/revoke': { id: 'revokeToken', summary: 'Revoke an enrolment token', admin, params: keys.ById },
    'POST /api/enrol': { id: 'enrolDevice', summary: 'Enrol a device with a token', body: EnrolRequest, response: EnrolReply },
    'POST /api/rotate': { id: 'rotateDeviceKey', summary: 'Replace the key of a device; both keys sign the request', body: RotateRequest },
    'GET /api/join': { id: 'getJoinHashes', summary: 'Get the SHA-256 of each join script', admin },
    'GET /join/join.sh': { id: 'getJoinScript', summary: 'Download the join script for sh', response: ['text/plain'] },
    'GET /join/join.ps1': { id: 'getPowerShellJoinScript', summary: 'Download the join script for PowerShell', response: ['text/plain'] },
    'GET /api/cli': { id: 'getCliSource', summary: 'Get what a login line contains: the SHA-256 of each script, the grid’s public key, its pin and a download token' },
    'GET /api/cli/files/:name': { id: 'getCliFile', summary: 'Download the CLI, which is the agent’s package, or Node', params: join.ByName, response: [BINARY] },
    'GET /join/files/:name': { id: 'getJoinFile', summary: 'Download the agent or Node, with an enrolment token as the bearer token', params: join.ByName, response: [BINARY] },
    'POST /join/packages': { id: 'preparePackages', summary: 'Have the packages of an engine cached; a device signs the request', body: EngineRequest },
    'GET /python/:name': { id: 'getPythonWheel', summary: 'Download the wheel of the Python client', params: join.ByName, response: [BINARY] },
    'GET /join/packages/:sha512': { id: 'getPackage', summary: 'Download a cached package', params: join.ByHash, response: [BINARY] },
  },
  Models: {
    'GET /api/models': { id: 'listModelReports', summary: 'List models with their replicas' },
    'POST /api/models': { id: 'addModel', summary: 'Add an uploaded file as a model', admin, body: AddModel, status: 201 },
    'POST /api/models/parts': { id: 'addModelFromParts', summary: 'Start joining uploaded parts into a model', admin, body: JoinModel, status: 202 },
    'POST /api/models/pull': { id: 'pullModel', summary: 'Start downloading a model', admin, body: PullModel, status: 202 },
    'POST /api/models/preview': { id: 'previewModel', summary: 'Estimate where a remote model would fit, without downloading it', admin, body: PreviewModel },
    'GET /api/models/pulls': { id: 'listPulls', summary: 'List model downloads', admin },
    'GET /api/models/pulls/:id': { id: 'getPull', summary: 'Get the progress of a model download', admin, params: ByPull },
    'POST /api/models/pulls/:id/cancel': { id: 'cancelPull', summary: 'Cancel a model download', admin, params: ByPull },
    'DELETE /api/models/:name': { id: 'removeModel', summary: 'Remove a stored model', admin, ...model },
    'GET /api/models/:name/settings': { id: 'getModelSettings', summary: 'Get a model with its settings', ...model },
    'GET /api/models/:name/fit': { id: 'getModelFit', summary: 'Estimate where a stored model fits', ...model, query: FitQuery },
    'PUT /api/models/:name/settings': { id: 'setModelSettings', summary: 'Change the settings of a model', admin, ...model, body: ConfigureModel },
    'POST /api/models/:name/load': { id: 'loadModel', summary: 'Load a replica of a model', admin, ...model, body: LoadModel },
    'POST /api/models/:name/unload': { id: 'unloadModel', summary: 'Unload replicas of a model', admin, ...model, body: UnloadModel },
    'GET /api/usage': { id: 'getUsage', summary: 'Get token usage by tenant, key and model', query: usage.Query },
  },
  Usage: {
    'GET /api/usage/totals': { id: 'getUsageTotals', summary: 'Get core-hours, GPU-hours, tokens and lost work by tenant, key, pool, device or day', query: UsageTotalsQuery, response: UsageTotals },
    'GET /api/devices/:id/history': { id: 'getDeviceHistory', summary: 'List what ran on a device, by day and job or model', params: usage.ByDevice, query: DeviceHistoryQuery, response: DeviceHistoryRow.array() },
    'GET /api/usage/prices': { id: 'getPrices', summary: 'Get the prices from which the worth of usage is computed' },
    'PUT /api/usage/prices': { id: 'setPrices', summary: 'Replace the prices', admin, body: Prices },
    'DELETE /api/usage/prices': { id: 'deletePrices', summary: 'Remove the prices', admin },
  },
  Access: {
    'GET /api/whoami': { id: 'whoami', summary: 'Get the name, tenant, role and permitted routes of the key, and the grid’s public key' },
    'POST /api/keys': { id: 'createKey', summary: 'Create an API key', admin, body: keys.NewKey, status: 201 },
    'GET /api/keys': { id: 'listKeys', summary: 'List API keys', admin },
    'POST /api/keys/:id/revoke': { id: 'revokeKey', summary: 'Revoke an API key', admin, params: keys.ById },
    'GET /api/keys/:id/limits': { id: 'getKeyLimits', summary: 'Get the rate limits of a key', admin, params: usage.ById },
    'PUT /api/keys/:id/limits': { id: 'setKeyLimits', summary: 'Replace the rate limits of a key', admin, params: usage.ById, body: usage.Limits },
    'GET /api/tenants': { id: 'listTenants', summary: 'List the weights and quotas of tenants', admin },
    'PUT /api/tenants/:name': { id: 'setTenantPolicy', summary: 'Change the weight, quotas, allowed hosts or pools of a tenant', admin, params: tenants.ByName, body: PolicyChange },
    'GET /api/storage': { id: 'getStorage', summary: 'Get the stored bytes of tenants, and the largest things to delete', query: secrets.OfTenant, response: TenantStorage.array() },
    'DELETE /api/storage/uploads': { id: 'discardUploads', summary: 'Stop counting the uploads that nothing uses', query: secrets.OfTenant, response: TenantStorage },
    'GET /api/secrets': { id: 'listSecrets', summary: 'List the names of secrets; an admin gets those of all tenants', query: secrets.OfTenant, response: SecretSummary.array() },
    'PUT /api/secrets/:name': { id: 'setSecret', summary: 'Create or replace a secret', params: secrets.ByName, body: SecretChange, response: SecretSummary },
    'DELETE /api/secrets/:name': { id: 'deleteSecret', summary: 'Delete a secret', params: secrets.ByName, query: secrets.OfTenant },
    'GET /api/events': { id: 'listAuditEvents', summary: 'Read the audit log, newest first', query: events.Query },
    'GET /api/events/acts': { id: 'listAuditActs', summary: 'Read the audit log in words, with one entry for each act', query: events.ActsQuery },
    'GET /api/sign-in': { id: 'getSignInMethods', summary: 'Get the sign-in methods of the web UI' },
    'POST /api/sign-in/links': { id: 'createSignInLink', summary: 'Create a single-use sign-in code', admin, status: 201 },
    'POST /api/sign-in': { id: 'signIn', summary: 'Exchange a sign-in code for a session key', body: signIn.Code, status: 201 },
    'POST /api/sign-in/oidc/start': { id: 'startOidcSignIn', summary: 'Get the authorization URL of the OpenID provider' },
    'POST /api/sign-in/oidc': { id: 'finishOidcSignIn', summary: 'Exchange the provider’s response for a session key', body: signIn.Callback, status: 201 },
    'POST /api/sign-in/oidc/cli': { id: 'approveCliSignIn', summary: 'Approve a request of `login --sso` with the provider’s response, and get its code', body: signIn.CliApproval },
    'POST /api/sign-in/cli': { id: 'finishCliSignIn', summary: 'Exchange the secret of an approved request and the browser’s code for a key', body: signIn.CliSecret, status: 201 },
    'POST /api/sign-out': { id: 'signOut', summary: 'End a session' },
  },
  Monitoring: {
    'GET /healthz': { id: 'getHealth', summary: 'Check that the process is running' },
    'GET /readyz': { id: 'getReadiness', summary: 'Check that the coordinator can work; 503 names what is missing' },
    'GET /api/history': { id: 'getHistory', summary: 'Get capacity, queue, tokens and failures over an hour, a day or a month', query: history.HistoryQuery, response: GridHistory },
    'GET /metrics': { id: 'getMetrics', summary: 'Get metrics in Prometheus’ text format', response: ['text/plain'] },
    'GET /api/actors': { id: 'listActors', summary: 'Get the actor tree of this coordinator', admin },
    'GET /api/actors/summary': { id: 'summarizeActors', summary: 'Get the actor tree by kind, and the recent crashes', admin, query: actors.Filter },
    'GET /api/actors/examine': { id: 'examineActor', summary: 'Get the state of an actor', admin, query: actors.Which },
    'GET /api/openapi.json': { id: 'getOpenApi', summary: 'Get the OpenAPI description of these routes' },
  },
};
