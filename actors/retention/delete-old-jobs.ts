import type { InferenceRecords } from '#store/retention.ts';
import type { Store } from '#store/store.ts';

const DAY_MS = 86_400_000;
/** The number of jobs deleted per transaction, and of deleted jobs' shards per further transaction. */
const JOBS_PER_TRANSACTION = 200;
const SHARDS_PER_TRANSACTION = 1_000;

export interface DeletionOptions {
  readonly store: Pick<Store, 'deleteJobs' | 'finishedJobs' | 'clearDeleted' | 'pruneInferenceRecords' | 'pruneEnvironments'>;
  /** Wall clock, ms. */
  readonly at: number;
  /** The time by which ages are judged, which is earlier after a jump of the clock. Default: `at`. */
  readonly agedAt?: number;
  /** The retention period of finished work. Absent: for ever. */
  readonly keepMs?: number | undefined;
  /** Is notified of deleted jobs. */
  readonly deleted?: ((jobs: readonly string[]) => void) | undefined;
  /** Called between batches; false ends the sweep, because another coordinator has taken it over. */
  readonly shouldContinue: () => Promise<boolean>;
}

/** The number of deleted records of each kind. */
interface DeletedCounts extends InferenceRecords {
  readonly jobs: number;
  readonly environments: number;
}

const NOTHING: DeletedCounts = { jobs: 0, environments: 0, answers: 0, usage: 0, batches: 0 };

/** Deletes what finished before the retention period, and the remains of jobs that were deleted since the last sweep. */
export async function deleteOldJobs({ store, at, agedAt = at, keepMs, deleted, shouldContinue }: DeletionOptions): Promise<DeletedCounts> {
  const jobs = keepMs === undefined ? 0 : await deleteFinishedBefore({ store, at, deleted, shouldContinue }, agedAt - keepMs);
  while (await shouldContinue()) if (!(await store.clearDeleted(SHARDS_PER_TRANSACTION))) break;
  if (keepMs === undefined || !(await shouldContinue())) return { ...NOTHING, jobs };
  const environments = await store.pruneEnvironments(agedAt - keepMs, false);
  return { jobs, environments, ...(await store.pruneInferenceRecords(oldest(agedAt, keepMs), false)) };
}

async function deleteFinishedBefore({ store, at, deleted, shouldContinue }: DeletionOptions, finishedBefore: number): Promise<number> {
  let jobs = 0;
  while (await shouldContinue()) {
    const gone = await store.deleteJobs({ finishedBefore, limit: JOBS_PER_TRANSACTION }, at);
    jobs += gone.length;
    if (gone.length > 0) deleted?.(gone);
    if (gone.length < JOBS_PER_TRANSACTION) break;
  }
  return jobs;
}

/** What `deleteOldJobs` would delete now. */
export async function previewOldJobs({
  store,
  at,
  agedAt = at,
  keepMs,
}: Omit<DeletionOptions, 'shouldContinue' | 'deleted'>): Promise<DeletedCounts> {
  if (keepMs === undefined) return NOTHING;
  const jobs = await store.finishedJobs(agedAt - keepMs);
  const environments = await store.pruneEnvironments(agedAt - keepMs, true);
  return { jobs, environments, ...(await store.pruneInferenceRecords(oldest(agedAt, keepMs), true)) };
}

/** The start of the retention period. Budgets and reports need the whole current month; a batch may have run for a day after it started. */
function oldest(at: number, keepMs: number): InferenceRecords {
  const before = at - keepMs;
  const now = new Date(at);
  const month = Date.UTC(now.getUTCFullYear(), now.getUTCMonth(), 1);
  return { answers: before, usage: Math.min(before, month), batches: before - DAY_MS };
}
