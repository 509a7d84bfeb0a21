import { RECORD_PAGE_SHARDS } from '#contract/agent/watch-record.ts';
import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';

import type { GridClient } from '../grid-client.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { ShardChecker } from './check-shards.ts';
import { type CheckedShard, isMarked, isRemarkable } from './checked-shard.ts';

/** One poll reads at most this many pages of shards. The next one continues after them. */
const PAGES_PER_POLL = 3;

/** Checks a job while it runs, by the records of its finished shards and the partial ones of its running shards. */
export class RunningCheck {
  /** Whether a poll has found any record. */
  hasRecord = false;
  /** A running shard that may wait for typed input. */
  listening: number | undefined;
  readonly #client: GridClient;
  readonly #job: string;
  readonly #checker: ShardChecker;
  readonly #found = new Map<number, CheckedShard>();
  /** When each running shard without a miss has started. Wall clock, ms. */
  readonly #cleanSince = new Map<number, number>();
  /** The shards before this one have ended, and are checked. */
  #firstOpen = 0;
  #next = 0;

  constructor(client: GridClient, { id }: Pick<JobSummary, 'id'>, origin: JobOrigin) {
    this.#client = client;
    this.#job = id;
    this.#checker = new ShardChecker(origin);
  }

  /** The shards of which there is something to say, in their order. */
  get found(): CheckedShard[] {
    return [...this.#found.values()].sort((a, b) => a.shard - b.shard);
  }

  get longestCleanSeconds(): number {
    const since = [...this.#cleanSince].flatMap(([shard, at]) => (shard < this.#firstOpen ? [] : at));
    return (Date.now() - Math.min(Date.now(), ...since)) / 1000;
  }

  /** Checks the next consecutive shards that have ended, which polls then skip. */
  async checkEnded(reports: readonly ShardReport[], signal: AbortSignal): Promise<CheckedShard[]> {
    const checked = await this.#checker.checkPage(this.#client, this.#job, reports, signal);
    for (const { shard } of reports) this.#found.delete(shard);
    for (const each of checked) this.#found.set(each.shard, each);
    this.#firstOpen = Math.max(this.#firstOpen, (reports.at(-1)?.shard ?? -1) + 1);
    return checked;
  }

  /** Returns whether the job is under way. */
  async poll(signal: AbortSignal): Promise<boolean> {
    const job = await this.#client.job(this.#job);
    if (isOver(job) || job.state === 'queued') return false;
    for (let page = 0; page < PAGES_PER_POLL; page += 1) {
      const from = Math.max(this.#next, this.#firstOpen);
      const hasStarted = from < job.shards && (await this.#checkFrom(from, signal));
      this.#next = hasStarted && from + RECORD_PAGE_SHARDS < job.shards ? from + RECORD_PAGE_SHARDS : 0;
      if (this.#next === 0) break;
    }
    return true;
  }

  /** Returns whether any shard of the page has started. */
  async #checkFrom(from: number, signal: AbortSignal): Promise<boolean> {
    // In this order, a shard that has ended has its last record.
    const reports = await this.#client.shardReports(this.#job, from, RECORD_PAGE_SHARDS);
    const records = await this.#client.shardRecords(this.#job, from, signal);
    signal.throwIfAborted();
    await this.#checker.prepare(records.flatMap(({ observations }) => observations));
    this.hasRecord ||= records.length > 0;
    for (const report of reports) {
      const { shard, state, output, leasedAt } = report;
      const seconds = leasedAt === undefined ? report.seconds : Math.max(0, Date.now() - leasedAt) / 1000;
      // The last record arrives before the result.
      const own = records.flatMap((record) => (record.shard === shard ? { ...record, failed: record.failed || output === null } : []));
      const checked = { ...this.#checker.check({ ...report, seconds }, own), failed: state === 'failed' };
      if (state === 'leased' && own.some(({ observations }) => observations.some(([kind]) => kind === 'listening')))
        this.listening ??= shard;
      if (isRemarkable(checked)) this.#found.set(shard, checked);
      else this.#found.delete(shard);
      if (leasedAt === undefined || isMarked(checked)) this.#cleanSince.delete(shard);
      else this.#cleanSince.set(shard, leasedAt);
      if (shard === this.#firstOpen && (output !== null || state === 'failed')) this.#firstOpen += 1;
    }
    return reports.some(({ state }) => state !== 'pending');
  }
}
