import { randomBytes } from 'node:crypto';

import type { MikroORM } from '@mikro-orm/postgresql';

import type { Store } from '../store.ts';
import { accessLogMethods } from './access-log.ts';
import { bucketMethods } from './buckets.ts';
import { activateJob } from './jobs/activate-job.ts';
import { apiKeyMethods } from './api-keys.ts';
import { checkpointMethods } from './jobs/checkpoints.ts';
import { claim } from './claims/claim.ts';
import { clockMethods } from './clock-record.ts';
import { FenceNumbers } from './claims/fence-numbers.ts';
import { clusterSecret, GRID_KEY } from './cluster-secret.ts';
import { countInterruptions, grownShards } from './jobs/interruptions.ts';
import { jobRowMethods } from './jobs/job-rows.ts';
import { commit } from './shards/commit.ts';
import * as tokens from './devices/enrolment-tokens.ts';
import { createJob } from './jobs/create-job.ts';
import { deviceKeyMethods } from './devices/keys.ts';
import { deviceMethods } from './devices/devices.ts';
import { enrol } from './devices/enrol.ts';
import { deploymentMethods } from './deployments.ts';
import { environmentMethods } from './environments.ts';
import { erasureMethods } from './devices/erasures.ts';
import { manifestMethods } from './jobs/manifest-log.ts';
import { moveJob, recordTiming, recordUpload, setPriority, setTimeLimit } from './jobs/move-job.ts';
import { gridHistoryMethods } from './grid-history.ts';
import { machineFaultMethods } from './jobs/machine-faults.ts';
import { historyOf } from './jobs/history.ts';
import { objectInventoryMethods } from './object-inventory.ts';
import { chunkListMethods } from './chunk-lists.ts';
import { noticeMethods } from './notices.ts';
import { objectMethods } from './objects.ts';
import { noteDecided } from './shards/note-decided.ts';
import { leasedAttempts } from './shards/leased-attempts.ts';
import { sessionOpener } from './devices/connect-device.ts';
import { listJobs } from './jobs/list-jobs.ts';
import { attemptsOf, shardsOf, shardStates } from './shards/read-shards.ts';
import { hasAttachments, votesOf } from './shards/read-votes.ts';
import { poolMethods } from './devices/pools.ts';
import { modelRecordMethods } from './records.ts';
import { retentionMethods } from './jobs/retention.ts';
import { appendMethods } from './shards/appended-shards.ts';
import { reuseMethods } from './shards/reused-shards.ts';
import { resolveSpec } from './jobs/resolve-spec.ts';
import { seal } from './jobs/seal.ts';
import { storageCountMethods } from './storage/storage-counts.ts';
import { storedModelMethods } from './stored-models.ts';
import { servingMethods } from './serving.ts';
import { answerMethods } from './answers.ts';
import { attemptReportMethods } from './jobs/attempt-reports.ts';
import { reputationMethods } from './devices/reputations.ts';
import { tallyJobs } from './jobs/tally-jobs.ts';
import type { Database } from './transaction.ts';
import { trustQueries } from './devices/trust-queries.ts';
import { secretMethods } from './secrets.ts';
import { scheduleMethods } from './schedules.ts';
import { tenantMethods } from './tenant-policies.ts';
import { unblockMerge } from './shards/unblock-merge.ts';
import { usageTotalsMethods } from './usage-totals.ts';
import { usageMethods } from './usage.ts';

/**
 * The store in PostgreSQL. `orm` must know `entities` and have applied `migrations`.
 *
 * Every method throws the driver's error if the database is unreachable or rejects a statement. Nothing was written then, unless the
 * connection was lost during the commit. All methods are safe to retry.
 */
export function createPostgresStore(orm: MikroORM): Store {
  const db: Database = orm.em.fork().getKysely<unknown>();
  const fenceNumbers = new FenceNumbers();
  return {
    clusterSecret: () => clusterSecret(db, 'object-urls', () => randomBytes(32)),
    gridKeySeed: (offered) => clusterSecret(db, GRID_KEY, () => offered),

    ...apiKeyMethods(db, orm),
    ...accessLogMethods(db),
    ...deploymentMethods(db),
    ...scheduleMethods(db),
    ...clockMethods(db),
    ...environmentMethods(db),

    createEnrolmentToken: (token) => tokens.createEnrolmentToken(orm, token),
    listEnrolmentTokens: (at) => tokens.listEnrolmentTokens(orm, at),
    findEnrolmentToken: (hash) => tokens.findEnrolmentToken(orm, hash),
    pruneTemporaryTokens: (before) => tokens.pruneTemporaryTokens(orm, before),
    revokeEnrolmentToken: (hash, at) => tokens.revokeEnrolmentToken(orm, hash, at),
    enrol: (tokenHash, device, at) => enrol(db, tokenHash, device, at),
    ...deviceMethods(db),
    openSession: sessionOpener(db),
    ...deviceKeyMethods(db),
    ...poolMethods(db),

    createJob: (job, epoch) => createJob(db, job, epoch),
    ...jobRowMethods(db),
    listJobs: (query, at) => listJobs(db, query, at),
    tallyJobs: (ids) => tallyJobs(db, ids),
    leasedAttempts: (devices) => leasedAttempts(db, devices),
    activateJob: (id, epoch) => activateJob(db, id, epoch),
    moveJob: (id, epoch, from, to, reason, at, failure) => moveJob(db, { id, epoch, from, to, reason, at, failure }),
    resolveSpec: (id, epoch, spec) => resolveSpec(db, id, epoch, spec),
    unblockMerge: (id, epoch) => unblockMerge(db, id, epoch),
    seal: (...args) => seal(db, ...args),
    recordTiming: (job, epoch, timing) => recordTiming(db, job, epoch, timing),
    recordUpload: (job, epoch, upload) => recordUpload(db, job, epoch, upload),
    setTimeLimit: (job, epoch, seconds) => setTimeLimit(db, job, epoch, seconds),
    setPriority: (job, epoch, priority) => setPriority(db, job, epoch, priority),
    noteDecided: (job, epoch, decided) => noteDecided(db, job, epoch, decided),
    ...manifestMethods(db),

    claim: (request) => claim(db, fenceNumbers, request),
    commit: (changes) => commit(db, changes),

    votesOf: (job, range) => votesOf(db, job, range),
    hasAttachments: (job) => hasAttachments(db, job),
    ...machineFaultMethods(db),
    grownShards: (job) => grownShards(db, job),
    countInterruptions: (job) => countInterruptions(db, job),
    attemptsOf: (job, range) => attemptsOf(db, job, range),
    historyOf: (job, query) => historyOf(db, job, query),
    shardsOf: (job, range) => shardsOf(db, job, range),
    shardStates: (job) => shardStates(db, job),

    ...trustQueries(db),
    ...reputationMethods(db),

    ...objectMethods(db),
    ...chunkListMethods(db),
    ...objectInventoryMethods(db),
    ...checkpointMethods(db),
    ...attemptReportMethods(db),
    ...gridHistoryMethods(db),
    ...retentionMethods(db),
    ...storageCountMethods(db),
    ...erasureMethods(db),
    ...reuseMethods(db),
    ...appendMethods(db, fenceNumbers),

    ...modelRecordMethods(db),
    ...answerMethods(db),
    ...usageMethods(db),
    ...usageTotalsMethods(db),
    ...servingMethods(orm),
    ...tenantMethods(db),
    ...secretMethods(db),
    ...noticeMethods(db),
    ...bucketMethods(db),
    ...storedModelMethods(db, orm),
  };
}
