import { z } from 'zod';

import { UpdateProgress } from '../agent/agent-update.ts';
import { ShownCapabilities, ShownVitals } from '../agent/shown-facts.ts';
import { Pause } from '../agent/vitals.ts';
import { JobBuckets } from '../data/buckets.ts';
import { JobFailure, ShardFailure } from '../jobs/failure.ts';
import { DeviceState, JobState, ShardState } from '../jobs/job-states.ts';
import { JobTiming } from './job-timing.ts';
import { MachineClass } from '../jobs/machine-class.ts';
import { When } from '../jobs/needs.ts';
import { JobKind } from '../jobs/requirements.ts';
import { View } from '../jobs/view.ts';
import { JobWait } from '../jobs/why-pending.ts';
import { Bytes, DeviceId, Fence, JobId, ObjectRef, Sha256 } from '../primitives.ts';
import { JobEnvironment } from './environments.ts';
import { JobUpload } from '../data/job-upload.ts';

/** The responses of the HTTP API and the payloads of the socket.io events (docs/reference/socketio.md). */

export const ShardCounts = z.record(ShardState, z.number().int().nonnegative());
export type ShardCounts = z.infer<typeof ShardCounts>;

export const JobInterruptions = z.strictObject({
  /** The shards whose attempts are all suspended now, and those that wait for another attempt. `counts` has both as started. */
  suspended: z.number().int(),
  requeued: z.number().int(),
  /** The number of suspended shards that made room for other work, or were paused. Absent if there are none. */
  displaced: z.number().int().optional(),
  /** The spare copies so far, and the attempts that replaced a lost or failed one. */
  copies: z.number().int(),
  restarts: z.number().int(),
  /** The run time of interrupted and needless attempts after their last checkpoints. */
  lostSeconds: z.number(),
  /** The sum of the suspensions that have ended, including the times in which devices were disconnected. */
  suspendedSeconds: z.number(),
});
export type JobInterruptions = z.infer<typeof JobInterruptions>;

/** Whether an attempt is a spare copy or suspended now, the sum of its earlier suspensions, and whether its failure was overruled. */
const AttemptMarks = z
  .strictObject({ copy: z.literal(true), suspended: z.literal(true), suspendedSeconds: z.number(), overruled: z.literal(true) })
  .partial();
export type AttemptMarks = z.infer<typeof AttemptMarks>;

const NoEstimate = z.enum(['suspended', 'overdue']);
export const JobSummary = z.strictObject({
  id: JobId,
  name: z.string(),
  state: JobState,
  tenant: z.string(),
  submittedBy: z.string(),
  submittedAt: z.number(),
  finishedAt: z.number().nullable(),
  /** The current priority, which may differ from the submitted one in its spec. */
  priority: z.number().int().optional(),
  /** The job is a colleague's, so this has only its name, owner, state and size. Other requests about it are refused. */
  isRestricted: z.literal(true).optional(),
  /** The first 200 characters of its command, or of its module's arguments. */
  commandLine: z.string().optional(),
  /** The grid has submitted it to build an environment. */
  isBuild: z.literal(true).optional(),
  shards: z.number().int(),
  counts: ShardCounts,
  votes: z.number().int(),
  /** The number of shards that a trusted device decided, once the job is sealed; absent if none. */
  byTrusted: z.number().int().optional(),
  quorum: z.number().int(),
  /** The allowed error probability, if the job accepts results by reputation instead of a vote count. */
  maxError: z.number().optional(),
  /** False for quorum 1, where no second device checks the results. */
  verified: z.boolean(),
  module: Sha256,
  view: View.nullable(),
  hasMerge: z.boolean(),
  /** The job runs a worker of a deployment, and is in no list of jobs. */
  isOfDeployment: z.literal(true).optional(),
  /** Present if each shard's result is a set of declared files instead of its standard output. */
  hasOutputs: z.literal(true).optional(),
  /** Present if each shard returns the files that it changed, beside its standard output. */
  hasChanges: z.literal(true).optional(),
  /** Present for a session: the ports of its command, and the idle time after which it ends. */
  session: z
    .strictObject({
      ports: z.array(z.int()),
      idleSeconds: z.int(),
      /** Identifies the folder from which it was submitted. */
      project: z.string().optional(),
      /** The job whose work it continues. */
      from: z.string().optional(),
      /** It keeps its home folder, so only its owner and admins get its shell and logs. */
      isPrivate: z.literal(true).optional(),
    })
    .optional(),
  /** The job that this one retries, and the number of shards whose results it kept. Their votes are not in `votes`. */
  inherited: z
    .strictObject({
      job: JobId,
      shards: z.number().int(),
      /** Some or all of them were computed before a retry changed the files or the limits. */
      beforeChange: z.literal(true).optional(),
    })
    .optional(),
  /** The job has its submitter's files at their own paths. */
  isCaptured: z.literal(true).optional(),
  /** The job whose marked shards this one repeats. */
  repairOf: JobId.optional(),
  /** The job that repeats the marked shards of this one, and so has its results. Lists of jobs omit it. */
  repairedBy: JobId.optional(),
  /** With `cache`, once the job has started: the number of shards whose results come from earlier jobs. Their votes are not in `votes`. */
  reused: z.number().int().optional(),
  /** The jobs whose output files it starts with. */
  from: z.array(JobId).optional(),
  /** What the job reads from buckets, and where it writes its results. */
  buckets: JobBuckets.optional(),
  /** Once it has read from buckets: the list of those objects, which `GET /api/jobs/ID/imported` returns. */
  imported: ObjectRef.optional(),
  /** The other jobs that it waits or waited for. */
  needs: z.array(JobId).optional(),
  when: When.optional(),
  /** Present if it is `cancelled` because it runs only after a failure, and there was none. */
  skipped: z.literal(true).optional(),
  /** The schedule that submitted it, and the due time of that run. */
  schedule: z.strictObject({ name: z.string(), dueAt: z.number() }).optional(),
  /** Present until the files of its sources determine the number of its shards. `shards` is 1 meanwhile. */
  shardsUnknown: z.literal(true).optional(),
  /** Present for an open job. Until it is `closed`, `shards` is the number appended so far, and there is no `progress`. */
  open: z.strictObject({ closed: z.boolean() }).optional(),
  environment: JobEnvironment.optional(),
  /** Present if its client submitted it during the upload of its files, or after a long one. */
  upload: JobUpload.optional(),
  /** What it gained. Present once a job of over ten seconds with several shards is sealed, unless it is an open job. */
  timing: JobTiming.optional(),
  /** The time limit of a session, if it was changed after the submission. */
  timeLimitSeconds: z.int().optional(),
  /** While it runs: the share of its work that is done, including what programs report. `secondsLeft` is null until a rate is known. */
  progress: z.strictObject({ fraction: z.number(), secondsLeft: z.number().nullable(), noEstimate: NoEstimate.optional() }).optional(),
  /** Absent if no shard was suspended, copied or restarted. */
  interruptions: JobInterruptions.optional(),
  /** Present while its state is `running` but no shard has run for about two seconds. `job` events have it only for suspensions. */
  waiting: JobWait.optional(),
  /** When this coordinator first saw that wait. */
  waitingSince: z.number().optional(),
  /** What its submitter should know, such as results that differ between machines. `code` names the subject of the one line `text`. */
  warnings: z.array(z.strictObject({ code: z.string(), text: z.string() })).optional(),
  /** The texts of `warnings`, one on each line. */
  warning: z.string().optional(),
  /** Facts that need no action, such as the sandbox grade `own` of a device that ran it. */
  notes: z.array(z.string()).optional(),
  /** The shards in whose sandboxes users have run commands. `warning` has a line on them. */
  entered: z.array(z.number().int()).optional(),
  /** Why the job failed or waits as a whole. The `why` query explains single shards. */
  reasons: z.array(z.strictObject({ reason: z.string(), shards: z.number().int() })),
  /** Present if the job has failed. */
  failure: JobFailure.optional(),
});
export type JobSummary = z.infer<typeof JobSummary>;

/** A job after `pause --now`, with the numbers of its attempts that are suspended and that continue. `text` says why those continue. */
export const SuspendedJob = JobSummary.extend({
  suspension: z.strictObject({ suspended: z.number().int(), continuing: z.number().int(), text: z.string() }),
});
export type SuspendedJob = z.infer<typeof SuspendedJob>;

/** The page size of the job list. A shorter page is the last one. */
export const JOBS_AT_ONCE = 500;

/** The paging cursor: lists only jobs submitted before this one, which need not exist any more. */
export const JobsBefore = z.strictObject({ submittedAt: z.number().int(), id: JobId });
export type JobsBefore = z.infer<typeof JobsBefore>;

/**
 * The incarnation of the job's actor that `seq` belongs to; each incarnation restarts the count. Null if the data was read from the store.
 */
const JobIncarnation = z.string().nullable();

/** `states[i]` is the index of shard i's state in SHARD_STATES. */
export const JobSnapshot = z.strictObject({ life: JobIncarnation, seq: z.number().int(), summary: JobSummary, states: Bytes });
export type JobSnapshot = z.infer<typeof JobSnapshot>;

export const JobDelta = z.strictObject({
  life: JobIncarnation,
  seq: z.number().int(),
  summary: JobSummary,
  changes: z.array(z.tuple([z.number().int(), z.number().int()])),
});
export type JobDelta = z.infer<typeof JobDelta>;

export const VoteDetail = z.strictObject({
  device: DeviceId,
  deviceName: z.string(),
  fence: Fence,
  state: z.enum(['accepted', 'refused']),
  reason: z.string().nullable(),
  sha256: Sha256,
  size: z.number().int(),
  signature: z.string(),
  agrees: z.boolean(),
  at: z.number(),
});
export type VoteDetail = z.infer<typeof VoteDetail>;

export const AttemptDetail = z.strictObject({
  fence: Fence,
  device: DeviceId,
  deviceName: z.string(),
  state: z.string(),
  leasedAt: z.number(),
  endedAt: z.number().nullable(),
  reason: z.string().nullable(),
  /** Present if the attempt has failed. */
  failure: ShardFailure.optional(),
  ...AttemptMarks.shape,
});
export type AttemptDetail = z.infer<typeof AttemptDetail>;

/** Something that happened to a shard of a job: an attempt began (`leased`) or ended, or a vote was refused. */
export interface HistoryEntry extends AttemptMarks {
  readonly at: number;
  readonly shard: number;
  readonly device: string;
  readonly deviceName: string;
  readonly event: string;
  readonly reason: string | null;
}

export const ShardDetail = z.strictObject({
  job: JobId,
  index: z.number().int(),
  state: ShardState,
  quorum: z.number().int(),
  maxError: z.number().optional(),
  output: ObjectRef.nullable(),
  votes: z.array(VoteDetail),
  attempts: z.array(AttemptDetail),
});
export type ShardDetail = z.infer<typeof ShardDetail>;

/** A GPU as the API reports it. Unknown values are null. */
export const GpuSummary = z.strictObject({
  name: z.string(),
  backend: z.string(),
  memoryBytes: z.number(),
  /** The GPU shares the machine's main memory. */
  unified: z.boolean(),
  driver: z.string().nullable(),
  /** The memory that all programs together use. */
  usedBytes: z.number().nullable(),
  /** The memory reserved for the grid's models. */
  modelBytes: z.number(),
  celsius: z.number().nullable(),
  /** The GPU's power draw; absent if unknown. */
  watts: z.number().optional(),
  /** Why the GPU runs no models; null if it does. */
  unused: z.string().nullable(),
  /** Why a command with a plain `--gpus` does not get the GPU; absent if it does. */
  notOffered: z.string().optional(),
});
export type GpuSummary = z.infer<typeof GpuSummary>;

/** A device's failures in one job that other devices did not reproduce. Times are in ms since 1970. */
const DeviceFault = z.strictObject({
  /** Null for a job that the caller may not see. */
  job: JobId.nullable(),
  failures: z.number().int(),
  lastAt: z.number(),
  /** Present while the device gets no shards of the job. */
  pausedUntil: z.number().optional(),
});
export type DeviceFault = z.infer<typeof DeviceFault>;

export const DeviceSummary = z.strictObject({
  id: DeviceId,
  name: z.string(),
  state: DeviceState,
  ...ShownCapabilities.shape,
  ...ShownVitals.shape,
  /** An admin has drained the device. This holds until `undrain`, whether or not it is connected. */
  drainOrdered: z.literal(true).optional(),
  /** The drain is complete, so the machine may be switched off. */
  drained: z.boolean().optional(),
  /** The device retires when its agent ends. */
  temporary: z.literal(true).optional(),
  /** The device has left for good, and lists omit it. Its results stay valid. */
  retired: z.literal(true).optional(),
  /** Its agent has another level than the coordinator, and gets no work until it is updated. */
  outdated: z.literal(true).optional(),
  /** The device's owner has paused it. */
  paused: Pause.optional(),
  /** The device takes no work until its hours begin. `until` is null if the hours of its user and its pool never overlap. */
  outsideHours: Pause.optional(),
  /** The disk of its agent's state folder is full: it takes no jobs. */
  diskFull: z.literal(true).optional(),
  /** What the files of jobs may take on its disk if its caches are emptied; absent if unknown. A change causes no event. */
  diskRoomBytes: z.number().optional(),
  /** The latest jobs of the last 24 hours in which it failed what other devices completed. Events omit it. */
  faults: z.array(DeviceFault).optional(),
  /** The device takes no new work, because its network is metered. */
  metered: z.literal(true).optional(),
  /** For an absent device of a pool with wake-on-LAN, if it fell silent while no shard ran. */
  sleep: z.enum(['asleep', 'waking', 'does not wake']).optional(),
  /** Why the grid cannot wake it now. */
  whyNotWoken: z.string().optional(),
  /** Why its limits let it load no model now, as text for users. */
  whyNoModels: z.string().optional(),
  /** The device's user is present, or its agent cannot tell. */
  inUse: z.literal(true).optional(),
  /** The device gets no work until it has cooled down. */
  tooHot: z.literal(true).optional(),
  /** The device's power source; absent if unknown. */
  power: z.enum(['mains', 'battery']).optional(),
  /** The temperature of its hottest sensor; absent if unknown. */
  celsius: z.number().optional(),
  /** The completions that the device computes now; absent if there are none. */
  completions: z.number().int().optional(),
  /** First 16 hex digits of the SHA-256 of its public key. */
  fingerprint: z.string(),
  /** The pools that an admin has put the device in; absent if there are none. */
  pools: z.array(z.string()).optional(),
  /** The device's results are accepted without a check, and it can receive secrets. */
  trusted: z.boolean(),
  /** In the list of a grid whose only device has another system than Linux: the system of commands that name none. */
  defaultSystem: z.string().optional(),
  /** The `IP:PORT` at which it serves chunks to other devices; absent unless it does so now. */
  peerAddresses: z.array(z.string()).optional(),
  /** The SHA-256 of its agent package; absent unless the join line installed it. */
  release: Sha256.optional(),
  /** The key whose signed updates the device accepts; absent if it accepts none. */
  releaseKey: z.string().optional(),
  /** The SHA-256 of the agent package that it gets when it connects. */
  pendingRelease: Sha256.optional(),
  update: UpdateProgress.optional(),
  /** The job kinds that the device accepts; null if it has never connected. */
  kinds: z.array(JobKind).nullable(),
  os: z.string().nullable(),
  arch: z.string().nullable(),
  cores: z.number().int().nullable(),
  memoryBytes: z.number().nullable(),
  slots: z.number().int().nullable(),
  running: z.number().int(),
  /** How many of those attempts are suspended; absent if none. */
  suspended: z.number().int().optional(),
  load: z.number().nullable(),
  gpus: z.array(GpuSummary),
  models: z.array(
    z.strictObject({
      name: z.string(),
      state: z.string(),
      memoryBytes: z.number(),
      /** Indices into `gpus` of the GPUs that run the model; absent or empty for the CPU. */
      gpus: z.array(z.number()).optional(),
      /** For a stage of a split model: its layers, without `to`. */
      layers: z.strictObject({ from: z.number(), to: z.number() }).optional(),
    }),
  ),
  agentVersion: z.string().nullable(),
  lastSeenAt: z.number().nullable(),
  enrolledAt: z.number(),
});
export type DeviceSummary = z.infer<typeof DeviceSummary>;

/** A device's reputation, separately for each app. `belief` is the estimated probability that its results are right. */
export const DeviceTrust = z.strictObject({
  device: DeviceId,
  /** The device's owner, as named by its enrolment token. */
  principal: z.string(),
  trusted: z.boolean(),
  /** The device's machine classes (`trust.homogeneous` in job specs); null if it has never connected. */
  classes: z.strictObject({ cpu: MachineClass.nullable(), gpu: MachineClass.nullable() }).nullable(),
  apps: z.array(
    z.strictObject({
      app: Sha256,
      belief: z.number(),
      results: z.number().int(),
      strikes: z.number().int(),
      /** Why the device gets no work of this program; null if it does. */
      quarantine: z.string().nullable(),
      updatedAt: z.number(),
    }),
  ),
  /** Backoffs after repeated failures, each ending at `until` (wall clock, ms). A `job` of null means all jobs of the app. */
  pauses: z.array(z.strictObject({ app: Sha256, job: JobId.nullable(), until: z.number() })),
});
export type DeviceTrust = z.infer<typeof DeviceTrust>;

export const ProblemJson = z.object({
  code: z.string(),
  message: z.string(),
  path: z.string().exactOptional(),
  fix: z.string().exactOptional(),
  requestId: z.string().exactOptional(),
});
export type ProblemJson = z.infer<typeof ProblemJson>;

export type Answer<T> = { ok: true; value: T } | { ok: false; error: ProblemJson };
