/**
 * The client of a CorpGrid grid (docs/programs/sdk.md).
 *
 * @example
 * const grid = await connect({ url: 'http://127.0.0.1:7070', key: 'cg_…' });
 * const job = await grid.run({ run: ['echo', 'shard {index}'], shards: { array: '0-3' }, workdir: false });
 * for (const result of await job.results()) console.log(await result.text());
 * @module
 */

// oxlint-disable-next-line import/no-unassigned-import -- it must run before any other module
import './require-node.ts';

export type { DeploymentDetail, DeploymentSummary, EntityDetail, EntitySummary, SetAsideMessage } from '#contract/api/deployments.ts';
export type { EnvironmentSummary } from '#contract/api/environments.ts';
export type { ErasureDetail, ErasureSummary } from '#contract/api/erasures.ts';
export type { JobDescription } from '#contract/api/job-description.ts';
export type { DeviceSummary, JobSummary } from '#contract/api/live.ts';
export type { NoticeSummary, NoticeTarget } from '#contract/api/notices.ts';
export type { DeviceChange, PoolSummary } from '#contract/api/pools.ts';
export type { PolicyChange, TenantSummary } from '#contract/api/tenant-policy.ts';
export type { DeviceHistoryRow, Prices, UsageFigures, UsageTotals, UsageTotalsRow } from '#contract/api/usage-totals.ts';
export type { TenantStorage } from '#contract/data/storage.ts';
export type { EnvironmentLock } from '#contract/environments/environment-lock.ts';
export type { ExecRequest } from '#contract/exec/exec.ts';
export type { ModelSettings } from '#contract/inference/model-settings.ts';
export type { ConfigureModel, ModelReport } from '#contract/inference/models.ts';
export type { Receipt } from '#contract/receipts/receipt.ts';
export type { ReceiptVerdict } from '#contract/receipts/verify-receipt.ts';
export type { ScheduleChange, ScheduleDetail, ScheduleOptions, ScheduleRun, ScheduleSummary } from '#contract/schedules/schedules.ts';
export {
  formatTranscript,
  type Transcript,
  type TranscriptFormat,
  type TranscriptionProgress,
  type TranscriptSegment,
  type TranscriptWord,
} from '#contract/speech/transcript.ts';
export { type ErrorCode, GridError } from '#runtime/errors.ts';

export type { ExecSession } from './client/open-exec.ts';
export type { PortMapping } from './client/publish/port-mapping.ts';
export type { PublishedPorts, PublishOptions } from './client/publish/publish-ports.ts';
export type { TranscribeOptions } from './client/transcription-stream.ts';
export { type Client, connect, type ConnectOptions, type RunOptions, type ServerDefinition } from './connect.ts';
export type {
  Deployment,
  DeployOptions,
  EntityCallOptions,
  EntityStream,
  EntityStreamOptions,
  RemoteRef,
  StateWatch,
  WatchOptions,
} from './deployments/deployments.ts';
export type { JobDefinition } from './job-definition.ts';
export type { Job, LogChunk, RetryOptions, ShardResult } from './job.ts';
export type { FinishedShard, NewShard, OpenJob, OpenJobDefinition } from './open-job.ts';
export type { UsageOptions } from './usage.ts';
export { verifyReceipt } from './verify.ts';
export type { CallOptions, MapOptions, Workers, WorkersOptions } from './workers/workers.ts';
