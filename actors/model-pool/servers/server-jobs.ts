import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { ReplicaPurpose, ServerFailure, ServerJob } from '#contract/inference/model-server.ts';
import { BUSY_REASONS } from '#contract/jobs/why-pending.ts';
import { isListed } from '#runtime/errors.ts';
import type { ModelServerRow } from '#store/stored-models.ts';

import { LogExcerpt } from './log-excerpt.ts';

const MAX_JOBS = 10_000;
/** The pause has reached its maximum after this many failures in a row, so older jobs are not read. */
const MAX_FAILURES = 8;

/** The unfinished job of a replica. */
export interface OpenJob {
  readonly id: string;
  /** Identifies the server's definition. */
  readonly sha256: string;
  readonly purpose: ReplicaPurpose;
  readonly submittedAt: number;
  readonly device?: string | undefined;
  /** `queued`: it waits for its environment or its inputs. */
  readonly phase: 'queued' | 'waiting' | 'running';
}

export interface JobWait extends Required<Pick<ServerJob, 'reason'>> {
  readonly hasNoMachine: boolean;
  readonly isOverQuota?: boolean;
  /** Present if jobs that call models are in its way. It lists them if no machine can get room without their end. */
  readonly callers?: readonly string[];
}

/** Submits, reads and cancels the jobs of model servers. The store has them, so all coordinators see the same, also after a restart. */
export class ServerJobs {
  readonly #store: Services['store'];
  readonly #jobs: JobService;
  readonly #placement: GridPlacement;

  constructor(store: Services['store'], jobs: JobService, placement: GridPlacement) {
    this.#store = store;
    this.#jobs = jobs;
    this.#placement = placement;
  }

  /** Each model counts as a person of its own, so that the limits of its admin do not apply. */
  async submit(id: string, { order, spec, tenant, keyId }: ModelServerRow, purpose: ReplicaPurpose): Promise<void> {
    const by = { tenant, keyId, name: `model ${order.model}`, role: 'admin' } as const;
    await this.#jobs.submit({ id, spec: { ...spec, server: { order, purpose } } as typeof spec }, by).catch((error: unknown) => {
      // Another coordinator has started this replica.
      if (!isListed(error) || error.path !== 'id') throw error;
    });
  }

  async cancel(id: string): Promise<void> {
    await this.#jobs.control(id, 'cancel', null).catch((error: unknown) => {
      if (!isListed(error) || (error.code !== 'CONFLICT' && error.code !== 'NOT_FOUND')) throw error;
    });
  }

  /** @param name default: all models */
  async open(name?: string): Promise<OpenJob[]> {
    const listed = await this.#jobs.list(null, MAX_JOBS, { name, areOpen: true, areServers: true });
    const jobs = listed.map(async ({ id, state, counts, submittedAt }): Promise<OpenJob | []> => {
      const server = (await this.#store.findJob(id))?.spec.server;
      const phase = state === 'queued' ? 'queued' : counts.pending > 0 ? 'waiting' : 'running';
      const device = phase === 'running' ? await this.#deviceOf(id) : undefined;
      return server === undefined ? [] : { id, sha256: server.order.sha256, purpose: server.purpose, submittedAt, phase, device };
    });
    return (await Promise.all(jobs)).flat();
  }

  async waitOf({ id, phase }: OpenJob): Promise<JobWait> {
    const { text, hold, eligible, reasons, lacks, queue } = await this.#jobs.why(id, null, null);
    const hasMachine = hold !== 'none' || eligible > 0 || reasons.some(({ reason }) => BUSY_REASONS.has(reason) || reason === 'backoff');
    const hasNoMachine = phase === 'waiting' ? !hasMachine : lacks !== undefined;
    const callers = queue?.obstacles.find(({ reason }) => reason === 'callers');
    if (callers === undefined) return { reason: text, hasNoMachine, isOverQuota: hold === 'quota' };
    const blocks = await this.#placement.blocks({ job: id, shard: null, barred: new Map(), machineClass: null }, SLOW_ASK);
    return { reason: callers.text, hasNoMachine, callers: (blocks?.obstacles?.length === 1 && blocks.callers) || [] };
  }

  /** Undefined unless the job has failed. */
  async failureOf(id: string): Promise<Omit<ServerFailure, 'retryAt'> | undefined> {
    const job = await this.#store.findJob(id);
    if (job?.state !== 'failed') return undefined;
    const [shard] = await this.#jobs.shardReports(id, { from: 0, to: 1 }, null);
    const reason = shard?.failure?.message ?? job.reason ?? 'its job failed';
    return { job: id, reason, device: await this.#deviceOf(id), log: await this.#logExcerpt(id) };
  }

  /** The newest finished jobs of this server, as far back as all have failed. */
  async lastFailed({ order, createdAt }: ModelServerRow): Promise<JobSummary[]> {
    const listed = await this.#jobs.list(null, MAX_FAILURES, { name: order.model, areServers: true });
    const finished = listed.filter(({ finishedAt }) => finishedAt !== null);
    const end = finished.findIndex(({ state, submittedAt }) => state !== 'failed' || submittedAt < createdAt);
    return finished.slice(0, end < 0 ? undefined : end);
  }

  async #logExcerpt(id: string): Promise<string> {
    const excerpt = new LogExcerpt();
    const decoder = new TextDecoder();
    for (let after = ''; ;) {
      const { entries, next } = await this.#jobs.logs(id, { index: 0, streams: ['stdout', 'stderr'], order: 'arrival', after }, null);
      if (entries.length === 0) return excerpt.end();
      for (const { base64 } of entries) excerpt.add(decoder.decode(Buffer.from(base64, 'base64'), { stream: true }));
      after = next;
    }
  }

  async #deviceOf(id: string): Promise<string | undefined> {
    return (await this.#store.attemptsOf(id, { from: 0, to: 1 })).at(-1)?.device;
  }
}
