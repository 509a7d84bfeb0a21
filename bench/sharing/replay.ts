import { REVIEW } from '#actors/shard/job-pacer.ts';
import { DEFAULT_RUN_MIB } from '#contract/agent/auto-memory.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { MIB } from '#contract/primitives.ts';
import { officeGrid, type OfficeGrid } from '#tests/support/office-grid.ts';
import type { SimulatedAgent } from '#tests/support/simulated-agent.ts';

import { MAX_SECONDS } from './trace.ts';
import {
  DAY,
  emptyResult,
  HOUR,
  isInUse,
  type Job,
  type JobResult,
  type Machine,
  MINUTE,
  secondsOf,
  weightOf,
  type Workload,
} from './workload.ts';

const GPU = { name: 'simulated', backend: 'cuda', memoryBytes: 16_384 * MIB } as const;
/** A replay fails if jobs are open and nothing has run for this long. */
const STALLED = 3 * DAY;

export interface ReplayTask extends Workload {
  /** Heartbeats and polls are stretched to this time. */
  readonly period: number;
  /** Default: until all jobs have finished. */
  readonly until?: number;
}

/** Work is in core-seconds or GPU-seconds. */
export interface Replayed {
  readonly results: readonly JobResult[];
  /** The work of all attempts that ended without a result, including copies. */
  discarded: number;
  /** The part of it from attempts that were ever suspended or released to make room. */
  lost: number;
  displacedAttempts: number;
  /** The running cores or GPUs of each person at the end. */
  readonly usage: Map<string, number>;
}

/** Runs a workload on the real actors. It needs a thread of its own, because it changes the intervals of a module. */
export async function replay(task: ReplayTask): Promise<Replayed> {
  // The periodic reviews of a job plan its copies, and a single shard that is never suspended gets none.
  if (task.jobs.every(({ shards, gpus }) => shards === 1 && gpus > 0)) REVIEW.minMs = 1_000 * DAY;
  return new Replay(await officeGrid(1, 1_000 * task.period), task).run();
}

class Replay {
  readonly #office: OfficeGrid;
  readonly #task: ReplayTask;
  readonly #replayed: Replayed;
  readonly #agents: { readonly machine: Machine; readonly agent: SimulatedAgent }[] = [];
  readonly #jobs = new Map<string, { readonly job: Job; readonly result: JobResult }>();
  /** Fence numbers. */
  readonly #displaced = new Set<number>();
  /** The wall clock at time 0. */
  #startMs = 0;
  #submitted = 0;

  constructor(office: OfficeGrid, task: ReplayTask) {
    this.#office = office;
    this.#task = task;
    this.#replayed = { results: task.jobs.map(emptyResult), discarded: 0, lost: 0, displacedAttempts: 0, usage: new Map() };
  }

  async run(): Promise<Replayed> {
    const { machines, jobs, until = Infinity } = this.#task;
    const { host, tables, pass } = this.#office;
    for (const machine of machines) this.#agents.push({ machine, agent: await this.#add(machine) });
    this.#startMs = host.clock.wall();
    let activeAt = 0;
    for (let at = 0; at < until && (this.#submitted < jobs.length || tables.jobs.size > 0); at += HOUR) {
      this.#scheduleHour(at);
      await pass(1_000 * Math.min(HOUR, until - at));
      if (tables.jobs.size === 0 || this.#agents.some(({ agent }) => agent.programs.some(({ state }) => state !== 'suspended')))
        activeAt = at;
      if (at - activeAt > STALLED) throw new Error(`${tables.jobs.size} jobs are open, but nothing has run since second ${activeAt}`);
      this.#collectPrograms();
      await this.#collectJobs();
    }
    const { usage } = this.#replayed;
    for (const job of this.#running()) usage.set(job.person, (usage.get(job.person) ?? 0) + weightOf(job));
    return { ...this.#replayed, displacedAttempts: this.#displaced.size };
  }

  #add({ cores, gpus, memoryMiB, presence }: Machine): Promise<SimulatedAgent> {
    const size = { cores, slots: cores, memoryBytes: memoryMiB * MIB, gpus: Array.from({ length: gpus }, () => GPU) };
    return this.#office.add({
      isServer: presence === undefined,
      capabilities: { ...size, kinds: ['process'] },
      memoryMiB: ({ job }) => this.#jobs.get(job)?.job.usedMiB ?? 0,
      allocatesWithinMs: 10_000,
      onObeyed: (_agent, { job }) => {
        const result = this.#jobs.get(job)?.result;
        if (result?.startedAt === Infinity) result.startedAt = (this.#office.host.clock.wall() - this.#startMs) / 1_000;
      },
      onMessage: (_agent, message) => {
        if (message.type === 'displace') for (const { seq } of [...message.suspended, ...message.released]) this.#displaced.add(seq);
      },
    });
  }

  #scheduleHour(from: number): void {
    const schedule = (at: number, run: () => void): unknown => this.#office.host.scheduler.after(1_000 * (at - from), run);
    for (const { machine, agent } of this.#agents) {
      for (let at = from; machine.presence !== undefined && at < from + HOUR; at += MINUTE) {
        const isPresent = isInUse(machine, at);
        if (isPresent !== isInUse(machine, at - MINUTE)) schedule(at, () => agent.senses({ owner: isPresent ? 'present' : 'away' }));
      }
    }
    for (; ; this.#submitted++) {
      const job = this.#task.jobs[this.#submitted];
      const result = this.#replayed.results[this.#submitted];
      if (job === undefined || result === undefined || job.submitAt >= from + HOUR) return;
      schedule(job.submitAt, () => void this.#submit(job, result));
    }
  }

  async #submit(job: Job, result: JobResult): Promise<void> {
    const { person, shards, cores, gpus, memoryMiB, priority } = job;
    result.hadNothingRunning = !this.#isRunning(person);
    const spec = JobSpec.parse({
      version: 1,
      name: 'sharing',
      run: ['true'],
      shards: { count: shards },
      priority,
      limits: { timeoutSeconds: MAX_SECONDS, ...(memoryMiB !== DEFAULT_RUN_MIB && { memoryMiB }) },
      resources: { cores, ...(gpus > 0 && { gpu: { count: gpus } }) },
    });
    const id = await this.#office.submit(shards, (shard) => 1_000 * secondsOf(job, shard), spec, 'default', person);
    this.#jobs.set(id, { job, result });
  }

  #isRunning(person: string): boolean {
    for (const job of this.#running()) if (job.person === person) return true;
    return false;
  }

  /** The job of each running program. */
  *#running(): Generator<Job> {
    for (const { agent } of this.#agents) {
      for (const { state, command } of agent.programs) {
        const job = this.#jobs.get(command.job)?.job;
        if (state === 'running' && job !== undefined) yield job;
      }
    }
  }

  #collectPrograms(): void {
    for (const { agent } of this.#agents) {
      agent.disk.acknowledged.clear();
      for (const program of agent.programs.splice(0)) {
        if (program.isLive) agent.programs.push(program);
        const job = this.#jobs.get(program.command.job)?.job;
        const work = program.state === 'stopped' && job !== undefined ? (weightOf(job) * program.ranMs) / 1_000 : 0;
        this.#replayed.discarded += work;
        if (this.#displaced.has(program.command.fence.seq)) this.#replayed.lost += work;
      }
    }
  }

  /** Deletes the finished jobs, because the memory store has no indexes and would scan them in every claim. */
  async #collectJobs(): Promise<void> {
    const { store, tables, host } = this.#office;
    const ids: string[] = [];
    for (const { row } of tables.jobs.values()) {
      const result = this.#jobs.get(row.id)?.result;
      if (row.finishedAt === null || result === undefined) continue;
      if (row.state !== 'done') throw new Error(`a job has not succeeded: ${JSON.stringify(row)}`);
      result.finishedAt = (row.finishedAt - this.#startMs) / 1_000;
      ids.push(row.id);
    }
    if (ids.length > 0) await store.deleteJobs({ ids }, host.clock.wall());
    while (await store.clearDeleted(Infinity));
    tables.erasures.clear();
    tables.usageEntries.length = 0;
    tables.manifestLog.length = 0;
  }
}
