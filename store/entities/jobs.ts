import { defineEntity, p } from '@mikro-orm/core';

import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { AttemptState, JobState, ShardState } from '#contract/jobs/job-states.ts';
import { ClassBy } from '#contract/jobs/machine-class.ts';
import type { VoteBatch } from '#contract/receipts/vote-batch.ts';

import type { JobOutline } from '../job-list.ts';
import type { JobTally } from '../job-tally.ts';

/**
 * Jobs and what hangs below them. No foreign keys between the big tables: a job expands to a million shards in one
 * statement, and a check per row would cost more than the rows. The verbs are the only writers and lock what they count.
 */

/** Bytes of the grid, and when somebody last wanted them. */
export const StoredObject = defineEntity({
  name: 'StoredObject',
  tableName: 'objects',
  properties: { sha256: p.text().primary(), size: p.bigint('number'), recordedAt: p.bigint('number') },
});

/** A tenant that may name an object, because it uploaded or produced it. */
export const ObjectOwner = defineEntity({
  name: 'ObjectOwner',
  tableName: 'object_owners',
  properties: { sha256: p.text().primary(), tenant: p.text().primary() },
});

/** The one row about deleting objects that nobody wants: when it is due, and who is at it until when. */
export const Sweep = defineEntity({
  name: 'Sweep',
  tableName: 'sweeps',
  properties: {
    id: p.smallint().primary().autoincrement(false),
    dueAt: p.bigint('number'),
    holder: p.text().nullable(),
    heldUntil: p.bigint('number'),
  },
  checks: [{ name: 'sweeps_id_check', expression: 'id = 1' }],
});

/** Where an attempt of a shard stood: the newest of its device. */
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
  },
});

export const Job = defineEntity({
  name: 'Job',
  tableName: 'jobs',
  properties: {
    id: p.uuid().primary(),
    /** `partitionOf(id)`, kept for indexes and people. */
    partition: p.smallint(),
    tenant: p.text(),
    submittedBy: p.text(),
    spec: p.json<JobSpec>().columnType('json'),
    /** From the spec, for claims. */
    priority: p.smallint(),
    state: p.enum(JobState.options),
    reason: p.text().nullable(),
    /** Under which devices earn credit with this job; null when it counts votes. */
    app: p.text().nullable(),
    /** What machines of one class share, when its shards keep to one. */
    classBy: p.enum(ClassBy.options).nullable(),
    /** Epoch under which its actors last came to life. */
    epoch: p.bigint('number'),
    submittedAt: p.bigint('number'),
    finishedAt: p.bigint('number').nullable(),
    /** What lists show of the spec; null before the first list. */
    outline: p.json<JobOutline>().columnType('json').nullable(),
    /** Of the shards, when nothing can happen to them any more; null before. */
    tally: p.json<JobTally>().columnType('json').nullable(),
    /** From the spec, for claims. */
    maxParallel: p.integer().nullable(),
    /** From the spec: the job whose votes prove the shards that this one inherited. It cannot be deleted before this one. */
    retryOf: p.uuid().nullable(),
    warning: p.text().nullable(),
  },
  indexes: [
    { name: 'jobs_open', properties: ['partition'], where: "state in ('queued', 'running', 'paused', 'sealing')" },
    { name: 'jobs_retry_of', properties: ['retryOf'], where: 'retry_of is not null' },
    { name: 'jobs_recent', properties: ['submittedAt'] },
    { name: 'jobs_of_tenant', properties: ['tenant', 'submittedAt'] },
  ],
});

export const JobShard = defineEntity({
  name: 'JobShard',
  tableName: 'job_shards',
  properties: {
    /** A job's ids follow each other in the order of its shards: see `UnbegunShards`. */
    id: p.bigint('number').primary().autoincrement(false),
    job: p.uuid().fieldName('job_id'),
    index: p.integer().fieldName('shard_index'),
    state: p.enum(ShardState.options),
    wanted: p.smallint(),
    failures: p.integer(),
    outputSha256: p.text().nullable(),
    outputSize: p.bigint('number').nullable(),
    /** Only a trusted device may run it. */
    coreOnly: p.boolean().default(false),
    /** How far it was believed, and what decided, when its job was sealed. */
    belief: p.double().nullable(),
    decidedBy: p.enum(['quorum', 'belief', 'core']).nullable(),
    /** It is not leased before: an attempt of it failed. */
    retryAt: p.bigint('number').nullable(),
  },
  indexes: [
    /** What claims read: job by job, because a paused or foreign job must not cost them anything. */
    { name: 'job_shards_claim', properties: ['job', 'id'], where: "wanted > 0 and state in ('pending', 'leased', 'voting')" },
  ],
  uniques: [{ name: 'job_shards_of_job', properties: ['job', 'index'] }],
  checks: [
    { name: 'job_shards_wanted_check', expression: 'wanted >= 0' },
    { name: 'job_shards_output_check', expression: '(output_sha256 is null) = (output_size is null)' },
  ],
});

/**
 * Shards of a job that nobody was ever given: those from `begun` to before `total` have no rows yet, are pending, and want as many attempts
 * as all new ones. A job that is not here has rows for all its shards.
 */
export const UnbegunShards = defineEntity({
  name: 'UnbegunShards',
  tableName: 'unbegun_shards',
  properties: {
    job: p.uuid().fieldName('job_id').primary(),
    /** Of the job's first shard; the ids of the others follow from their place. */
    firstId: p.bigint('number'),
    begun: p.integer(),
    total: p.integer(),
    wanted: p.smallint(),
  },
});

/** One lease of one shard to one device, and the vote that came of it. The primary key is the fence that every message about it carries. */
export const ShardAttempt = defineEntity({
  name: 'ShardAttempt',
  tableName: 'shard_attempts',
  properties: {
    epoch: p.bigint('number').primary(),
    /** From the sequence `attempt_fence`: never given twice, in no epoch. */
    seq: p.bigint('number').primary(),
    job: p.uuid().fieldName('job_id'),
    shard: p.bigint('number').fieldName('shard_id'),
    index: p.integer().fieldName('shard_index'),
    device: p.text(),
    state: p.enum(AttemptState.options),
    leasedAt: p.bigint('number'),
    endedAt: p.bigint('number').nullable(),
    reason: p.text().nullable(),
    /** Of the device when it was leased; only of jobs whose shards keep to one class. */
    machineClass: p.text().nullable(),
    /** Of a vote: the row of its signature, and its place among those that the signature covers. */
    signature: p.bigint('number').fieldName('signature_seq').nullable(),
    place: p.smallint().nullable(),
    sha256: p.text().nullable(),
    size: p.bigint('number').nullable(),
    bytes: p.blob().nullable(),
  },
  indexes: [
    { name: 'shard_attempts_of_shard', properties: ['shard'] },
    { name: 'shard_attempts_of_device', properties: ['device'], where: "state in ('leased', 'suspect', 'expired')" },
    /** Outputs that are objects; small ones travel in their votes. */
    { name: 'shard_attempts_objects', properties: ['sha256'], where: "state = 'voted' and bytes is null" },
  ],
  uniques: [
    /** Two live attempts of one device would be two votes of one voter. */
    { name: 'shard_attempts_live', properties: ['shard', 'device'], where: "state in ('leased', 'suspect')" },
    /** A device has one vote on a shard. Also for reading a job's votes, and for counting them. */
    { name: 'shard_attempts_votes', properties: ['job', 'index', 'device'], where: "state = 'voted'" },
  ],
  checks: [
    { name: 'shard_attempts_vote_check', expression: '(signature_seq is null) = (sha256 is null) and (sha256 is null) = (size is null)' },
  ],
});

/**
 * Consecutive shards of a job that were leased together to the same devices, for as long as all goes alike with them: then they have no rows
 * in `job_shards` and `shard_attempts`. Fences follow each other, shard by shard: that of an attempt is seq + shard * attempts + nth.
 */
export const ShardChunk = defineEntity({
  name: 'ShardChunk',
  tableName: 'shard_chunks',
  properties: {
    /** Of its first shard. */
    firstId: p.bigint('number').primary().autoincrement(false),
    job: p.uuid().fieldName('job_id'),
    firstIndex: p.integer(),
    shards: p.smallint(),
    state: p.enum(['leased', 'voting', 'provisional']),
    /** Whose results were accepted: the `nth` of an attempt. */
    accepted: p.smallint().nullable(),
    epoch: p.bigint('number'),
    seq: p.bigint('number'),
    /** Of each shard. */
    attempts: p.smallint(),
    leasedAt: p.bigint('number'),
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
    nth: p.smallint().primary().autoincrement(false),
    device: p.text(),
    state: p.enum(['leased', 'voted']),
    endedAt: p.bigint('number').nullable(),
    signature: p.bigint('number').fieldName('signature_seq').nullable(),
    places: p.array().columnType('smallint[]').nullable(),
    /** 32 bytes each. */
    sha256s: p.blob().fieldName('sha256s').nullable(),
    sizes: p.array().columnType('bigint[]').nullable(),
    /** Null when the results are objects; all of them are, or none. */
    bytes: p.array().columnType('bytea[]').nullable(),
  },
  indexes: [
    { name: 'chunk_attempts_of_device', properties: ['device'], where: "state = 'leased'" },
    { name: 'chunk_attempts_objects', properties: ['chunk'], where: "state = 'voted' and bytes is null" },
  ],
  checks: [{ name: 'chunk_attempts_vote_check', expression: "(state = 'voted') = (signature_seq is not null)" }],
});

/** A signature over one vote that counts, or over a batch of them. Append-only. */
export const VoteSignature = defineEntity({
  name: 'VoteSignature',
  tableName: 'vote_signatures',
  properties: {
    /** Of the fence of the first vote that it covers. */
    seq: p.bigint('number').primary().autoincrement(false),
    signature: p.text(),
    /** Of a batch that came as one: the hashes of all its votes, 32 bytes each, from which their paths follow. */
    leaves: p.blob().nullable(),
    /** Of a vote that came by itself: where it stands in its batch, if it was signed in one. */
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
    /** As the vote claims, which may be anything: so it is wider than a shard's own. */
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
  /** The same refusal repeated, after a commit of unknown outcome, is one row. */
  uniques: [{ name: 'refused_votes_once', properties: ['epoch', 'seq', 'signature', 'at'] }],
});

/** Jobs that were deleted and of which something is left: their shards, or, when those are cleared, traces that all of them share. */
export const DeletedJob = defineEntity({
  name: 'DeletedJob',
  tableName: 'deleted_jobs',
  properties: { job: p.uuid().fieldName('job_id').primary(), cleared: p.boolean().default(false) },
});

/** The signed list of a finished job's results. `body` is text: the signature covers these very bytes. */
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

/** Every manifest, in the order in which jobs were sealed: the leaves of a Merkle tree that only grows. */
export const ManifestLogEntry = defineEntity({
  name: 'ManifestLogEntry',
  tableName: 'manifest_log',
  properties: {
    position: p.bigint('number').primary().autoincrement(false),
    job: p.uuid().fieldName('job_id').unique('manifest_log_job'),
    leaf: p.blob(),
  },
});
