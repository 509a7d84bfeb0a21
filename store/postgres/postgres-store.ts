import { randomBytes } from 'node:crypto';

import type { MikroORM } from '@mikro-orm/postgresql';

import type { Store } from '../store.ts';
import { accessLogMethods } from './access-log.ts';
import { bucketMethods } from './buckets.ts';
import { activateJob } from './jobs/activate-job.ts';
import { createApiKey, findApiKey, findApiKeys, listApiKeys, revokeApiKey } from './api-keys.ts';
import { renewSessions } from './devices/renew-sessions.ts';
import { checkpointMethods } from './jobs/checkpoints.ts';
import { claim } from './claims/claim.ts';
import { clusterSecret } from './cluster-secret.ts';
import { countInterruptions } from './jobs/interruptions.ts';
import { commit } from './shards/commit.ts';
import * as tokens from './devices/enrolment-tokens.ts';
import { createJob } from './jobs/create-job.ts';
import { formerKeys, revokeDevice, rotateKey } from './devices/keys.ts';
import { deviceFinder, listDevices, retireDevices, setDeviceState, setSleepNote } from './devices/devices.ts';
import { enrol } from './devices/enrol.ts';
import { deploymentMethods } from './deployments.ts';
import { environmentMethods } from './environments.ts';
import { erasureMethods } from './devices/erasures.ts';
import { findManifest } from './jobs/find-manifest.ts';
import { logPosition, manifestLog } from './jobs/manifest-log.ts';
import { moveJob, setPriority } from './jobs/move-job.ts';
import { gridHistoryMethods } from './grid-history.ts';
import { historyOf } from './jobs/history.ts';
import { objectInventoryMethods } from './object-inventory.ts';
import { chunkListMethods } from './chunk-lists.ts';
import { noticeMethods } from './notices.ts';
import { objectMethods } from './objects.ts';
import { noteDecided } from './shards/note-decided.ts';
import { leasedAttempts } from './shards/leased-attempts.ts';
import { openJobs } from './jobs/open-jobs.ts';
import { sessionOpener } from './devices/open-session.ts';
import { findJob } from './jobs/find-job.ts';
import { jobNames } from './jobs/job-names.ts';
import { listJobs } from './jobs/list-jobs.ts';
import { attemptsOf, shardsOf, shardStates } from './shards/read-shards.ts';
import { votesOf } from './shards/read-votes.ts';
import { poolMethods } from './devices/pools.ts';
import { recordModels } from './records.ts';
import { retentionMethods } from './jobs/retention.ts';
import { appendMethods } from './shards/appended-shards.ts';
import { reuseMethods } from './shards/reused-shards.ts';
import { resolveSpec } from './jobs/resolve-spec.ts';
import { seal } from './jobs/seal.ts';
import { listStoredModels, removeStoredModel, storeModel, updateStoredModel } from './stored-models.ts';
import { changeModelSettings, listModelSettings } from './model-settings.ts';
import { servingMethods } from './serving.ts';
import { findAnswer, recordAnswers, recordFinding } from './answers.ts';
import { attemptReportMethods } from './jobs/attempt-reports.ts';
import { markEntered, noteWarning } from './jobs/note-warning.ts';
import { auditsOf, pardon, reputations } from './devices/reputations.ts';
import { tallyJobs } from './jobs/tally-jobs.ts';
import type { Database } from './transaction.ts';
import { trustQueries } from './devices/trust-queries.ts';
import { secretMethods } from './secrets.ts';
import { scheduleMethods } from './schedules.ts';
import { tenantMethods } from './tenant-policies.ts';
import { unblockMerge } from './shards/unblock-merge.ts';
import { usageTotalsMethods } from './usage-totals.ts';
import { modelsFirstSeen, recordUsage, usageSums } from './usage.ts';

export interface PostgresStoreOptions {
  /** Generates the cluster secret, once per grid. Default: the operating system's randomness. */
  readonly randomBytes?: (length: number) => Uint8Array;
}

/**
 * The store in PostgreSQL. `orm` must know `entities` and have applied `migrations`.
 *
 * Every method throws the driver's error if the database is unreachable or rejects a statement. Nothing was written then, unless the
 * connection was lost during the commit. All methods are safe to retry.
 */
export function createPostgresStore(orm: MikroORM, { randomBytes: random = randomBytes }: PostgresStoreOptions = {}): Store {
  const db: Database = orm.em.fork().getKysely<unknown>();
  return {
    clusterSecret: () => clusterSecret(db, 'object-urls', () => random(32)),
    gridKeySeed: (offered) => clusterSecret(db, 'grid-key', () => offered),

    createApiKey: (row, hash) => createApiKey(orm, row, hash),
    findApiKeys: (hashes) => findApiKeys(db, hashes),
    findApiKey: (id) => findApiKey(orm, id),
    listApiKeys: () => listApiKeys(orm),
    revokeApiKey: (id, at) => revokeApiKey(orm, id, at),
    ...accessLogMethods(db),
    ...deploymentMethods(db),
    ...scheduleMethods(db),
    ...environmentMethods(db),

    createEnrolmentToken: (token) => tokens.createEnrolmentToken(orm, token),
    listEnrolmentTokens: (at) => tokens.listEnrolmentTokens(orm, at),
    findEnrolmentToken: (hash) => tokens.findEnrolmentToken(orm, hash),
    pruneTemporaryTokens: (before) => tokens.pruneTemporaryTokens(orm, before),
    revokeEnrolmentToken: (hash, at) => tokens.revokeEnrolmentToken(orm, hash, at),
    enrol: (tokenHash, device, at) => enrol(db, tokenHash, device, at),
    findDevice: deviceFinder(db),
    listDevices: (ids) => listDevices(db, ids),
    retireDevices: (seenBefore, only) => retireDevices(db, seenBefore, only),
    setSleepNote: (...args) => setSleepNote(db, ...args),
    openSession: sessionOpener(db),
    renewSessions: (sessions, at) => renewSessions(db, sessions, at),
    setDeviceState: (device, sessionEpoch, state, at) =>
      state === 'revoked' && sessionEpoch === null ? revokeDevice(db, device, at) : setDeviceState(db, { device, sessionEpoch, state, at }),
    rotateKey: (device, { from, to }, at) => rotateKey(db, { device, from, to, at }),
    formerKeys: () => formerKeys(db),
    ...poolMethods(db),

    createJob: (job, epoch) => createJob(db, job, epoch),
    findJob: (id) => findJob(db, id),
    listJobs: (query, at) => listJobs(db, query, at),
    jobNames: (ids, tenant) => jobNames(db, ids, tenant),
    tallyJobs: (ids) => tallyJobs(db, ids),
    openJobs: (partitions) => openJobs(db, partitions),
    leasedAttempts: (devices) => leasedAttempts(db, devices),
    activateJob: (id, epoch) => activateJob(db, id, epoch),
    moveJob: (id, epoch, from, to, reason, at, failure) => moveJob(db, { id, epoch, from, to, reason, at, failure }),
    resolveSpec: (id, epoch, spec) => resolveSpec(db, id, epoch, spec),
    unblockMerge: (id, epoch) => unblockMerge(db, id, epoch),
    seal: (...args) => seal(db, ...args),
    setPriority: (job, epoch, priority) => setPriority(db, job, epoch, priority),
    noteWarning: (job, warning) => noteWarning(db, job, warning),
    markEntered: (job, mark) => markEntered(db, job, mark),
    noteDecided: (job, epoch, decided) => noteDecided(db, job, epoch, decided),
    manifestLog: (from, to) => manifestLog(db, from, to),
    logPosition: (job) => logPosition(db, job),
    findManifest: (job) => findManifest(db, job),

    claim: (request) => claim(db, request),
    commit: (changes) => commit(db, changes),

    votesOf: (job, range) => votesOf(db, job, range),
    countInterruptions: (job) => countInterruptions(db, job),
    attemptsOf: (job, range) => attemptsOf(db, job, range),
    historyOf: (job, query) => historyOf(db, job, query),
    shardsOf: (job, range) => shardsOf(db, job, range),
    shardStates: (job) => shardStates(db, job),

    ...trustQueries(db),
    reputations: (of) => reputations(db, of),
    pardon: (device, app, at) => pardon(db, { device, app, at }),
    auditsOf: (job) => auditsOf(db, job),

    ...objectMethods(db),
    ...chunkListMethods(db),
    ...objectInventoryMethods(db),
    ...checkpointMethods(db),
    ...attemptReportMethods(db),
    ...gridHistoryMethods(db),
    ...retentionMethods(db),
    ...erasureMethods(db),
    ...reuseMethods(db),
    ...appendMethods(db),

    recordModels: (models, at) => recordModels(db, models, at),
    modelsFirstSeen: (models) => modelsFirstSeen(db, models),
    recordAnswers: (answers) => recordAnswers(db, answers),
    findAnswer: (id) => findAnswer(db, id),
    recordFinding: (finding) => recordFinding(db, finding),
    recordUsage: (usage) => recordUsage(db, usage),
    usageSums: (query) => usageSums(db, query),
    ...usageTotalsMethods(db),
    ...servingMethods(orm),
    ...tenantMethods(db),
    ...secretMethods(db),
    ...noticeMethods(db),
    ...bucketMethods(db),
    storeModel: (model) => storeModel(db, model),
    listStoredModels: () => listStoredModels(orm),
    updateStoredModel: (model, change) => updateStoredModel(orm, model, change),
    listModelSettings: () => listModelSettings(db),
    changeModelSettings: (name, change) => changeModelSettings(db, name, change),
    removeStoredModel: (name) => removeStoredModel(orm, name),
  };
}
