import { isInScope } from '#contract/api/access.ts';
import { MAX_TRUST_ROWS, TRUST_JOBS, type TrustReport } from '#contract/api/trust-report.ts';
import { comparatorOf } from '#contract/jobs/spec/trust.ts';
import { AuditFinding } from '#contract/receipts/answer-receipt.ts';
import type { ModelRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';
import type { DifferingVotes } from '#store/trust-queries.ts';

export interface TrustScope {
  /** Null: all tenants. */
  readonly tenant: string | null;
  /** The patterns of the models that the key may call; undefined: all. */
  readonly models: Parameters<typeof isInScope>[0];
}

/**
 * Reads the trust report. Everything about jobs is derived from the tenant's own job list, so no other tenant's job or module can appear.
 *
 * @param served the models of the grid
 */
export async function readTrustReport(store: Store, scope: TrustScope, served: readonly ModelRow[], now: number): Promise<TrustReport> {
  const { tenant } = scope;
  const jobs = await store.listJobs({ tenant, limit: TRUST_JOBS }, now);
  const checked = jobs.filter(({ outline }) => outline.verified).map(({ id }) => id);
  const jobNames = new Map(jobs.map(({ id, outline }) => [id, outline.name]));
  const appNames = new Map([
    ...jobs.toReversed().map(({ outline }) => [outline.module, outline.name] as const),
    ...served.filter(({ name }) => isInScope(scope.models, name)).map(({ sha256, name }) => [sha256, name] as const),
  ]);
  const [reputations, differing, audits, completions] = await Promise.all([
    store.listReputations(tenant === null ? null : [...appNames.keys()], MAX_TRUST_ROWS),
    store.listDifferingVotes(checked, MAX_TRUST_ROWS).then((found) => withoutComparators(store, found)),
    store.listShardAudits(checked, MAX_TRUST_ROWS),
    store.listAuditedCompletions(tenant, MAX_TRUST_ROWS),
  ]);
  const ofShard = (job: string, shard: number) => ({ job, jobName: jobNames.get(job) ?? '', shard });
  const report = {
    reputations: reputations.rows.map(({ a, b, ...row }) => ({ ...row, appName: appNames.get(row.app) ?? null, belief: a / (a + b) })),
    totals: { reputations: reputations.total, quarantines: reputations.quarantines },
    disagreements: differing.map(({ job, index, accepted, votes }) => ({ ...ofShard(job, index), accepted, votes: [...votes] })),
    shardAudits: audits.map(({ job, index, reason, openedAt, wrong }) => ({
      ...ofShard(job, index),
      reason,
      at: openedAt,
      wrong: wrong && [...wrong],
    })),
    completionAudits: completions
      .filter(({ modelName }) => isInScope(scope.models, modelName))
      .map(({ id, modelName, device, finding }) => ({
        completion: id,
        model: modelName,
        device,
        ...AuditFinding.parse(JSON.parse(finding)),
      })),
  };
  const mentioned = await store.listDevices([
    ...report.reputations.map(({ device }) => device),
    ...report.disagreements.flatMap(({ votes }) => votes.map(({ device }) => device)),
    ...report.shardAudits.flatMap(({ wrong }) => wrong ?? []),
    ...report.completionAudits.flatMap(({ device, auditors }) => [device, ...auditors]),
  ]);
  return { names: Object.fromEntries(mentioned.map(({ id, name }) => [id, name])), ...report };
}

/** Under a comparator, outputs with different hashes may be the same result. */
async function withoutComparators(store: Store, found: readonly DifferingVotes[]): Promise<DifferingVotes[]> {
  const exact = new Set<string>();
  // One at a time, because a spec may take megabytes.
  for (const id of new Set(found.map(({ job }) => job))) {
    const job = await store.findJob(id);
    if (job !== null && comparatorOf(job.spec) === null) exact.add(id);
  }
  return found.filter(({ job }) => exact.has(job));
}
