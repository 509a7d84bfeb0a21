import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { FinishedShard } from '#contract/api/open-jobs.ts';
import { JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { pause } from '#runtime/actor/pause.ts';

import { anyOf, type Grid } from './grid-model.ts';
import { appendedInput, type PlannedJob, rightOutput } from './grid-plan.ts';
import type { Violations } from './world.ts';

const BY = { tenant: 'default', name: 'client', role: 'submitter' } as const;
const WAIT_MS = 300;
/** A coordinator that has crashed or is frozen never answers. */
const TIMEOUT_MS = 2_000;
const LOST_RESPONSES = 0.1;

/** The plan holds the spec as it is once the job is closed. */
export function asOpenJob(job: PlannedJob): PlannedJob {
  const { name, limits, quorum, maxFailures, priority } = job.spec;
  const spec = JobSpec.parse({ version: 1, name, run: ['work'], open: {}, limits, quorum, maxFailures, priority });
  return { ...job, spec: { ...spec, shards: { count: 5 + mapShardCount(job.spec) } } };
}

/**
 * The client of an open job. It sends each request to any coordinator, loses some responses, and repeats parts of its appends. It must get
 * the right result of every shard exactly once. It goes on after the job's end, which a failover may roll back.
 */
export class OpenJobClient {
  hasEnded = false;
  readonly #grid: Grid;
  readonly #job: PlannedJob;
  readonly #violations: Violations;
  readonly #received = new Set<number>();
  #cursor = '';

  constructor(grid: Grid, job: PlannedJob, violations: Violations) {
    this.#grid = grid;
    this.#job = job;
    this.#violations = violations;
    grid.host.scheduler.after(job.at, () => void this.#run());
  }

  /** A failover may have removed results that the client has, so it can have more than a cancelled job. */
  end(): void {
    const { id } = this.#job;
    const shards = this.#grid.database.tables.jobs.get(id)?.shards ?? [];
    const lost = shards.filter(({ index, output }) => output !== null && !this.#received.has(index));
    if (lost.length > 0) this.#violations.add(`the client of ${id} lacks the results of shards ${lost.map(({ index }) => index).join()}`);
  }

  async #run(): Promise<void> {
    const { host } = this.#grid;
    const { id, spec } = this.#job;
    const total = mapShardCount(spec);
    while (!this.#grid.over) {
      await pause(host, 1 + host.random() * 100);
      const page = await this.#request((service) => service.results(id, { cursor: this.#cursor, waitMs: WAIT_MS }, BY.tenant));
      if (page === null) continue;
      for (const result of page.results) this.#receive(result);
      [this.#cursor, this.hasEnded] = [page.cursor, page.ended];
      if (page.closed) continue;
      const first = Math.max(0, page.shards - Math.floor(host.random() * 3));
      const length = Math.min(total - first, 1 + Math.floor(host.random() * 12));
      const shards = Array.from({ length }, (_, n) => ({ inputBase64: Buffer.from(appendedInput(first + n)).toString('base64') }));
      await this.#request<unknown>((service) =>
        page.shards < total ? service.append(id, { first, shards }, BY) : service.close(id, total, BY.tenant),
      );
    }
  }

  #receive(result: FinishedShard): void {
    const { id } = this.#job;
    const { shard } = result;
    if (this.#received.has(shard)) this.#violations.add(`the client of ${id} got the result of shard ${shard} twice`);
    this.#received.add(shard);
    const right = Buffer.from(rightOutput([this.#job], id, shard)).toString('base64');
    if (result.state !== 'done' || result.outputBase64 !== right)
      this.#violations.add(`the client of ${id} got a wrong result of shard ${shard}`);
  }

  /** Null if the request has failed or its response was lost. */
  async #request<T>(send: (service: JobService) => Promise<T>): Promise<T | null> {
    const { host } = this.#grid;
    const { promise, resolve } = Promise.withResolvers<T | null>();
    const timer = host.scheduler.after(TIMEOUT_MS, () => resolve(null));
    // Through the world's scheduler, so that the client does not continue as a part of the coordinator's process.
    const respond = (response: T | null): void => void host.scheduler.after(1, () => resolve(response));
    const coordinator = anyOf(this.#grid);
    coordinator?.process.enter(() => void (coordinator.jobService && send(coordinator.jobService).then(respond, () => respond(null))));
    const response = await promise;
    timer.cancel();
    return host.random() < LOST_RESPONSES ? null : response;
  }
}
