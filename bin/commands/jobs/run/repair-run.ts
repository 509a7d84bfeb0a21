import { step } from '#bin/commands/jobs/submit-packed.ts';
import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { note, onOneLine } from '#bin/terminal/print.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { MAX_REPAIRED_SHARDS } from '#contract/api/retry.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import { checkShards } from '#sdk/client/capture/check-job.ts';
import { ShardChecker } from '#sdk/client/capture/check-shards.ts';
import { type CheckedShard, isMarked } from '#sdk/client/capture/checked-shard.ts';
import { describeMarks } from '#sdk/client/capture/describe-checks.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { printable } from '#sdk/client/missed/miss.ts';
import { type KnownChecks, rememberOrigin } from '#sdk/client/missed/job-misses.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { counted, sizeText } from '#sdk/client/pack/amounts.ts';
import type { JobOrigin } from '#sdk/client/pack/job-origin.ts';
import { uploadAll } from '#sdk/client/upload-all.ts';

const MAX_ROUNDS = 3;

/** Repairs the marked shards of a job that this command has submitted (decision 0113). */
export class Repairer {
  /** The checks of the last job for which `next` has returned nothing. */
  known: KnownChecks | undefined;
  readonly #client: GridClient;
  readonly #packed: PackedJob;
  readonly #origin: JobOrigin;
  readonly #checker: ShardChecker;
  #rounds = 0;

  constructor(client: GridClient, packed: PackedJob, origin: JobOrigin) {
    this.#client = client;
    this.#packed = packed;
    this.#origin = origin;
    this.#checker = new ShardChecker(origin);
  }

  get holdsOutput(): boolean {
    return this.#obstacle() === undefined;
  }

  /** How many of these consecutive reports come before the first shard that a repair may repeat. */
  async countFinal(job: string, reports: readonly ShardReport[], signal: AbortSignal): Promise<number> {
    if (!this.holdsOutput) return reports.length;
    const marked = (await this.#checker.checkPage(this.#client, job, reports, signal)).find(isMarked);
    // A repair also repeats the shards without a result.
    const at = reports.findIndex(({ shard, output }) => shard === marked?.shard || output === null);
    return at < 0 ? reports.length : at;
  }

  /** Submits the repair of a job that has ended, if it has marked shards and can be repaired. Those before `firstUnprinted` stay marked. */
  async next(job: JobSummary, signal: AbortSignal, firstUnprinted = 0): Promise<JobSummary | undefined> {
    const shards = await checkShards(this.#client, job, this.#origin, signal);
    const marked = job.state === 'cancelled' ? [] : shards.filter((each) => isMarked(each) && each.shard >= firstUnprinted);
    const outcome =
      marked.length === 0
        ? undefined
        : (this.#obstacle() ?? (await this.#obstacleOf(job, marked)) ?? (await this.#repair(job, marked, signal)));
    if (typeof outcome === 'object') return outcome;
    this.known = { shards, obstacle: outcome };
    return undefined;
  }

  /** For a command that prints no output: returns the last repair of each job, or the job itself. */
  async followRepairs(ended: readonly JobSummary[], signal: AbortSignal): Promise<JobSummary[]> {
    const last: JobSummary[] = [];
    for (let job of ended) {
      for (let repair; (repair = await this.next(job, signal)) !== undefined;)
        job = await showJobProgress(this.#client, repair.id, { signal });
      last.push(job);
    }
    return last;
  }

  /** A repetition could have effects outside the grid. */
  #obstacle(): string | undefined {
    const { spec, notify } = this.#packed;
    const [effect] =
      Object.entries({ 'a network': spec.network, secrets: spec.secrets, 'a bucket': spec.buckets, notices: notify }).find(
        ([, value]) => value,
      ) ?? [];
    if (effect !== undefined) return `the job has ${effect}`;
    return this.#rounds >= MAX_ROUNDS ? `${MAX_ROUNDS} repairs have not been enough` : undefined;
  }

  async #obstacleOf(job: JobSummary, marked: readonly CheckedShard[]): Promise<string | undefined> {
    if (marked.length > MAX_REPAIRED_SHARDS) return `they are more than ${MAX_REPAIRED_SHARDS}`;
    const steps = await this.#client.pipeline(job.id);
    return steps.some(({ from = [], needs = [] }) => [...from, ...needs].includes(job.id)) ? 'later steps use the job' : undefined;
  }

  async #repair(job: JobSummary, marked: readonly CheckedShard[], signal: AbortSignal): Promise<JobSummary | string | undefined> {
    const client = this.#client;
    note(onOneLine(printable(`repairing job ${shortId(job.id)}: ${describeMarks(marked, this.#origin)}`)));
    try {
      const repair = await this.#packed.repair?.(marked, signal);
      if (typeof repair !== 'object') return repair;
      for (const text of repair.warnings) note(onOneLine(`warning: ${text}`));
      await step((update) =>
        uploadAll(client, repair.objects, { signal, onBytes: (done, all) => update(`uploading ${sizeText(done)} of ${sizeText(all)}`) }),
      );
      const submitted = await client.repair(job.id, repair.request);
      this.#rounds += 1;
      rememberOrigin(submitted.id, this.#origin);
      note(`job ${submitted.id} repeats ${counted(submitted.shards - (submitted.inherited?.shards ?? 0), 'shard')}`);
      return submitted;
    } catch (error) {
      // The job's own results are still delivered.
      if (!(error instanceof GridError) || signal.aborted) throw error;
      return `the repair has failed: ${error.message}`;
    }
  }
}
