import { personName } from '#contract/api/person.ts';
import { mapShardCount, shardCount } from '#contract/jobs/job-spec.ts';
import { quorumOf } from '#contract/jobs/spec/trust.ts';
import { SHARD_STATES, type JobState } from '#contract/jobs/job-states.ts';
import { keepingClosed } from '#contract/jobs/open-job.ts';
import { isPrivateJob, isServerJob, isVisibleTo } from '#contract/jobs/private-job.ts';
import { logLeaf } from '#contract/receipts/log-leaf.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { inheritedRecords } from '#store/attempt-reports.ts';

import { takesAnyMachine } from '#store/rules/claim-rules.ts';
import { NOT_NEEDED } from '#store/history.ts';
import { outlineOf } from '#store/job-list.ts';
import { emptyTally, interruptionsField, type JobTally } from '#store/job-tally.ts';
import { requireJobs, requiredJobsOf } from '#store/rules/needed-jobs.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { idOfDeleted } from '#store/retention.ts';
import { FINISHED_SHARD_STATES, OPEN_SHARD_STATES, VOTING_ATTEMPT_STATES, type ShardUnderChange } from '#store/rules/shard-rules.ts';
import { storableFailure, storableText, storableWarning } from '#store/rules/storable-text.ts';
import type { ActiveJob, JobRow, NewJob, ShardRange, ShardRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';
import { byShardAndTime, byTime } from '#store/rules/vote-order.ts';
import { countInterruptions } from './history.ts';
import { RolledBack } from './row-locks.ts';
import { attemptsOfShard, checkEpoch, hasRow, holdEpochs, type MemoryAttempt, type MemoryJob, type Tables } from './tables.ts';
import { eraseAfterJob } from './erasures.ts';
import { notifyOfJob } from './notices.ts';
import type { Connection, Transaction } from './transaction.ts';
import { countAtJobEnd, historyOfDevice } from './usage-totals.ts';
import { copiedRecords } from './watch-records.ts';

type JobChanges = Pick<
  Store,
  | 'createJob'
  | 'activateJob'
  | 'moveJob'
  | 'resolveSpec'
  | 'unblockMerge'
  | 'seal'
  | 'saveWarnings'
  | 'noteDecided'
  | 'setPriority'
  | 'setTimeLimit'
  | 'recordUpload'
  | 'recordTiming'
  | 'markEntered'
  | 'addCalledModels'
>;
type JobReads = Pick<
  Store,
  | 'findJob'
  | 'listJobs'
  | 'tallyJobs'
  | 'findManifest'
  | 'manifestLog'
  | 'logPosition'
  | 'votesOf'
  | 'hasAttachments'
  | 'attemptsOf'
  | 'jobNames'
  | 'shardsOf'
  | 'shardStates'
>;

export const FINAL: ReadonlySet<JobState> = new Set(['done', 'failed', 'cancelled']);

export function jobMethods(connection: Connection, tables: Tables): JobReads & JobChanges {
  return { ...jobReads(connection, tables), ...jobChanges(connection, tables) };
}

function jobReads(connection: Connection, tables: Tables): JobReads {
  return {
    findJob: (id) =>
      connection.read('findJob', () => {
        const job = tables.jobs.get(id);
        return job ? jobRow(job) : null;
      }),
    listJobs: ({ tenant, limit, before, device, prefix, name, by, areOpen, ids, schedule, project, areServers, arePrivate = false }) =>
      connection.read('listJobs', () =>
        (ids?.flatMap((id) => tables.jobs.get(id) ?? []) ?? [...tables.jobs.values()])
          .filter(({ row }) => (prefix === undefined ? row.spec.deployment === undefined : row.id.startsWith(prefix)))
          .filter(({ row }) => isPrivateJob(row.id) === arePrivate && isVisibleTo(tenant, row.id, row.tenant))
          .filter(({ row }) => !areServers || isServerJob(row.id))
          .filter(({ row }) => before === undefined || bySubmission({ row }, { row: before }) < 0)
          .filter((job) => device === undefined || isOfDevice(tables, job, device))
          .filter(({ row }) => name === undefined || row.spec.name === name)
          .filter(({ row }) => by === undefined || personName(row.submittedBy) === personName(by))
          .filter(({ row }) => project === undefined || row.spec.project?.id === project)
          .filter(({ row }) => !areOpen || row.finishedAt === null)
          .filter(({ row }) => schedule === undefined || row.spec.schedule?.name === schedule)
          .sort((a, b) => bySubmission(b, a))
          .slice(0, limit)
          .map((job) => {
            const { partition: _, notify: _notify, spec, ...row } = job.row;
            return { ...row, outline: outlineOf(spec), tally: tallyOf(tables, job) };
          }),
      ),
    tallyJobs: (ids) =>
      connection.read(
        'tallyJobs',
        () =>
          new Map(
            ids.flatMap((id) => {
              const job = tables.jobs.get(id);
              return job ? [[id, tallyOf(tables, job)] as const] : [];
            }),
          ),
      ),
    manifestLog: (from, to) =>
      connection.read('manifestLog', () => tables.manifestLog.slice(from, to).map(({ leaf }) => new Uint8Array(leaf))),
    logPosition: (id) =>
      connection.read('logPosition', () => {
        const position = tables.manifestLog.findIndex(({ job }) => job === id);
        return position < 0 ? null : position;
      }),
    findManifest: (job) => connection.read('findManifest', () => tables.manifests.get(job) ?? null),

    votesOf: (id, range) =>
      connection.read('votesOf', () =>
        (tables.jobs.get(id)?.votes ?? []).filter((vote) => inRange(vote.index, range)).sort(byShardAndTime),
      ),
    hasAttachments: (id) =>
      connection.read('hasAttachments', () => tables.jobs.get(id)?.votes.some(({ attachment }) => attachment !== undefined) ?? false),
    jobNames: (ids, tenant) =>
      connection.read('jobNames', () => {
        const rows = ids.flatMap((id) => tables.jobs.get(id)?.row ?? []).filter((row) => isVisibleTo(tenant, row.id, row.tenant));
        return new Map(rows.map(({ id, spec }) => [id, spec.name]));
      }),
    attemptsOf: (id, range) =>
      connection.read('attemptsOf', () =>
        (tables.jobs.get(id)?.shards ?? [])
          .filter((shard) => inRange(shard.index, range))
          .flatMap((shard) => attemptsOfShard(tables, shard))
          .map((attempt) => ({ ...attempt })),
      ),
    shardsOf: (id, range = null) =>
      connection.read('shardsOf', () => (tables.jobs.get(id)?.shards ?? []).filter((s) => inRange(s.index, range)).map(shardRow)),
    shardStates: (id) => connection.read('shardStates', () => statesOf(tables.jobs.get(id)?.shards ?? [])),
  };
}

function unfencedUpdate(connection: Connection, tables: Tables) {
  return (name: keyof JobChanges, id: string, change: (row: JobRow) => Partial<JobRow>): Promise<void> =>
    connection.transaction(name, async (tx) => {
      await tx.statement();
      await tx.lock('job', [id], 'no key update');
      const job = tables.jobs.get(id);
      if (job !== undefined) tx.set<MemoryJob>(job, { row: { ...job.row, ...change(job.row) } });
    });
}

function jobChanges(connection: Connection, tables: Tables): JobChanges {
  const update = unfencedUpdate(connection, tables);
  const updateInEpoch = (name: keyof JobChanges, id: string, epoch: number, change: (row: JobRow) => Partial<JobRow>): Promise<void> =>
    connection.transaction(name, async (tx) => {
      await holdEpochs(tx, tables, [[partitionOf(id), epoch]]);
      await tx.statement();
      await tx.lock('job', [id], 'no key update');
      const job = tables.jobs.get(id);
      if (job !== undefined) tx.set<MemoryJob>(job, { row: { ...job.row, ...change(job.row) } });
    });
  return {
    createJob: (job, epoch) =>
      connection.transaction('createJob', async (tx) => {
        await holdEpochs(tx, tables, [[partitionOf(job.id), epoch]]);
        await tx.statement();
        await tx.lock('new job', [job.id], 'update');
        const existing = tables.jobs.get(job.id);
        if (existing) return { created: false, job: jobRow(existing) };
        const needs = requiredJobsOf(job.spec);
        if (needs.length > 0) {
          await tx.statement();
          await tx.lock('job', needs.toSorted(), 'key share');
          requireJobs(needs, tables.jobs);
        }
        if (tables.deletedJobs.has(job.id) || tables.manifestLog.some((entry) => entry.job === job.id)) throw idOfDeleted(job.id);
        return { created: true, job: jobRow(newJob(tx, tables, job)) };
      }),
    activateJob: (id, epoch) => connection.transaction('activateJob', (tx) => activate(tx, tables, id, epoch)),
    moveJob: (id, epoch, from, to, reason, at, failure) =>
      connection.transaction('moveJob', async (tx) => {
        await holdEpochs(tx, tables, [[partitionOf(id), epoch]]);
        const stops = to === 'cancelled' || to === 'failed';
        if (stops) await lockShards(tx, tables, id, (shard) => mayBeRunning(tables, shard));
        await tx.statement();
        const job = tables.jobs.get(id);
        if (!job || !from.includes(job.row.state)) return false;
        await tx.lock('job', [id], 'no key update');
        if (!from.includes(job.row.state)) return false;
        const why = reason === null ? null : storableText(reason);
        const row = {
          ...job.row,
          state: to,
          reason: why,
          ...(failure && { failure: storableFailure(failure) }),
          finishedAt: FINAL.has(to) ? at : null,
        };
        tx.set<MemoryJob>(job, { row });
        if (stops) await stopShards(tx, tables, { ...job, row }, { reason: why ?? `job ${to}`, at });
        if (FINAL.has(to)) eraseAfterJob(tx, tables, job, at);
        if (FINAL.has(to)) notifyOfJob(tx, tables, row);
        return true;
      }),
    resolveSpec: (id, epoch, spec) =>
      connection.transaction('resolveSpec', async (tx) => {
        await holdEpochs(tx, tables, [[partitionOf(id), epoch]]);
        await tx.statement();
        const job = tables.jobs.get(id);
        if (job?.row.state !== 'queued') return false;
        await tx.lock('job', [id], 'no key update');
        if (job.row.state !== 'queued') return false;
        if ('each' in job.row.spec.shards && !('each' in spec.shards)) {
          for (const shard of job.shards) tx.remove(tables.shards, shard.id);
          tx.set<MemoryJob>(job, newShards(tx, tables, { id, spec }));
        }
        tx.set<MemoryJob>(job, { row: { ...job.row, spec: structuredClone(keepingClosed(job.row.spec, spec)) } });
        return true;
      }),
    unblockMerge: (id, epoch) =>
      connection.transaction('unblockMerge', async (tx) => {
        await holdEpochs(tx, tables, [[partitionOf(id), epoch]]);
        await tx.statement();
        const merge = tables.jobs.get(id)?.shards.find((shard) => shard.state === 'blocked');
        if (!merge) return false;
        await tx.lock('shard', [merge.id], 'no key update');
        if (merge.state !== 'blocked') return false;
        tx.set(merge, { state: 'pending' });
        return true;
      }),
    seal: (manifest, epoch, reason, failure) =>
      connection.transaction('seal', async (tx) => {
        await holdEpochs(tx, tables, [[partitionOf(manifest.job), epoch]]);
        await lockShards(tx, tables, manifest.job);
        const job = tables.jobs.get(manifest.job);
        const finished = reason === undefined ? ['provisional'] : FINISHED_SHARD_STATES;
        const ready = job !== undefined && job.row.state !== 'failed' && job.shards.every(({ state }) => finished.includes(state));
        if (!ready) {
          await tx.statement();
          const sealed = tables.manifests.get(manifest.job);
          return sealed?.body === manifest.body && sealed.signature === manifest.signature;
        }
        await tx.statement();
        await tx.lock('job', [manifest.job], 'no key update');
        if (FINAL.has(job.row.state)) return false;
        const end =
          reason === undefined
            ? ({ state: 'done' } as const)
            : ({ state: 'failed', reason: storableText(reason), ...(failure && { failure: storableFailure(failure) }) } as const);
        const row = { ...job.row, ...end, finishedAt: manifest.sealedAt };
        tx.set<MemoryJob>(job, { row });
        notifyOfJob(tx, tables, row);
        if (reason === undefined) for (const shard of job.shards) tx.set(shard, { state: 'sealed' });
        endLiveAttempts(tx, tables, job, manifest.sealedAt);
        eraseAfterJob(tx, tables, job, manifest.sealedAt);
        tx.put(tables.manifests, manifest.job, { ...manifest });
        await tx.lock('manifest log', ['all'], 'no key update');
        tx.append(tables.manifestLog, { job: manifest.job, leaf: logLeaf(manifest, sha256) });
        return true;
      }),
    setTimeLimit: (id, epoch, timeLimitSeconds) => updateInEpoch('setTimeLimit', id, epoch, () => ({ timeLimitSeconds })),
    setPriority: (id, epoch, priority) => updateInEpoch('setPriority', id, epoch, () => ({ priority })),
    recordUpload: (id, epoch, upload) =>
      updateInEpoch('recordUpload', id, epoch, (row) => (row.upload && row.upload.objects <= upload.objects ? { upload } : {})),
    recordTiming: (id, epoch, timing) => updateInEpoch('recordTiming', id, epoch, () => ({ timing })),
    addCalledModels: (id, models) =>
      update('addCalledModels', id, ({ calledModels = [] }) => {
        const all = new Map([...calledModels, ...models].map((one) => [`${one.name} ${one.sha256} ${one.settings}`, one]));
        return all.size > 0 ? { calledModels: [...all.values()] } : {};
      }),
    markEntered: (id, mark) => update('markEntered', id, ({ entered = [] }) => ({ entered: [...entered, mark] })),
    saveWarnings: (id, warnings) =>
      connection.transaction('saveWarnings', async (tx) => {
        await tx.statement();
        await tx.lock('job', [id], 'no key update');
        const job = tables.jobs.get(id);
        if (job === undefined) return;
        const { warnings: _before, ...row } = job.row;
        tx.set<MemoryJob>(job, { row: { ...row, ...(warnings.length > 0 && { warnings: warnings.map(storableWarning) }) } });
      }),
    noteDecided: (id, epoch, decided) =>
      connection.transaction('noteDecided', async (tx) => {
        await holdEpochs(tx, tables, [[partitionOf(id), epoch]]);
        await tx.statement();
        const shards = (tables.jobs.get(id)?.shards ?? []).filter(({ index, state }) => decided.has(index) && state === 'provisional');
        await tx.lock(
          'shard',
          shards.map((shard) => shard.id),
          'no key update',
        );
        for (const shard of shards) {
          const how = decided.get(shard.index) ?? null;
          if (shard.state === 'provisional') tx.set<ShardUnderChange>(shard, { decided: how === null ? undefined : { ...how } });
        }
      }),
  };
}

function inRange(index: number, range: ShardRange): boolean {
  if (range === null) return true;
  return typeof range === 'number' ? index === range : index >= range.from && index < range.to;
}

function statesOf(shards: readonly ShardUnderChange[]): Uint8Array {
  return Uint8Array.from(shards, ({ state }) => SHARD_STATES.indexOf(state));
}

/**
 * REPEATABLE READ: the first statement takes one snapshot for the whole result. Locking a row that has changed since then aborts the
 * transaction, which is retried. Waiting for an unchanged row does not refresh the snapshot.
 */
async function activate(tx: Transaction, tables: Tables, id: string, epoch: number): Promise<ActiveJob | null> {
  const partition = partitionOf(id);
  tx.epochs.set(partition, epoch);
  await tx.statement();
  const seenEpoch = tables.epochs.get(partition);
  const job = tables.jobs.get(id);
  const seenRow = job?.row;
  const snapshot = job && activeJob(tables, job);
  await tx.lock('partition', [partition], 'share');
  if (tables.epochs.get(partition) !== seenEpoch) throw new RolledBack('40001');
  checkEpoch(tables, partition, epoch);
  await tx.statement();
  if (!job || !snapshot) return null;
  await tx.lock('job', [id], 'no key update');
  if (job.row !== seenRow) throw new RolledBack('40001');
  // A new row version, as in PostgreSQL: a transaction that saw the old one fails when it locks the row.
  tx.set<MemoryJob>(job, { row: { ...job.row } });
  return snapshot;
}

function activeJob(tables: Tables, job: MemoryJob): ActiveJob {
  const open = job.shards.filter(isOpen);
  const openIds = new Set(open.map((shard) => shard.id));
  const attempts = open.flatMap((shard) => attemptsOfShard(tables, shard)).filter((a) => VOTING_ATTEMPT_STATES.includes(a.state));
  return {
    job: jobRow(job),
    states: statesOf(job.shards),
    touched: job.shards
      .filter((s) => (isOpen(s) || s.state === 'blocked') && (s.wanted !== quorumOf(job.row.spec) || s.coreOnly))
      .map(shardRow),
    attempts: attempts.sort((a, b) => a.fence.seq - b.fence.seq).map((attempt) => ({ ...attempt })),
    votes: job.votes.filter((vote) => vote.refusal === null && openIds.has(vote.shardId)).sort(byTime),
    voteCount: countVotes(job),
    interruptions: countInterruptions(tables, job.row.id),
  };
}

/** Locks a job's shards in id order, like every other transaction. */
async function lockShards(
  tx: Transaction,
  tables: Tables,
  id: string,
  which: (shard: ShardUnderChange) => boolean = () => true,
): Promise<void> {
  await tx.statement();
  const job = tables.jobs.get(id);
  const shards = job?.shards.filter((shard) => hasRow(job, shard) && which(shard)) ?? [];
  await tx.lock(
    'shard',
    shards.map((shard) => shard.id),
    'no key update',
  );
}

interface Submitted {
  readonly row: Pick<JobRow, 'submittedAt' | 'id'>;
}

/** Submission order, which claims and lists use. */
export function bySubmission(a: Submitted, b: Submitted): number {
  return a.row.submittedAt - b.row.submittedAt || (a.row.id < b.row.id ? -1 : 1);
}

function newShards(
  tx: Transaction,
  tables: Tables,
  { id, spec, inherited }: Pick<NewJob, 'id' | 'spec' | 'inherited'>,
): Pick<MemoryJob, 'shards' | 'started'> {
  const shards = Array.from({ length: shardCount(spec) }, (_, index): ShardUnderChange => {
    const state = index < mapShardCount(spec) ? 'pending' : 'blocked';
    return { id: (tables.shardIds += 1), job: id, index, state, wanted: quorumOf(spec), failures: 0, output: null, coreOnly: false };
  });
  for (const { index, output, decided } of inherited ?? []) {
    const shard = shards[index];
    if (shard !== undefined) shards[index] = { ...shard, state: 'provisional', wanted: 0, output, decided };
  }
  for (const shard of shards) tx.put(tables.shards, shard.id, shard);
  return { shards, started: takesAnyMachine(spec) && inherited === undefined && spec.cache !== true ? 0 : mapShardCount(spec) };
}

function newJob(tx: Transaction, tables: Tables, given: NewJob): MemoryJob {
  const { id, tenant, submittedBy, submittedKey, spec, at } = given;
  const row: JobRow = {
    id,
    partition: partitionOf(id),
    tenant,
    submittedBy,
    ...(submittedKey !== undefined && { submittedKey }),
    ...(given.notify !== undefined && given.notify.length > 0 && { notify: given.notify }),
    spec: structuredClone(spec),
    ...(given.upload && { upload: given.upload }),
    priority: Math.min(spec.priority, tables.personLimits.get(tenant)?.get(personName(submittedBy))?.maxPriority ?? Infinity),
    state: 'queued',
    reason: null,
    submittedAt: at,
    finishedAt: null,
  };
  const reports = copiedRecords(tables, inheritedRecords(given));
  const job: MemoryJob = { row, ...newShards(tx, tables, given), votes: [], reused: [], appended: [], logs: [], reports };
  tx.put(tables.jobs, id, job);
  return job;
}

function endLiveAttempts(tx: Transaction, tables: Tables, job: MemoryJob, endedAt: number): void {
  for (const attempt of job.shards.flatMap((shard) => attemptsOfShard(tables, shard))) {
    countAtJobEnd(tx, tables, attempt, endedAt);
    if (attempt.state === 'suspect') tx.set<MemoryAttempt>(attempt, { state: 'expired', endedAt });
    else if (attempt.state === 'leased') tx.set<MemoryAttempt>(attempt, { state: 'released', endedAt, reason: NOT_NEEDED });
  }
}

async function stopShards(tx: Transaction, tables: Tables, job: MemoryJob, end: { reason: string; at: number }): Promise<void> {
  await tx.statement();
  for (const shard of job.shards) {
    for (const attempt of attemptsOfShard(tables, shard)) {
      if (!VOTING_ATTEMPT_STATES.includes(attempt.state)) continue;
      countAtJobEnd(tx, tables, attempt, end.at);
      tx.set<MemoryAttempt>(attempt, { state: 'released', endedAt: attempt.endedAt ?? end.at, reason: end.reason });
    }
  }
  await tx.statement();
  for (const shard of job.shards) {
    if (!isOpen(shard) || shard.state === 'pending') continue;
    const gaveUp = job.row.state === 'failed' && shard.failures >= job.row.spec.maxFailures;
    tx.set(shard, gaveUp ? { wanted: 0, state: 'failed' } : { wanted: 0 });
  }
}

function isOpen(shard: ShardUnderChange): boolean {
  return OPEN_SHARD_STATES.includes(shard.state);
}

/** Whether an attempt of the shard may be running. An accepted shard can still have spare attempts. */
function mayBeRunning(tables: Tables, shard: ShardUnderChange): boolean {
  if (shard.state !== 'provisional') return isOpen(shard) && shard.state !== 'pending';
  return attemptsOfShard(tables, shard).some(({ state }) => VOTING_ATTEMPT_STATES.includes(state));
}

function tallyOf(tables: Tables, job: MemoryJob): JobTally {
  const tally = { ...emptyTally(), ...interruptionsField(countInterruptions(tables, job.row.id)) };
  for (const shard of job.shards) tally.counts[shard.state] += 1;
  tally.votes = countVotes(job);
  const byTrusted = job.shards.filter(({ decided }) => decided?.by === 'core').length;
  return byTrusted === 0 ? tally : { ...tally, byTrusted };
}

function countVotes(job: MemoryJob): number {
  return job.votes.filter((vote) => vote.refusal === null).length;
}

function jobRow({ row }: MemoryJob): JobRow {
  return { ...row };
}

function shardRow({ id, index, state, wanted, failures, output, coreOnly, decided, retryAt }: ShardUnderChange): ShardRow {
  const wait = retryAt === undefined ? {} : { retryAt };
  return { id, index, state, wanted, failures, output, coreOnly, ...(decided === undefined ? {} : { decided }), ...wait };
}

function isOfDevice(tables: Tables, { row, shards }: MemoryJob, device: string): boolean {
  const attempts = shards.flatMap((shard) => attemptsOfShard(tables, shard));
  return (
    attempts.some((each) => each.device === device && VOTING_ATTEMPT_STATES.includes(each.state)) ||
    historyOfDevice(tables, device).some(({ job }) => job === row.id)
  );
}
