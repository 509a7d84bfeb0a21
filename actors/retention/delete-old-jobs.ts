import { environmentsInUse } from '#actors/services/environments/environment-users.ts';
import { type InferenceRecords, JOBS_PER_TRANSACTION, type TenantScope } from '#store/retention.ts';
import type { Store } from '#store/store.ts';

const DAY_MS = 86_400_000;
const SHARDS_PER_TRANSACTION = 1_000;

export interface DeletionOptions {
  readonly store: Pick<
    Store,
    | 'deleteJobs'
    | 'previewDeletion'
    | 'clearDeleted'
    | 'pruneInferenceRecords'
    | 'pruneEnvironments'
    | 'tenantPolicies'
    | 'listDeployments'
    | 'listModelServers'
  >;
  /** Wall clock, ms. */
  readonly at: number;
  /** The time by which ages are judged, which is earlier after a jump of the clock. Default: `at`. */
  readonly agedAt?: number;
  /** The retention period of finished work, for tenants without their own. Absent: for ever. */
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

/** The retention periods, each with the tenants that have it. */
async function periodsOf(store: DeletionOptions['store'], keepMs: number | undefined): Promise<[ms: number, scope: TenantScope][]> {
  const own = [...(await store.tenantPolicies())].flatMap(([tenant, { keepDays }]) => (keepDays === undefined ? [] : { tenant, keepDays }));
  const periods = own.map(({ tenant, keepDays }): [number, TenantScope] => [keepDays * DAY_MS, { tenant }]);
  return keepMs === undefined ? periods : [...periods, [keepMs, { except: own.map(({ tenant }) => tenant) }]];
}

function sumOf(counts: readonly Partial<DeletedCounts>[]): DeletedCounts {
  const sum = (kind: keyof DeletedCounts): number => counts.reduce((total, each) => total + (each[kind] ?? 0), 0);
  return { jobs: sum('jobs'), environments: sum('environments'), answers: sum('answers'), usage: sum('usage'), batches: sum('batches') };
}

/** Deletes what finished before the retention periods, and the remains of jobs that were deleted since the last sweep. */
export async function deleteOldJobs({ store, at, agedAt = at, keepMs, deleted, shouldContinue }: DeletionOptions): Promise<DeletedCounts> {
  const periods = await periodsOf(store, keepMs);
  const counts: Partial<DeletedCounts>[] = [];
  for (const [ms, scope] of periods) {
    // The deletion of a retry frees the job before it, so a short batch is not the last.
    for (let jobs = 1; jobs > 0 && (await shouldContinue());) {
      const gone = await store.deleteJobs({ ...scope, finishedBefore: agedAt - ms, limit: JOBS_PER_TRANSACTION }, at);
      jobs = gone.length;
      counts.push({ jobs });
      if (jobs > 0) deleted?.(gone);
    }
  }
  while (await shouldContinue()) if (!(await store.clearDeleted(SHARDS_PER_TRANSACTION))) break;
  for (const [ms, scope] of periods) if (await shouldContinue()) counts.push(await pruneRecords(store, agedAt, ms, scope, false));
  return sumOf(counts);
}

async function pruneRecords(
  store: DeletionOptions['store'],
  at: number,
  keepMs: number,
  scope: TenantScope,
  dryRun: boolean,
): Promise<Omit<DeletedCounts, 'jobs'>> {
  const environments = await store.pruneEnvironments(at - keepMs, dryRun, scope, await environmentsInUse(store));
  return { environments, ...(await store.pruneInferenceRecords(oldest(at, keepMs), dryRun, scope)) };
}

/** What `deleteOldJobs` would delete now. */
export async function previewOldJobs({
  store,
  at,
  agedAt = at,
  keepMs,
}: Omit<DeletionOptions, 'shouldContinue' | 'deleted'>): Promise<DeletedCounts> {
  const counts: Partial<DeletedCounts>[] = [];
  for (const [ms, scope] of await periodsOf(store, keepMs))
    counts.push(await store.previewDeletion({ ...scope, finishedBefore: agedAt - ms }), await pruneRecords(store, agedAt, ms, scope, true));
  return sumOf(counts);
}

/** The start of the retention period. Budgets and reports need the whole current month; a batch may have run for a day after it started. */
function oldest(at: number, keepMs: number): InferenceRecords {
  const before = at - keepMs;
  const now = new Date(at);
  const month = Date.UTC(now.getUTCFullYear(), now.getUTCMonth(), 1);
  return { answers: before, usage: Math.min(before, month), batches: before - DAY_MS };
}
