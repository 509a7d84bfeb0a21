import { setTimeout as sleep } from 'node:timers/promises';

import { step } from '#bin/commands/jobs/submit-packed.ts';
import { note, onOneLine } from '#bin/terminal/print.ts';
import { NO_RECORD } from '#contract/agent/watch-record.ts';
import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { MAX_REPAIRED_SHARDS } from '#contract/api/retry.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import { capturedMisses, checkJob } from '#sdk/client/capture/check-job.ts';
import { type CheckedShard, isMarked } from '#sdk/client/capture/checked-shard.ts';
import { describeMarks } from '#sdk/client/capture/describe-checks.ts';
import { RunningCheck } from '#sdk/client/capture/running-check.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { type KnownChecks, recallOrigin, rememberOrigin } from '#sdk/client/missed/job-misses.ts';
import { printable } from '#sdk/client/missed/miss.ts';
import { counted, sizeText } from '#sdk/client/pack/amounts.ts';
import type { Captured, Repair } from '#sdk/client/pack/environment/packed-environment.ts';
import type { JobOrigin } from '#sdk/client/pack/job-origin.ts';
import { uploadAll } from '#sdk/client/upload-all.ts';

import { emptyInputOf, probeInput } from './standard-input.ts';

/** The most repairs of running jobs, and the most of jobs that have ended. The first kind sees only a part of the misses. */
const MAX_ROUNDS = 3;
/** A repair waits for a shard without a miss that has run for longer. */
const MAX_DISCARDED_SECONDS = 300;
const OTHER_REPAIR_MS = 2_000;

export interface Repairable {
  readonly origin: JobOrigin;
  readonly repair: Captured['repair'];
  /** What the job has that may act outside the grid, so that it must not be repeated. */
  readonly effect: string | undefined;
  /** This process has the standard input that the job was submitted with. */
  readonly hasInput: boolean;
}

/** What is known of one job in a chain of repairs. */
interface Round {
  readonly job: JobSummary;
  readonly running: RunningCheck;
  /** The repair, or why there is none. It is prepared once. */
  plan?: Repair | string;
  /** The shards that the plan has considered. */
  tried?: ReadonlySet<number>;
  /** The plan was made while the job ran, even if it has ended since. */
  isEarly?: boolean;
  isErrorShown?: boolean;
  known?: KnownChecks;
}

const readsInput = ({ misses }: CheckedShard): boolean => misses.some(({ kind }) => kind === 'input');

/** Repeats the marked shards of a job with what they lacked, and then those of its repair (decision 0113). */
export class Repairer {
  readonly #client: GridClient;
  readonly #given: Repairable;
  readonly #rounds = { early: 0, late: 0 };
  #origin: JobOrigin;
  #round: Round;

  constructor(client: GridClient, job: JobSummary, given: Repairable) {
    this.#client = client;
    this.#given = given;
    this.#origin = given.origin;
    this.#round = this.#start(job);
  }

  /** The last repair as it was submitted, or else the job itself. */
  get job(): JobSummary {
    return this.#round.job;
  }

  /** The checks of `job`, once `next` has returned nothing. */
  get known(): KnownChecks | undefined {
    const { known } = this.#round;
    return known && { ...known, obstacle: this.#obstacle() };
  }

  /** Whether a shard has missed something, and will probably be repeated. */
  get isDue(): boolean {
    const { known, running } = this.#round;
    return this.#obstacle() === undefined && (known?.shards ?? running.found).some(isMarked);
  }

  /** Whether the first shard may have missed something at its start, so that its log may be that of an attempt which is repeated. */
  get holdsLog(): boolean {
    return this.isDue || (this.#obstacle() === undefined && !this.#round.running.hasRecord);
  }

  /** How many of these consecutive reports come before the first shard that a repair may repeat. */
  async countFinal(job: JobSummary, reports: readonly ShardReport[], signal: AbortSignal): Promise<number> {
    if (reports.length === 0 || this.#obstacle() !== undefined) return reports.length;
    const checked = isOver(job) ? await this.#checkEnded(job, signal) : await this.#round.running.checkEnded(reports, signal);
    const marked = new Set(checked.filter(isMarked).map(({ shard }) => shard));
    // A repair also repeats the shards without a result.
    const at = reports.findIndex(({ shard, output }) => marked.has(shard) || output === null);
    return at < 0 ? reports.length : at;
  }

  /** Checks some shards of the running job. Returns whether `actEarly` has something to do. */
  async poll(signal: AbortSignal): Promise<boolean> {
    const { running, plan, isErrorShown = false } = this.#round;
    const { listening } = running;
    if (isErrorShown || !(await running.poll(signal))) return false;
    if (running.listening !== listening)
      note(
        `shard ${running.listening} is idle and listens to its terminal, at which nobody can type. If it needs an answer, cancel the job, and give that with --stdin or as an option`,
      );
    if (typeof plan === 'object') return this.#mayStop();
    return running.found.some(isMarked) ? this.#rounds.early < MAX_ROUNDS : this.#errors().length > 0;
  }

  /** Replaces the running job with its repair if that discards little work, or says why its result will not be the local one. */
  async actEarly(signal: AbortSignal): Promise<void> {
    const round = this.#round;
    if (await this.#acceptEmptyInput(round.running.found, signal)) return void (this.#round = this.#start(round.job));
    const marked = round.running.found.filter(isMarked);
    if (marked.length > 0) round.plan ??= await this.#prepare(marked, signal, true);
    signal.throwIfAborted();
    if (typeof round.plan !== 'object') {
      round.isErrorShown = true;
      // An error ends with options, which the user may copy.
      const errors = this.#errors();
      for (const text of errors) note(onOneLine(`error: ${text}`));
      return errors.length > 0 ? note('the job continues') : undefined;
    }
    if (!this.#mayStop()) return note('the repair starts when the long shards without a miss have ended');
    // Nothing interrupts the following steps, so that the job is not left cancelled without its repair.
    const isStopped = await this.#client.control(round.job.id, 'cancel').then(
      () => true,
      () => false,
    );
    // The job has ended meanwhile, or the grid does not answer. Whoever follows the job handles both.
    if (!isStopped) return;
    const ended = await followJob(this.#client, round.job.id);
    await this.#submit(round.plan, await this.#checkEnded(ended));
  }

  /** Submits the repair of the job after its end, if it has marked shards and can be repaired. Those before `firstUnprinted` stay marked. */
  async next(job: JobSummary, signal: AbortSignal, firstUnprinted = 0): Promise<JobSummary | undefined> {
    const round = this.#round;
    const marked = (await this.#checkEnded(job, signal)).filter((each) => isMarked(each) && each.shard >= firstUnprinted);
    if (marked.length === 0) return undefined;
    // Another command may follow the same job, and have stopped it for a repair that it is about to submit.
    if (job.state === 'cancelled' && !isOver(round.job)) await sleep(OTHER_REPAIR_MS, undefined, { signal });
    if (await this.#adoptRepair()) return this.job;
    if (job.state === 'cancelled') return undefined;
    round.plan ??= await this.#prepare(marked, signal);
    signal.throwIfAborted();
    if (typeof round.plan === 'object') await this.#submit(round.plan, marked);
    return this.#round === round ? undefined : this.job;
  }

  #start(job: JobSummary): Round {
    return { job, running: new RunningCheck(this.#client, job, this.#origin) };
  }

  async #adoptRepair(): Promise<boolean> {
    const { repairedBy } = await this.#client.job(this.job.id);
    if (repairedBy === undefined) return false;
    note(`job ${shortId(this.job.id)} was repaired by job ${shortId(repairedBy)}`);
    this.#origin = recallOrigin(repairedBy) ?? this.#origin;
    this.#round = this.#start(await this.#client.job(repairedBy));
    return true;
  }

  async #checkEnded(job: JobSummary, signal?: AbortSignal): Promise<readonly CheckedShard[]> {
    const round = this.#round;
    if (round.known !== undefined) return round.known.shards;
    round.known = await checkJob(this.#client, job, this.#origin, signal);
    if (await this.#acceptEmptyInput(round.known.shards, signal)) round.known = await checkJob(this.#client, job, this.#origin, signal);
    return round.known.shards;
  }

  /** Returns whether shards have read a standard input that turns out to be empty, as theirs was. */
  async #acceptEmptyInput(shards: readonly CheckedShard[], signal?: AbortSignal): Promise<boolean> {
    const emptyInput = this.#given.hasInput && shards.some(readsInput) ? await emptyInputOf(signal) : undefined;
    if (emptyInput === undefined) return false;
    this.#origin = { ...this.#origin, emptyInput };
    rememberOrigin(this.job.id, this.#origin);
    return true;
  }

  #errors(): readonly string[] {
    // Whether no shard uses its own file is known only at the end.
    return capturedMisses(NO_RECORD, this.#round.running.found, this.#origin, this.#obstacle(), Infinity).warnings;
  }

  #mayStop(): boolean {
    return this.#round.running.longestCleanSeconds <= MAX_DISCARDED_SECONDS;
  }

  #obstacle(): string | undefined {
    const { plan } = this.#round;
    if (typeof plan === 'string') return plan;
    if (this.#given.effect !== undefined) return `the job has ${this.#given.effect}`;
    return this.#rounds.late >= MAX_ROUNDS ? `${MAX_ROUNDS} repairs have not been enough` : undefined;
  }

  async #prepare(marked: readonly CheckedShard[], signal: AbortSignal, isEarly = false): Promise<Repair | string> {
    const client = this.#client;
    const { id, shards } = this.job;
    this.#round.tried = new Set(marked.map(({ shard }) => shard));
    this.#round.isEarly = isEarly;
    const obstacle = this.#obstacle();
    if (obstacle !== undefined) return obstacle;
    if (marked.length > MAX_REPAIRED_SHARDS) return `they are more than ${MAX_REPAIRED_SHARDS}`;
    if (marked.some(readsInput) && !this.#given.hasInput) return 'the command that had the input has ended';
    if (marked.some(readsInput) && shards > 1 && (await probeInput(signal)) !== 'empty') return 'several shards cannot divide one input';
    try {
      const isUsed = (await client.pipeline(id)).some(({ from = [], needs = [] }) => [...from, ...needs].includes(id));
      const lacks = describeMarks(marked, this.#origin);
      note(onOneLine(printable(`${isUsed ? 'preparing the next run of' : 'repairing'} job ${shortId(id)}: ${lacks}`)));
      const repair = await this.#given.repair(marked, signal, isEarly);
      if (typeof repair === 'string') return repair;
      if (isUsed) return 'later steps use the job. The same command now sends what they lacked';
      await step((update) =>
        uploadAll(client, repair.objects, { signal, onBytes: (done, all) => update(`uploading ${sizeText(done)} of ${sizeText(all)}`) }),
      );
      return repair;
    } catch (error) {
      signal.throwIfAborted();
      return failureOf(error);
    }
  }

  /** `checked` may have marked shards that were not known when the repair was prepared. They probably lack the same. */
  async #submit({ request, origin }: Repair, checked: readonly CheckedShard[]): Promise<void> {
    const round = this.#round;
    const unseen = checked.filter((each) => isMarked(each) && !round.tried?.has(each.shard)).map(({ shard }) => shard);
    const shards = [...new Set([...request.shards, ...unseen])].slice(0, MAX_REPAIRED_SHARDS);
    try {
      const submitted = await this.#client.repair(round.job.id, { ...request, shards });
      this.#rounds[round.isEarly === true ? 'early' : 'late'] += 1;
      this.#origin = { ...this.#origin, ...origin };
      this.#round = this.#start(submitted);
      rememberOrigin(submitted.id, this.#origin);
      note(`job ${submitted.id} repeats ${counted(submitted.shards - (submitted.inherited?.shards ?? 0), 'shard')}`);
    } catch (error) {
      if (!(await this.#adoptRepair().catch(() => false))) round.plan = failureOf(error);
    }
  }
}

/** The job's own results are still delivered. */
function failureOf(error: unknown): string {
  if (!(error instanceof GridError)) throw error;
  return `the repair has failed: ${error.message}`;
}
