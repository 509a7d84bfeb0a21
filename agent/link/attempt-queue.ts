import type { AttemptSpec } from '#contract/agent/agent-link.ts';

/** For each slot of a job, this many queued attempts fetch their files ahead. */
const PREPARED_PER_SLOT = 2;

interface QueuedAttempt {
  readonly command: Pick<AttemptSpec, 'job' | 'fence' | 'slots'>;
  /** Set while the attempt is displaced, and so does not occupy its slot. */
  readonly displacement?: string | undefined;
}

interface JobAttempts<T> {
  /** In the order of their arrival. */
  readonly waiting: Set<T>;
  readonly running: Set<T>;
  /** The command with the newest count of the job's slots. Commands may arrive in another order than that of their leases. */
  newest: T | undefined;
}

/** Decides when attempts start. An attempt with `slots` waits until fewer than that many attempts of its job run; any other starts at once. */
export class AttemptQueue<T extends QueuedAttempt> {
  readonly #jobs = new Map<string, JobAttempts<T>>();

  /** The jobs with running or waiting attempts. */
  jobs(): string[] {
    return [...this.#jobs.keys()];
  }

  /** The attempts that occupy a slot, or are displaced. */
  running(): T[] {
    return [...this.#jobs.values()].flatMap(({ running }) => [...running]);
  }

  hasWaiting(job: string): boolean {
    return (this.#jobs.get(job)?.waiting.size ?? 0) > 0;
  }

  isWaiting(attempt: T): boolean {
    return this.#jobs.get(attempt.command.job)?.waiting.has(attempt) === true;
  }

  add(attempt: T): void {
    const { job, fence, slots } = attempt.command;
    const jobAttempts = this.#jobs.get(job) ?? { waiting: new Set(), running: new Set(), newest: undefined };
    this.#jobs.set(job, jobAttempts);
    const { fence: newest, slots: granted = Infinity } = jobAttempts.newest?.command ?? {};
    // Queued commands that overtook this one may have taken its slot.
    const isOvertaken = fence.seq < (newest?.seq ?? 0) && jobAttempts.running.size >= granted;
    if (slots === undefined && !isOvertaken) return void jobAttempts.running.add(attempt);
    jobAttempts.waiting.add(attempt);
    if (fence.seq >= (jobAttempts.newest?.command.fence.seq ?? 0)) jobAttempts.newest = attempt;
  }

  /** Frees the attempt's slot, or its place in the queue. */
  remove(attempt: T): void {
    const { job } = attempt.command;
    const jobAttempts = this.#jobs.get(job);
    jobAttempts?.waiting.delete(attempt);
    jobAttempts?.running.delete(attempt);
    if (jobAttempts?.waiting.size === 0 && jobAttempts.running.size === 0) this.#jobs.delete(job);
  }

  /** Gives the job's free slots to its first waiting attempts, as far as each `fits` beside the running ones. `next` are those that follow them. */
  advance(
    job: string,
    mayStart: (attempt: T) => boolean,
    fits: (attempt: T) => boolean = () => true,
  ): { readonly started: T[]; readonly next: T[] } {
    const { waiting = new Set<T>(), running = new Set<T>(), newest } = this.#jobs.get(job) ?? {};
    const slots = newest?.command.slots ?? 0;
    const started: T[] = [];
    const next: T[] = [];
    const displaced = waiting.size === 0 ? 0 : [...running].filter(({ displacement }) => displacement !== undefined).length;
    for (const attempt of waiting) {
      if (next.length >= slots * PREPARED_PER_SLOT || !mayStart(attempt)) break;
      const starts = running.size - displaced < slots && fits(attempt);
      (starts ? started : next).push(attempt);
      if (!starts) continue;
      waiting.delete(attempt);
      running.add(attempt);
    }
    return { started, next };
  }
}
