import { TimerQueue, type VirtualTimer } from '#runtime/simulation/timer-queue.ts';

import {
  emptyResult,
  fits,
  isInUse,
  type Job,
  type JobResult,
  type Machine,
  MINUTE,
  secondsOf,
  weightOf,
  type Workload,
} from './workload.ts';

export interface ModelMachine {
  readonly whole: Machine;
  readonly free: { cores: number; gpus: number; memoryMiB: number };
  readonly attempts: Set<ModelAttempt>;
  isInUse: boolean;
}

export interface ModelJob {
  readonly job: Job;
  readonly order: number;
  /** Equal for jobs of the same size. */
  readonly size: string;
  readonly result: JobResult;
  /** The shards without an attempt, the next one last. */
  readonly waiting: number[];
  unfinished: number;
}

export interface ModelAttempt {
  readonly of: ModelJob;
  readonly shard: number;
  readonly machine: ModelMachine;
  /** Its run time before `since`, when it was last started, suspended or resumed. */
  ran: number;
  since: number;
  timer?: VirtualTimer;
}

/** Decides what starts. It is called after each submission, end of a shard, or change of a desktop. */
export type Rule = (event: { readonly submitted?: ModelJob; readonly ended?: ModelAttempt }) => void;

/**
 * The machines and queues for the models of other schedulers, which pay nothing for dispatch. Desktops behave alike under every rule: a
 * user suspends the shards, and a job's last shards start again elsewhere once they have waited as long as they ran.
 */
export class ModelGrid {
  now = 0;
  /** The time during which a shard of one core was waiting. */
  fullSeconds = 0;
  readonly machines: readonly ModelMachine[];
  /** The running cores or GPUs of each person. */
  readonly usage = new Map<string, number>();
  readonly jobs: readonly ModelJob[];
  /** The waiting jobs by person, priority and size, the oldest first. */
  readonly #queues = new Map<string, ModelJob[]>();
  readonly #timers = new TimerQueue();
  readonly #rule: Rule;
  #unfinished: number;

  constructor({ machines, jobs }: Workload, createRule: (grid: ModelGrid) => Rule) {
    this.machines = machines.map((whole) => ({ whole, free: { ...whole }, attempts: new Set(), isInUse: false }));
    this.jobs = jobs.map((job, order) => {
      const size = `${job.cores} ${job.gpus} ${job.memoryMiB}`;
      return { job, order, size, result: emptyResult(), waiting: [], unfinished: job.shards };
    });
    this.#unfinished = jobs.length;
    this.#rule = createRule(this);
    for (const one of this.jobs) this.after(one.job.submitAt, () => this.#submit(one));
    if (machines.some(({ presence }) => presence !== undefined)) this.#watchDesktops();
  }

  run(until = Infinity): this {
    for (let due = this.#timers.nextDue(); due !== undefined && due <= until && this.#unfinished > 0; due = this.#timers.nextDue()) {
      if ([...this.#queues.values()].some(([first]) => first !== undefined && weightOf(first.job) === 1))
        this.fullSeconds += due - this.now;
      this.now = due;
      this.#timers.fireNext();
    }
    return this;
  }

  after(seconds: number, run: () => void): VirtualTimer {
    return this.#timers.add(this.now + seconds, run);
  }

  /** The first job of each queue, by priority and then by age. */
  heads(): ModelJob[] {
    const heads = [...this.#queues.values()].map(([first]) => first).filter((first) => first !== undefined);
    return heads.sort((a, b) => b.job.priority - a.job.priority || a.order - b.order);
  }

  /** Prefers a server, and then the machine with the least room. */
  bestFit(job: Job, except?: ModelMachine): ModelMachine | undefined {
    const cost = ({ whole, free }: ModelMachine): number => (whole.presence === undefined ? 0 : 1_000) + weightOf(free);
    let best: ModelMachine | undefined;
    for (const machine of this.machines) {
      if (!fits(job, machine.free) || machine.isInUse || machine === except) continue;
      if (best === undefined || cost(machine) < cost(best)) best = machine;
    }
    return best;
  }

  /** Starts the next shard of one of the `heads`. */
  start(of: ModelJob, machine: ModelMachine): ModelAttempt {
    const attempt: ModelAttempt = { of, machine, shard: of.waiting.pop() ?? 0, ran: 0, since: this.now };
    const queue = this.#queues.get(queueOf(of));
    if (of.waiting.length === 0) queue?.splice(queue.indexOf(of), 1);
    if (queue?.length === 0) this.#queues.delete(queueOf(of));
    of.result.startedAt = Math.min(of.result.startedAt, this.now);
    this.#occupy(attempt, 1);
    this.#resume(attempt);
    return attempt;
  }

  #submit(submitted: ModelJob): void {
    submitted.result.hadNothingRunning = (this.usage.get(submitted.job.person) ?? 0) === 0;
    for (let shard = submitted.job.shards - 1; shard >= 0; shard--) this.#enqueue(submitted, shard);
    this.#rule({ submitted });
  }

  #enqueue(one: ModelJob, shard: number): void {
    if (one.waiting.push(shard) > 1) return;
    const queue = this.#queues.get(queueOf(one)) ?? [];
    queue.splice(queue.findLastIndex(({ order }) => order < one.order) + 1, 0, one);
    this.#queues.set(queueOf(one), queue);
  }

  #occupy(attempt: ModelAttempt, sign: 1 | -1): void {
    const { machine, of } = attempt;
    for (const resource of ['cores', 'gpus', 'memoryMiB'] as const) machine.free[resource] -= sign * of.job[resource];
    if (sign === 1) machine.attempts.add(attempt);
    else machine.attempts.delete(attempt);
  }

  #resume(attempt: ModelAttempt): void {
    const { job } = attempt.of;
    this.usage.set(job.person, (this.usage.get(job.person) ?? 0) + weightOf(job));
    attempt.since = this.now;
    attempt.timer = this.after(secondsOf(job, attempt.shard) - attempt.ran, () => this.#finish(attempt));
  }

  #suspend(attempt: ModelAttempt): void {
    const { job } = attempt.of;
    this.usage.set(job.person, (this.usage.get(job.person) ?? 0) - weightOf(job));
    attempt.timer?.cancel();
    attempt.ran += this.now - attempt.since;
    attempt.since = this.now;
  }

  #finish(ended: ModelAttempt): void {
    this.#suspend(ended);
    this.#occupy(ended, -1);
    ended.of.unfinished -= 1;
    if (ended.of.unfinished === 0) {
      ended.of.result.finishedAt = this.now;
      this.#unfinished -= 1;
    }
    this.#rule({ ended });
  }

  #watchDesktops(): void {
    for (const machine of this.machines) {
      const wasInUse = machine.isInUse;
      machine.isInUse = isInUse(machine.whole, this.now);
      for (const attempt of machine.attempts) {
        if (wasInUse && machine.isInUse) this.#reviewSuspended(attempt);
        else if (wasInUse) this.#resume(attempt);
        else if (machine.isInUse) this.#suspend(attempt);
      }
    }
    this.#rule({});
    this.after(MINUTE, () => this.#watchDesktops());
  }

  #reviewSuspended(attempt: ModelAttempt): void {
    if (attempt.of.waiting.length > 0 || this.now - attempt.since < attempt.ran) return;
    this.#occupy(attempt, -1);
    this.#enqueue(attempt.of, attempt.shard);
  }
}

function queueOf({ job, size }: ModelJob): string {
  return `${size} ${job.priority} ${job.person}`;
}
