import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { Audience } from '#actors/feed/feed.actor.ts';
import type { JobService } from '#actors/job/jobs.protocol.ts';
import { demandOf, type Demand } from '#actors/placement/demand.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { lacksInputs } from '#contract/api/upload-status.ts';
import { BUSY_REASONS, type JobWait } from '#contract/jobs/why-pending.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { GridError } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { DeviceRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { describeWait, type WaitFacts } from './describe-wait.ts';
import { withDiskHold } from './explain-job.ts';
import { type JobOutline, outlineOf } from './job-outline.ts';
import { JobQueue } from './job-queue.ts';
import { lacksDevice, readWhy } from './read-why.ts';

const POLL_MS = 1_000;
/** An explanation checks every device. These bound the work of one poll; the other jobs follow in later polls. */
const MAX_DEVICE_CHECKS = 100_000;
const MAX_EXPLANATIONS = 20;
const MAX_JOB_LOADS = 200;
/** The list of devices is reused for this long per device: 20 s for 10,000. */
const LIST_TTL_MS_PER_DEVICE = 2;

export interface WaitMonitorArgs {
  readonly store: Store;
  readonly jobs: Pick<JobService, 'summary'>;
  readonly placement: GridPlacement;
  readonly host: Host;
  readonly log: Log;
  readonly diskFull: () => Promise<GridError | null>;
  /** Says which machines are coming for a job that lacks one. */
  readonly withComingMachines?: (wait: JobWait, job: string, facts: WaitFacts) => Promise<JobWait>;
  /** A job's `waiting` field has changed. */
  readonly onChange: (summary: JobSummary) => void;
}

interface LoadedJob {
  readonly outline: JobOutline;
  readonly summary: JobSummary;
  readonly demand: Demand;
  /** Jobs with the same key wait for the same reason. */
  readonly key: string;
}

interface IdleJob {
  loaded?: LoadedJob;
  wait?: JobWait | undefined;
  explainedAt: number;
}

/**
 * Finds the running jobs of which no shard runs, and keeps the reason for each, so that a list costs one lookup per job.
 *
 *   active ──no attempt at a poll──▶ idle ──still none at the next poll──▶ explained, and again at later polls
 *   idle, explained ──an attempt, or any update in the live feed──▶ active
 *
 * Every coordinator monitors all jobs of the grid. Nothing is stored, and placement is only read.
 */
export class WaitMonitor {
  readonly #args: WaitMonitorArgs;
  readonly #idle = new Map<string, IdleJob>();
  /** When each wait began, and the job's votes then. Unlike `#idle`, it outlasts an update in the live feed. */
  readonly #waitingSince = new Map<string, { readonly at: number; readonly votes: number }>();
  readonly #queue: JobQueue;
  #devices: { readonly rows: readonly DeviceRow[]; readonly until: number } | null = null;
  #timer: { cancel(): void } | null = null;
  #isStopped = false;

  constructor(args: WaitMonitorArgs) {
    this.#args = args;
    this.#queue = new JobQueue(args.store, args.placement, args.host.clock);
  }

  start(): void {
    if (this.#isStopped) return;
    this.#timer = this.#args.host.scheduler.after(POLL_MS, () => {
      void this.#poll()
        .catch((error: unknown) => this.#args.log.debug({ error }, 'the reasons for waiting jobs could not be determined'))
        .then(() => this.start());
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  waitOf(id: string): JobWait | undefined {
    return this.#idle.get(id)?.wait;
  }

  annotate(summary: JobSummary): JobSummary {
    const waiting = summary.state === 'running' ? this.waitOf(summary.id) : undefined;
    return waiting === undefined ? summary : { ...summary, waiting, waitingSince: this.#waitingSince.get(summary.id)?.at };
  }

  /** The jobs of which no shard runs. */
  waiting(): JobSummary[] {
    return [...this.#idle.values()].flatMap(({ loaded, wait }) => (loaded && wait ? this.annotate(loaded.summary) : []));
  }

  placeOf(id: string): ReturnType<JobQueue['describe']> {
    const now = this.#args.host.clock.wall();
    return this.#queue.describe(id, now - (this.#waitingSince.get(id)?.at ?? now));
  }

  /** Passes the live feed on to `audience`, and notes which jobs are active. */
  observing(audience: Audience): Audience {
    return {
      ...audience,
      jobChanged: (summary) => {
        this.#idle.delete(summary.id);
        audience.jobChanged(summary);
      },
    };
  }

  async #poll(): Promise<void> {
    const { placement } = this.#args;
    const attempts = new Map(await placement.attemptCounts(undefined, SLOW_ASK));
    // A job whose attempts are all displaced counts as having none.
    for (const [id, { displaced }] of attempts.size > 1 ? await placement.jobUsage(undefined, SLOW_ASK) : [])
      if (attempts.get(id) === displaced) attempts.set(id, 0);
    for (const id of this.#waitingSince.keys()) if (attempts.get(id) !== 0) this.#waitingSince.delete(id);
    for (const [id, job] of this.#idle) {
      if (attempts.get(id) === 0) continue;
      // A further attempt of a leased shard changes no count, so the feed may not report it.
      if (attempts.has(id)) this.#update(id, job, undefined);
      this.#idle.delete(id);
    }
    const due = [...this.#idle].sort(([, a], [, b]) => a.explainedAt - b.explainedAt);
    for (const [id, count] of attempts) if (count === 0 && !this.#idle.has(id)) this.#idle.set(id, { explainedAt: 0 });
    if (due.length > 0) await this.#explainAll(due);
  }

  async #explainAll(due: readonly (readonly [string, IdleJob])[]): Promise<void> {
    const devices = await this.#readDevices();
    const maxExplanations = Math.min(MAX_EXPLANATIONS, Math.ceil(MAX_DEVICE_CHECKS / Math.max(1, devices.length)));
    const explained = new Map<string, JobWait | undefined>();
    let loads = 0;
    let queueLookups = 0;
    for (const [id, job] of due) {
      if (this.#isStopped) return;
      if (job.loaded === undefined && loads++ < MAX_JOB_LOADS) await this.#load(id, job);
      const { loaded } = job;
      if (loaded === undefined) continue;
      if (!explained.has(loaded.key)) {
        if (explained.size >= maxExplanations) continue;
        explained.set(loaded.key, await this.#explain(loaded, devices));
      }
      let wait = explained.get(loaded.key);
      if (wait !== undefined && isBusy(wait)) {
        // Jobs with the same key have different places in the queue.
        if (queueLookups++ >= maxExplanations) {
          this.#update(id, job, job.wait ?? wait);
          continue;
        }
        wait = { ...wait, ...(await this.placeOf(id)), ...(loaded.summary.waiting && { text: wait.text, ahead: undefined }) };
      }
      job.explainedAt = this.#args.host.clock.wall();
      this.#update(id, job, wait);
    }
  }

  async #load(id: string, job: IdleJob): Promise<void> {
    const row = await this.#args.store.findJob(id);
    if (row?.state !== 'running') return;
    const summary = await this.#args.jobs.summary(id, null);
    const demand = demandOf(row.spec, row.tenant);
    // Devices are barred from a job, or back off from it, only after they have worked on it.
    const isUntouched = summary.counts.pending + summary.counts.blocked === summary.shards;
    job.loaded = {
      outline: outlineOf(row),
      summary,
      demand,
      key: isUntouched && !lacksInputs(row) ? JSON.stringify([row.tenant, row.submittedBy, { ...demand, work: '' }]) : id,
    };
  }

  async #explain({ outline, summary, demand }: LoadedJob, devices: readonly DeviceRow[]): Promise<JobWait | undefined> {
    // The job's shards are suspended.
    if (summary.waiting !== undefined) return summary.waiting;
    const { store, placement, host, diskFull } = this.#args;
    const counts = { ...summary.counts, leased: 0 };
    const facts = await readWhy({ store, placement, clock: host.clock }, { job: outline, index: null, counts, devices });
    // No shard needs a device: the last results are being recorded.
    if (facts.blocks === null || (counts.pending === 0 && facts.why.shard === null)) return undefined;
    const why = withDiskHold(facts.why, await diskFull());
    const all = { ...facts, why, demand, devices };
    const wait = describeWait(all);
    if (!lacksDevice(why)) return wait;
    return this.#args.withComingMachines?.(wait, outline.id, all) ?? wait;
  }

  async #readDevices(): Promise<readonly DeviceRow[]> {
    const { store, host } = this.#args;
    if (this.#devices === null || host.clock.now() >= this.#devices.until) {
      const rows = await store.listDevices();
      this.#devices = { rows, until: host.clock.now() + rows.length * LIST_TTL_MS_PER_DEVICE };
    }
    return this.#devices.rows;
  }

  #update(id: string, job: IdleJob, wait: JobWait | undefined): void {
    // The job may have become active while it was explained.
    if (this.#idle.get(id) !== job || job.loaded === undefined || JSON.stringify(wait) === JSON.stringify(job.wait)) return;
    job.wait = wait;
    const { votes } = job.loaded.summary;
    if (wait === undefined) this.#waitingSince.delete(id);
    else if (this.#waitingSince.get(id)?.votes !== votes) this.#waitingSince.set(id, { at: this.#args.host.clock.wall(), votes });
    this.#args.onChange(this.annotate(job.loaded.summary));
  }
}

function isBusy({ reason }: { readonly reason: string }): boolean {
  return (BUSY_REASONS as ReadonlySet<string>).has(reason);
}

/** Adds the `waiting` field to the summaries that the service reads, and the queue or what the devices lack to its explanations. */
export function withWaits(service: JobService, monitor: Pick<WaitMonitor, 'annotate' | 'waitOf' | 'placeOf'>): JobService {
  return {
    ...service,
    list: async (...args) => (await service.list(...args)).map((summary) => monitor.annotate(summary)),
    summary: async (...args) => monitor.annotate(await service.summary(...args)),
    async why(id, index, tenant) {
      const why = await service.why(id, index, tenant);
      const { build, hash } = (why.hold === 'queued' && (await service.summary(id, tenant)).environment) || {};
      const isBuilding = build !== undefined && hash === undefined;
      const wait = why.hold === 'none' || isBuilding ? monitor.waitOf(isBuilding ? build : id) : undefined;
      if (wait?.reason === 'starting' && why.eligible === 0) return { ...why, text: wait.text };
      const isQueued = index === null && lacksDevice(why) && why.pending > 0 && why.reasons.some(isBusy);
      const queue = (isQueued ? await monitor.placeOf(id) : wait)?.queue;
      if (queue !== undefined) return { ...why, queue };
      if (wait?.status !== 'unplaceable' || why.eligible > 0) return why;
      return {
        ...why,
        ...(isBuilding && { text: `its environment cannot be built, because ${wait.text}` }),
        ...(wait.lacks && { lacks: wait.lacks }),
      };
    },
    async snapshot(...args) {
      const snapshot = await service.snapshot(...args);
      return { ...snapshot, summary: monitor.annotate(snapshot.summary) };
    },
  };
}
