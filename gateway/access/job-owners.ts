import { requireJob } from '#actors/job/require-job.ts';
import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { mayChange, mayRead } from '#contract/api/owner-check.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import type { JobUse } from '#contract/routes/route.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import type { Store } from '#store/store.ts';

/** After work was handed over, its former owner keeps access for at most this long, as after the revocation of a key. */
const KNOWN_MS = 5_000;
const MAX_KNOWN_JOBS = 10_000;
const NO_MODULE = '0'.repeat(64);

interface KnownJob {
  readonly owner: string;
  readonly isBuild: boolean;
  readonly hasSecrets: boolean;
  readonly fromSecrets: boolean;
  readonly until: number;
}

/** Applies the owner check to requests that name a job. It caches the owners, because a client of an open job sends thousands a second. */
export class JobOwners {
  readonly #store: Pick<Store, 'findJob'>;
  readonly #clock: Clock;
  readonly #known = new Map<string, KnownJob>();

  constructor(store: Pick<Store, 'findJob'>, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** @throws GridError NOT_FOUND for a job of another tenant; FORBIDDEN */
  async require(by: Principal, id: string, use: JobUse): Promise<void> {
    if (use === 'summary' || by.role === 'admin' || (by.role === 'viewer' && use === 'read')) return;
    const job = await this.#find(by, id);
    // The tenant shares its environments, so anyone in it may be waiting for a build.
    if (!job.isBuild || use === 'change') requireOwner(by, job.owner, `job ${shortId(id)}`, use === 'change' ? mayChange : mayRead);
    if (use === 'results' && by.role === 'viewer' && job.hasSecrets)
      throw new GridError('FORBIDDEN', `job ${shortId(id)} has secrets, so viewers cannot read its results`, { fix: 'ask its owner' });
  }

  /** A log masks only the job's own secrets, and not those of its sources. @throws GridError FORBIDDEN */
  async requireLogs(by: Principal, id: string): Promise<void> {
    if (by.role === 'viewer' && (await this.#find(by, id)).fromSecrets)
      throw new GridError('FORBIDDEN', `job ${shortId(id)} uses results of a job with secrets, so viewers cannot read its logs`, {
        fix: 'ask its owner',
      });
  }

  /** Removes the inline results from the reports of a job whose results the caller may not read. */
  async reportsFor(by: Principal, id: string, reports: readonly ShardReport[]): Promise<readonly ShardReport[]> {
    if (by.role !== 'viewer' || !(await this.#find(by, id)).hasSecrets) return reports;
    return reports.map(({ outputBase64: _output, attachment, ...report }) => ({
      ...report,
      attachment: attachment && { ...attachment, base64: undefined },
    }));
  }

  /** The id of a deleted job can be used again. */
  forgetAll(): void {
    this.#known.clear();
  }

  async #find(by: Principal, id: string): Promise<KnownJob> {
    const key = `${by.tenant} ${id}`;
    const known = this.#known.get(key);
    if (known !== undefined && known.until > this.#clock.now() && mayRead(by, known.owner)) return known;
    const { submittedBy: owner, spec } = await requireJob(this.#store, id, by.tenant);
    const fromSecrets = spec.fromSecrets === true;
    const hasSecrets = fromSecrets || spec.secrets !== undefined;
    const job = { owner, isBuild: spec.build !== undefined, hasSecrets, fromSecrets, until: this.#clock.now() + KNOWN_MS };
    evictOldest(this.#known.set(key, job), MAX_KNOWN_JOBS);
    return job;
  }
}

/** The summary as the caller may see it. A colleague gets the job's name, owner, state and size. */
export function summaryFor(by: Principal, job: JobSummary): JobSummary {
  if (job.isBuild === true || mayRead(by, job.submittedBy)) return job;
  const { id, name, tenant, submittedBy, schedule, from, needs } = job;
  const { state, submittedAt, finishedAt, priority, skipped, progress } = job;
  const { shards, shardsUnknown, open, counts, votes, quorum, verified, hasMerge } = job;
  const identity = { id, name, tenant, submittedBy, schedule, from, needs };
  const status = { state, submittedAt, finishedAt, priority, skipped, progress };
  const size = { shards, shardsUnknown, open, counts, votes, quorum, verified, hasMerge };
  return { ...identity, ...status, ...size, module: NO_MODULE, view: null, reasons: [], isRestricted: true };
}
