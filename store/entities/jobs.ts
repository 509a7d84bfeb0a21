import { defineEntity, p } from '@mikro-orm/core';

import type { JobTiming } from '#contract/api/job-timing.ts';
import type { JobUpload } from '#contract/data/job-upload.ts';
import type { JobFailure, ShardFailure } from '#contract/jobs/failure.ts';
import type { JobWarning } from '#contract/jobs/job-warnings.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { AttemptState, JobState, ShardState } from '#contract/jobs/job-states.ts';
import { ClassBy } from '#contract/jobs/machine-class.ts';
import type { VoteBatch } from '#contract/receipts/vote-batch.ts';

import type { JobOutline } from '../job-list.ts';
import type { JobTally } from '../job-tally.ts';

/**
 * Jobs and their dependent rows. The large tables have no foreign keys: a job expands to a million shards in one statement, and a check per
 * row would cost more than the insert. Only the store writes these tables, and it locks the rows that it counts.
 */

/** The objects in the object store, and when each was last needed. */
export const StoredObject = defineEntity({
  name: 'StoredObject',
  tableName: 'objects',
  properties: {
    sha256: p.text().primary(),
    size: p.bigint('number'),
    recordedAt: p.bigint('number'),
    /** An upper bound for when a job that is now deleted last needed the object. A later `recordedAt` means that something else has. */
    releasedAt: p.bigint('number').nullable(),
    /** A counted job or a chunk list is known to refer to it, so the sweep need not examine it. */
    isHeld: p.boolean().default(false),
  },
  indexes: [{ name: 'objects_unheld', properties: ['sha256'], where: 'not is_held' }],
});

/** Who may refer to an object: a tenant that uploaded or produced it, or the devices that uploaded it for a tenant and its pools. */
export const ObjectOwner = defineEntity({
  name: 'ObjectOwner',
  tableName: 'object_owners',
  properties: {
    sha256: p.text().primary(),
    tenant: p.text().primary(),
    /** Verified, unlike the size in `objects`. */
    size: p.bigint('number'),
    /** The column of `storage_totals` that has its size. */
    countedAs: p.text().nullable(),
    /** A job that refers to it has been counted or deleted since `countedAs` was set. */
    needsCount: p.boolean().default(false),
  },
  indexes: [{ name: 'object_owners_to_count', properties: ['tenant', 'sha256'], where: 'needs_count' }],
});

/** The object that lists the chunks of another, for one owner. `samples` are the starts of the smallest hashes of those chunks. */
export const ChunkListEntity = defineEntity({
  name: 'ChunkListEntity',
  tableName: 'chunk_lists',
  properties: {
    sha256: p.text().primary(),
    owner: p.text().primary(),
    size: p.bigint('number'),
    list: p.text(),
    listSize: p.bigint('number'),
    samples: p.array().columnType('bigint[]'),
    at: p.bigint('number'),
  },
  indexes: [
    { name: 'chunk_lists_list', properties: ['list'] },
    { name: 'chunk_lists_samples', properties: ['samples'], type: 'gin' },
  ],
});

/** The single row that schedules the sweep of unused objects: when it is due, and which coordinator holds it until when. */
export const Sweep = defineEntity({
  name: 'Sweep',
  tableName: 'sweeps',
  properties: {
    id: p.smallint().primary().autoincrement(false),
    dueAt: p.bigint('number'),
    holder: p.text().nullable(),
    heldUntil: p.bigint('number'),
    /** When the wall clock was last checked, and (`jumps`) the jumps that were found in it. */
    checkedAt: p.bigint('number').defaultRaw('0'),
    jumps: p.json().default('[]'),
    /** The end of the last complete sweep, and why a later one has failed. */
    sweptAt: p.bigint('number').nullable(),
    problem: p.text().nullable(),
    fullCheckAt: p.bigint('number').defaultRaw('0'),
  },
  checks: [{ name: 'sweeps_id_check', expression: 'id = 1' }],
});

/** The latest checkpoint of each device for a shard. */
export const Checkpoint = defineEntity({
  name: 'Checkpoint',
  tableName: 'checkpoints',
  properties: {
    jobId: p.uuid().primary(),
    shardIndex: p.integer().primary(),
    device: p.text().primary(),
    epoch: p.bigint('number'),
    seq: p.bigint('number'),
    sha256: p.text(),
    size: p.bigint('number'),
    steps: p.bigint('number'),
    at: p.bigint('number'),
    parts: p.json().nullable(),
  },
});

export const Job = defineEntity({
  name: 'Job',
  tableName: 'jobs',
  properties: {
    id: p.uuid().primary(),
    /** `partitionOf(id)`, stored for indexes and for operators. */
    partition: p.smallint(),
    tenant: p.text(),
    submittedBy: p.text(),
    /** The id of the API key, for a job that calls models on its behalf. */
    submittedKey: p.text().nullable(),
    spec: p.json<JobSpec>().columnType('json'),
    /** Copied from the spec for claims. */
    priority: p.smallint(),
    state: p.enum(JobState.options),
    reason: p.text().nullable(),
    failure: p.json<JobFailure>().nullable(),
    notify: p.json<unknown[]>().nullable(),
    /** The hash of the program for which devices earn reputation; null if the job uses a fixed quorum. */
    app: p.text().nullable(),
    /** What defines a machine class, if the job binds its shards to one. */
    classBy: p.enum(ClassBy.options).nullable(),
    /** The epoch in which the job's actors last started. */
    epoch: p.bigint('number'),
    submittedAt: p.bigint('number'),
    finishedAt: p.bigint('number').nullable(),
    /** The cached part of the spec that job lists show; null until the job is first listed. */
    outline: p.json<JobOutline>().columnType('json').nullable(),
    /** The cached shard counts; null until they can no longer change. */
    tally: p.json<JobTally>().columnType('json').nullable(),
    /** Copied from the spec for claims. */
    maxParallel: p.integer().nullable(),
    /** The units of each counted resource, such as licences, that one attempt holds. */
    uses: p.json<Record<string, number>>().nullable(),
    /** From the spec: the job whose votes prove the shards that this one inherited. It cannot be deleted before this one. */
    retryOf: p.uuid().nullable(),
    warnings: p.json<JobWarning[]>().nullable(),
    /** An agent with a known fault may have computed its results, so no other job takes them. Only a migration sets this. */
    isUnreliable: p.boolean().default(false),
    /** The models behind its results, if it has called any. */
    calledModels: p.json<unknown[]>().nullable(),
    /** The shards and attempts in whose sandboxes users have run commands. */
    entered: p.json().nullable(),
    /** `commandHashOf(spec)`, by which jobs with `cache` find this one. */
    commandHash: p.text().nullable(),
    /** From the spec: the deployment whose worker it runs. */
    deployment: p.uuid().nullable(),
    /** How much of its inputs has arrived. Claims lease only the shards that have theirs. */
    upload: p.json<JobUpload>().nullable(),
    /** Its time beside that of its shards, as measured just before its seal. */
    timing: p.json<JobTiming>().nullable(),
    /** The time limit of a session, if it was changed after the submission. */
    timeLimitSeconds: p.integer().nullable(),
    /** What it adds to `storage_totals`, and the names by which lists find it. Null until it has been finished for a while. */
    counted: p.json().nullable(),
  },
  indexes: [
    { name: 'jobs_of_person', properties: ['submittedBy', 'submittedAt'] },
    { name: 'jobs_uncounted', properties: ['tenant', 'finishedAt'], where: 'counted is null' },
    { name: 'jobs_finished', properties: ['tenant', 'finishedAt'], where: 'finished_at is not null' },
    {
      name: 'jobs_largest',
      expression: `create index jobs_largest on jobs (tenant, ((counted ->> 'total')::bigint) desc, id) where counted ->> 'total' is not null`,
    },
    {
      name: 'jobs_named',
      expression: `create index jobs_named on jobs ((counted ->> 'name'), submitted_at) where counted ->> 'name' is not null`,
    },
    {
      name: 'jobs_scheduled',
      expression: `create index jobs_scheduled on jobs ((counted ->> 'schedule'), submitted_at) where counted ->> 'schedule' is not null`,
    },
    {
      name: 'jobs_of_project',
      expression: `create index jobs_of_project on jobs ((counted ->> 'project'), submitted_at) where counted ->> 'project' is not null`,
    },
    {
      name: 'jobs_objects',
      expression: `create index jobs_objects on jobs using gin (object_keys(spec::text)) with (fastupdate = off) where counted is not null`,
    },

    { name: 'jobs_open', properties: ['partition'], where: "state in ('queued', 'running', 'paused', 'sealing')" },
    { name: 'jobs_retry_of', properties: ['retryOf'], where: 'retry_of is not null' },
    { name: 'jobs_of_command', properties: ['tenant', 'commandHash', 'submittedAt'], where: 'command_hash is not null' },
    { name: 'jobs_of_deployment', properties: ['deployment'], where: 'deployment is not null' },
    { name: 'jobs_with_resources', properties: ['finishedAt'], where: 'uses is not null' },
    { name: 'jobs_recent', properties: ['submittedAt'] },
    { name: 'jobs_of_tenant', properties: ['tenant', 'submittedAt'] },
  ],
});

export const JobShard = defineEntity({
  name: 'JobShard',
  tableName: 'job_shards',
  properties: {
    /** The shards of a job have consecutive ids in index order. See `UnbegunShards`. */
    id: p.bigint('number').primary().autoincrement(false),
    job: p.uuid().fieldName('job_id'),
    index: p.integer().fieldName('shard_index'),
    state: p.enum(ShardState.options),
    /** The number of attempts that still have to be leased. */
    wanted: p.smallint(),
    failures: p.integer(),
    outputSha256: p.text().nullable(),
    outputSize: p.bigint('number').nullable(),
    /** Only a trusted device may run the shard. */
    coreOnly: p.boolean().default(false),
    /** The confidence in the result at the time of sealing, and (`decidedBy`) the rule that accepted it. */
    belief: p.double().nullable(),
    decidedBy: p.enum(['quorum', 'belief', 'core']).nullable(),
    /** The end of the backoff after a failed attempt. */
    retryAt: p.bigint('number').nullable(),
    /** The shard's own memory limit, which is reserved in full. */
    memoryMib: p.integer().nullable(),
  },
  indexes: [
    /** The index for claims. It starts with the job, so that paused jobs and other coordinators' jobs cost a claim nothing. */
    { name: 'job_shards_claim', properties: ['job', 'id'], where: "wanted > 0 and state in ('pending', 'leased', 'voting')" },
  ],
  uniques: [{ name: 'job_shards_of_job', properties: ['job', 'index'] }],
  checks: [
    { name: 'job_shards_wanted_check', expression: 'wanted >= 0' },
    { name: 'job_shards_output_check', expression: '(output_sha256 is null) = (output_size is null)' },
  ],
});

/**
 * The shards of a job that were never leased. Those from `begun` up to `total` have no rows yet, are pending, and each need `wanted`
 * attempts. A job without an entry has rows for all its shards.
 */
export const UnbegunShards = defineEntity({
  name: 'UnbegunShards',
  tableName: 'unbegun_shards',
  properties: {
    job: p.uuid().fieldName('job_id').primary(),
    /** The id of the job's first shard. The other ids follow from the index. */
    firstId: p.bigint('number'),
    begun: p.integer(),
    total: p.integer(),
    wanted: p.smallint(),
  },
});

/** The attempts that ended without a counted vote, are copies, or were suspended. */
const DISTURBED = 'reason is not null or copy_of is not null or suspended_at is not null or suspended_ms is not null';

/** One lease of a shard to a device, and the resulting vote. The primary key is the fence that every message about the attempt carries. */
export const ShardAttempt = defineEntity({
  name: 'ShardAttempt',
  tableName: 'shard_attempts',
  properties: {
    epoch: p.bigint('number').primary(),
    /** From the sequence `attempt_fence`, so it is unique across epochs. */
    seq: p.bigint('number').primary(),
    job: p.uuid().fieldName('job_id'),
    shard: p.bigint('number').fieldName('shard_id'),
    index: p.integer().fieldName('shard_index'),
    device: p.text(),
    state: p.enum(AttemptState.options),
    leasedAt: p.bigint('number'),
    endedAt: p.bigint('number').nullable(),
    reason: p.text().nullable(),
    /** The details of a failure. Null if the attempt has not failed. */
    failure: p.json<ShardFailure>().nullable(),
    /** The device's class at the time of the lease. Set only if the job binds shards to a class. */
    machineClass: p.text().nullable(),
    /** The row of the vote's signature, and (`place`) the vote's position among those that the signature covers. */
    signature: p.bigint('number').fieldName('signature_seq').nullable(),
    place: p.smallint().nullable(),
    sha256: p.text().nullable(),
    size: p.bigint('number').nullable(),
    bytes: p.blob().nullable(),
    /** The vote's attachment, like the three fields above. A vote that has one is never stored in a chunk. */
    attachmentSha256: p.text().fieldName('attachment_sha256').nullable(),
    attachmentSize: p.bigint('number').nullable(),
    attachmentBytes: p.blob().nullable(),
    /** The attempt was leased into its device's queue. */
    queued: p.boolean().default(false),
    /** The time that was counted as used and as lost when it stopped without a vote. */
    usedMs: p.double().nullable(),
    lostMs: p.double().nullable(),
    /** See `Interruptions` in rows.ts, and attempt-rules.ts. */
    copyOf: p.bigint('number').nullable(),
    suspendedAt: p.bigint('number').nullable(),
    suspendedMs: p.bigint('number').nullable(),
    replacedAfter: p.bigint('number').nullable(),
    /** For a failure: `doubted` while another machine checks it, and `overruled` if its machine was at fault. */
    doubt: p.text().nullable(),
    /** For a job with counted resources: no process of the attempt is left. */
    endConfirmed: p.boolean().default(false),
  },
  indexes: [
    { name: 'shard_attempts_signature', properties: ['signature'], where: 'signature_seq is not null' },

    { name: 'shard_attempts_of_shard', properties: ['shard'] },
    { name: 'shard_attempts_of_device', properties: ['device'], where: "state in ('leased', 'suspect', 'expired')" },
    /** Finds outputs that are stored as objects. Small outputs are inline in `bytes`. */
    { name: 'shard_attempts_objects', properties: ['sha256'], where: "state = 'voted' and bytes is null" },
    {
      name: 'shard_attempts_attachments',
      properties: ['attachmentSha256'],
      where: 'attachment_sha256 is not null and attachment_bytes is null',
    },
    { name: 'shard_attempts_disturbed', properties: ['job'], where: DISTURBED },
    { name: 'shard_attempts_overruled', properties: ['endedAt'], where: "doubt = 'overruled'" },
    { name: 'shard_attempts_failures', properties: ['endedAt'], where: "state in ('failed', 'refused', 'expired')" },
  ],
  uniques: [
    /** Two live attempts on one device would give that device two votes. */
    { name: 'shard_attempts_live', properties: ['shard', 'device'], where: "state in ('leased', 'suspect')" },
    /** One vote per device and shard. Also used to read and count a job's votes. */
    { name: 'shard_attempts_votes', properties: ['job', 'index', 'device'], where: "state = 'voted'" },
  ],
  checks: [
    { name: 'shard_attempts_vote_check', expression: '(signature_seq is null) = (sha256 is null) and (sha256 is null) = (size is null)' },
  ],
});

/**
 * Consecutive shards of a job that were leased together to the same devices. While their states stay identical, they have no rows in
 * `job_shards` and `shard_attempts`. Their fences are consecutive: an attempt's is seq + shard * attempts + nth.
 */
export const ShardChunk = defineEntity({
  name: 'ShardChunk',
  tableName: 'shard_chunks',
  properties: {
    /** The id of the chunk's first shard. */
    firstId: p.bigint('number').primary().autoincrement(false),
    job: p.uuid().fieldName('job_id'),
    firstIndex: p.integer(),
    shards: p.smallint(),
    state: p.enum(['leased', 'voting', 'provisional']),
    /** The `nth` of the attempt whose results were accepted. */
    accepted: p.smallint().nullable(),
    epoch: p.bigint('number'),
    seq: p.bigint('number'),
    /** The number of attempts per shard. */
    attempts: p.smallint(),
    leasedAt: p.bigint('number'),
    queued: p.boolean().default(false),
  },
  uniques: [
    { name: 'shard_chunks_of_job', properties: ['job', 'firstIndex'] },
    { name: 'shard_chunks_fences', properties: ['seq'] },
  ],
  checks: [{ name: 'shard_chunks_accepted_check', expression: "(state = 'provisional') = (accepted is not null)" }],
});

/** The attempts of one device on the shards of a chunk, and its votes: arrays have one element for each shard. */
export const ChunkAttempt = defineEntity({
  name: 'ChunkAttempt',
  tableName: 'chunk_attempts',
  properties: {
    chunk: p.bigint('number').primary().autoincrement(false),
    /** The device's position among the chunk's devices, from 0. */
    nth: p.smallint().primary().autoincrement(false),
    device: p.text(),
    state: p.enum(['leased', 'voted']),
    endedAt: p.bigint('number').nullable(),
    signature: p.bigint('number').fieldName('signature_seq').nullable(),
    /** Each vote's position among those that the signature covers. */
    places: p.array().columnType('smallint[]').nullable(),
    /** 32 bytes each. */
    sha256s: p.blob().fieldName('sha256s').nullable(),
    sizes: p.array().columnType('bigint[]').nullable(),
    /** Null if the results are stored as objects, which holds for all of them or for none. */
    bytes: p.array().columnType('bytea[]').nullable(),
  },
  indexes: [
    {
      name: 'chunk_attempts_keys',
      expression: `create index chunk_attempts_keys on chunk_attempts using gin (chunk_keys(sha256s)) with (fastupdate = off) where state = 'voted' and bytes is null`,
    },
    { name: 'chunk_attempts_signature', properties: ['signature'], where: 'signature_seq is not null' },

    { name: 'chunk_attempts_of_device', properties: ['device'], where: "state = 'leased'" },
    { name: 'chunk_attempts_objects', properties: ['chunk'], where: "state = 'voted' and bytes is null" },
  ],
  checks: [{ name: 'chunk_attempts_vote_check', expression: "(state = 'voted') = (signature_seq is not null)" }],
});

/** A signature over one counted vote or over a batch of votes. Append-only. */
export const VoteSignature = defineEntity({
  name: 'VoteSignature',
  tableName: 'vote_signatures',
  properties: {
    /** The sequence number of the first vote that the signature covers. */
    seq: p.bigint('number').primary().autoincrement(false),
    signature: p.text(),
    /** For a batch that arrived whole: the hashes of all its votes, 32 bytes each, from which their Merkle paths are computed. */
    leaves: p.blob().nullable(),
    /** For a vote that arrived alone but was signed in a batch: its Merkle path. */
    path: p.json<VoteBatch>().columnType('json').nullable(),
  },
});

/** Votes that were refused, and why. Append-only. */
export const RefusedVote = defineEntity({
  name: 'RefusedVote',
  tableName: 'refused_votes',
  properties: {
    id: p.bigint('number').primary().generated('identity'),
    epoch: p.bigint('number'),
    seq: p.bigint('number'),
    job: p.uuid().fieldName('job_id'),
    shard: p.bigint('number').fieldName('shard_id'),
    /** The index that the vote claims. It can be any number, so the column is wider than a shard's own. */
    index: p.bigint('number').fieldName('shard_index'),
    device: p.text(),
    sha256: p.text(),
    size: p.bigint('number'),
    bytes: p.blob().nullable(),
    signature: p.text(),
    batch: p.json<VoteBatch>().columnType('json').nullable(),
    refusal: p.text(),
    at: p.bigint('number'),
    machineClass: p.text().nullable(),
  },
  indexes: [{ name: 'refused_votes_of_job', properties: ['job', 'index'] }],
  /** A refusal that is repeated after a commit of unknown outcome is stored once. */
  uniques: [{ name: 'refused_votes_once', properties: ['epoch', 'seq', 'signature', 'at'] }],
});

/** Deleted jobs whose rows are still being removed: first their shards, and after `cleared` the remaining rows. */
export const DeletedJob = defineEntity({
  name: 'DeletedJob',
  tableName: 'deleted_jobs',
  properties: { job: p.uuid().fieldName('job_id').primary(), cleared: p.boolean().default(false) },
});

/** The signed list of a finished job's results. `body` is text because the signature covers exactly these bytes. */
export const Manifest = defineEntity({
  name: 'Manifest',
  tableName: 'manifests',
  properties: {
    job: p.uuid().fieldName('job_id').primary(),
    body: p.text(),
    signature: p.text(),
    sealedAt: p.bigint('number'),
  },
});

/** All manifests in the order of sealing: the leaves of an append-only Merkle tree. */
export const ManifestLogEntry = defineEntity({
  name: 'ManifestLogEntry',
  tableName: 'manifest_log',
  properties: {
    position: p.bigint('number').primary().autoincrement(false),
    job: p.uuid().fieldName('job_id').unique('manifest_log_job'),
    leaf: p.blob(),
  },
});
