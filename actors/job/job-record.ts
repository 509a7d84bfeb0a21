import { isDeepStrictEqual } from 'node:util';

import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { ShardWarning } from '#contract/agent/attempt-report.ts';
import { interruptionsText, shardActivity } from '#contract/api/interruptions.ts';
import type { JobSnapshot, JobSummary } from '#contract/api/live.ts';
import type { JobFailure } from '#contract/jobs/failure.ts';
import type { JobWarning, WarningCode } from '#contract/jobs/job-warnings.ts';
import { shardCount } from '#contract/jobs/job-spec.ts';
import { type JobState, SHARD_STATES } from '#contract/jobs/job-states.ts';
import { keepingClosed, takesShards } from '#contract/jobs/open-job.ts';
import type { Context } from '#runtime/actor/actor.ts';
import type { Log } from '#runtime/observe/log.ts';
import { interruptionsField } from '#store/job-tally.ts';
import type { ActiveJob, JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { losingWarning } from './advice/losing-progress.ts';
import { InterruptionCounter } from './interruption-counter.ts';
import { JobProgress } from './views/job-progress.ts';
import { jobSummary } from './views/job-view.ts';
import type { JobProtocol, JobPace } from './job.protocol.ts';
import { isFinal, ShardTable } from './job.state.ts';

/** The live feed is notified about a job at most this often. */
const FEED_INTERVAL_MS = 100;
/** With more shard changes than this in one interval, clients read a new snapshot instead. */
const MAX_CHANGES = 20_000;
/** Notes that differ only in their numbers are updated at most this often. */
const NOTE_REFRESH_MS = 60_000;

export type JobContext = Context<typeof JobProtocol>;

export interface JobRecordOptions {
  readonly context: JobContext;
  readonly store: Pick<Store, 'moveJob' | 'findJob' | 'saveWarnings' | 'countInterruptions'>;
  readonly log: Pick<Log, 'warn'>;
  readonly feed: FeedRef;
  readonly epoch: number;
}

/** A JobActor's state: the job's row and its shards' states. It writes changes of the job's state to the store, and publishes all changes. */
export class JobRecord {
  row: JobRow;
  /** The number of counted votes. */
  votes: number;
  /** The number of shards that a trusted device decided. Known once the job is sealed. */
  byTrusted: number | undefined;
  /** Failures that may be their machine's fault await a stored ruling. The job is not sealed until then. */
  awaitsRulings = false;
  shards: ShardTable;
  progress: JobProgress;
  readonly interruptions: InterruptionCounter;
  /** Resolves when the warnings so far are stored, or the store has failed. */
  warningsStored = Promise.resolve();
  readonly #options: JobRecordOptions;
  /** Unique among the incarnations of this job's actor: an epoch belongs to one process, whose clock is monotonic. */
  readonly #incarnation: string;
  #seq = 0;
  #isFlushQueued = false;
  #lastNotes: { readonly notes: string[]; readonly withoutNumbers: string; readonly at: number } | undefined;

  constructor(active: ActiveJob, options: JobRecordOptions) {
    this.row = active.job;
    this.votes = active.voteCount;
    this.shards = new ShardTable(active.states);
    this.progress = new JobProgress();
    this.#options = options;
    const count = () => options.store.countInterruptions(active.job.id);
    this.interruptions = new InterruptionCounter(options.context, active.interruptions, count, () => this.publish());
    this.#incarnation = `${options.epoch}.${options.context.clock.now()}`;
  }

  get state(): JobState {
    return this.row.state;
  }

  /** Moves the job to `to` if it is in one of the states `from`. Returns whether it has moved. */
  async move(from: readonly JobState[], to: JobState, reason: string | null = null, given?: JobFailure): Promise<boolean> {
    const { store, epoch, context } = this.#options;
    const at = context.clock.wall();
    const failure = to === 'failed' ? (given ?? { message: reason ?? '' }) : undefined;
    if (!(await store.moveJob(this.row.id, epoch, from, to, reason, at, failure))) {
      // An earlier try may have committed and lost its response: no other writer changes a job in this epoch.
      const stored = this.state === to ? null : await store.findJob(this.row.id);
      if (stored?.state !== to) return false;
    }
    // If this fails, the job has ended nevertheless, and later requests read the sums from the store.
    if (isFinal(to)) await this.interruptions.finish().catch(() => {});
    this.update({ state: to, reason, ...(failure && { failure }), finishedAt: isFinal(to) ? at : null });
    return true;
  }

  /** Applies a change that the caller stores. */
  update(change: Partial<JobRow>): void {
    const hadEach = 'each' in this.row.spec.shards;
    this.row = { ...this.row, ...change, spec: keepingClosed(this.row.spec, change.spec ?? this.row.spec) };
    if (hadEach && !('each' in this.row.spec.shards)) this.#replaceShards();
    this.publish();
  }

  /** Shows what the coordinator does for a job in this state. It is not stored. */
  showProgress(state: JobState, reason: string | null): void {
    if (this.state === state && this.row.reason !== reason) this.update({ reason });
  }

  paced(pace: JobPace): void {
    if (this.progress.paced(pace, this.#options.context.clock.now())) this.publish();
    if (pace.losing && !this.hasWarning('losing')) this.warn('losing', losingWarning(this.row.spec, pace.losing));
  }

  /** Notes for a client that appends shards. It prints each new line, so their numbers change rarely unless the job `isIdle`. */
  notes(isIdle: boolean): { notes?: string[] } {
    const text = this.interruptions.sums && interruptionsText(this.interruptions.sums);
    const lines = (code: WarningCode, label = ''): string[] => this.#warningsOf(code).map((warning) => label + warning.text);
    const notes = [text === null ? [] : [text, ...lines('losing', 'warning: ')], lines('memory', 'note: '), lines('faults')].flat();
    if (notes.length === 0) return {};
    const withoutNumbers = notes.join().replaceAll(/[\d.]+/g, '');
    const at = this.#options.context.clock.now();
    if (isIdle || withoutNumbers !== this.#lastNotes?.withoutNumbers || at - this.#lastNotes.at >= NOTE_REFRESH_MS)
      this.#lastNotes = { notes, withoutNumbers, at };
    return { notes: this.#lastNotes.notes };
  }

  hasWarning(code: WarningCode): boolean {
    return this.#warningsOf(code).length > 0;
  }

  /** Keeps the first warning of each code. */
  shardWarned(index: number, { code, text }: ShardWarning): void {
    if (this.hasWarning(code)) return;
    this.#replaceWarnings(code, [{ code, text: `shard ${index}: ${text}`, ...(code === 'caches' && { isNote: true }) }]);
  }

  /** Replaces the warnings with this code. */
  warn(code: WarningCode, ...texts: string[]): void {
    const warnings = texts.map((text) => ({ code, text }));
    this.#replaceWarnings(code, warnings);
  }

  /** Replaces the note with this code. */
  note(code: WarningCode, text: string): void {
    this.#replaceWarnings(code, [{ code, text, isNote: true }]);
  }

  #warningsOf(code: WarningCode): JobWarning[] {
    return (this.row.warnings ?? []).filter((warning) => warning.code === code);
  }

  #replaceWarnings(code: WarningCode, given: readonly JobWarning[]): void {
    const { store, log } = this.#options;
    const before = this.row.warnings ?? [];
    // A text may come from a device, so it is kept to one inert line.
    const inert = given.map((warning) => ({ ...warning, text: warning.text.replaceAll(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, ' ') }));
    const byCode = Map.groupBy(before, (warning) => warning.code).set(code, inert);
    const warnings = [...new Map([...byCode.values()].flat().map((warning) => [warning.text, warning])).values()];
    if (isDeepStrictEqual(warnings, before)) return;
    this.update({ warnings });
    this.warningsStored = this.warningsStored
      .then(() => store.saveWarnings(this.row.id, warnings))
      .catch((error: unknown) => log.warn({ job: this.row.id, error }, 'the warnings of a job were not stored'));
  }

  /** The files of the job's sources have determined its shards. */
  #replaceShards(): void {
    const count = shardCount(this.row.spec);
    this.shards = new ShardTable(new Uint8Array(count).fill(SHARD_STATES.indexOf('pending')));
    this.progress = new JobProgress();
    // A gap in the sequence numbers makes clients read a new snapshot.
    this.#seq += 1;
  }

  summary(): JobSummary {
    const { row, shards, votes, byTrusted } = this;
    const now = this.#options.context.clock.now();
    const tally = { counts: shards.counts(), votes, ...interruptionsField(this.interruptions.sums) };
    const view = jobSummary(row, { ...tally, ...(byTrusted !== undefined && { byTrusted }) });
    if (row.state !== 'running' || takesShards(row.spec) || view.shards === 0) return view;
    return { ...view, progress: this.progress.view(now, shards.finished, shards.states.length, shardActivity(view)) };
  }

  snapshot(): JobSnapshot {
    return { life: this.#incarnation, seq: this.#seq, summary: this.summary(), states: Uint8Array.from(this.shards.states) };
  }

  /** Notifies the feed within FEED_INTERVAL_MS. */
  publish(): void {
    if (this.#isFlushQueued) return;
    this.#isFlushQueued = true;
    this.#options.context.after(FEED_INTERVAL_MS, () => this.flush());
  }

  /** Notifies the feed now. */
  flush(): void {
    this.#isFlushQueued = false;
    const changes = this.shards.takeChanges();
    const fits = changes.length <= MAX_CHANGES;
    // A gap in the sequence numbers tells clients that they missed changes.
    this.#seq += fits ? 1 : 2;
    this.#options.feed.job({ life: this.#incarnation, seq: this.#seq, summary: this.summary(), changes: fits ? changes : [] });
  }
}
