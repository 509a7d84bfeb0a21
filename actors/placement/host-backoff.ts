import { backoffMs } from '#runtime/actor/backoff.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';

/**
 * Machines that keep failing get a pause; without one, a scheduler feeds them work for ever (BOINC/boinc#3061).
 *
 * The first two failures in a row are free. From the third on, the pause starts at a second and doubles; one good result ends it. It
 * applies to the failed job, because wrong arguments fail everywhere and are not the machine's fault. Other jobs of the same app are paused
 * only after three different kinds of work have failed there in a row, and for at most a minute. That limits the failures of a broken
 * machine, and soon frees a healthy one.
 *
 * Failures during a pause are not counted, because those attempts started before it: slots that fail together count as one failure. A job
 * that fails everywhere reaches its shards' own failure limit first.
 */
const FREE_FAILURES = 2;
const FIRST_PAUSE_MS = 1_000;
const MAX_PAUSE_MS = { job: 300_000, app: 60_000 };
/** The most device-job and device-app pairs that are tracked; the oldest are dropped first. */
const MAX_TRACKED_PAIRS = 100_000;

/** The properties of a job that backoff depends on. */
export interface BackoffJob {
  readonly job: string;
  readonly app: string;
  /** Equal for jobs with the same arguments and inputs. */
  readonly work: string;
}

export interface BackoffPause {
  readonly app: string;
  /** Null if the pause applies to all jobs of the app. */
  readonly job: string | null;
  /** Wall clock, ms. */
  readonly until: number;
}

interface Failures extends BackoffPause {
  readonly device: string;
  readonly count: number;
  /** The distinct `work` values that failed, up to the number that pauses the app. */
  readonly works: ReadonlySet<string>;
}

export class HostBackoff {
  readonly #failures = new Map<string, Failures>();

  /**
   * `isUnserved`: the machine could not get an object from the grid. Each job then counts as different work: the cause may be one job's
   * object, or a machine that cannot reach the store and would fail every tenant's jobs.
   */
  failed(device: string, { job, app, work }: BackoffJob, at: number, isUnserved = false): void {
    this.#add({ device, app, job }, at, work);
    const what = isUnserved ? `unserved ${job}` : work;
    const works = this.#failures.get(keyOf(device, app))?.works;
    if (works === undefined || works.size > FREE_FAILURES || !works.has(what)) this.#add({ device, app, job: null }, at, what);
  }

  succeeded(device: string, { job, app }: Pick<BackoffJob, 'job' | 'app'>): void {
    if (this.#failures.size === 0) return;
    this.#failures.delete(keyOf(device, job));
    this.#failures.delete(keyOf(device, app));
  }

  /** Until when (wall clock, ms) this device gets no work of this job; 0 if it is not blocked. */
  until(device: string, { job, app }: Pick<BackoffJob, 'job' | 'app'>): number {
    if (this.#failures.size === 0) return 0;
    return Math.max(this.#failures.get(keyOf(device, job))?.until ?? 0, this.#failures.get(keyOf(device, app))?.until ?? 0);
  }

  /** The device's pauses that have not expired. */
  pauses(device: string, at: number): BackoffPause[] {
    return [...this.#failures.values()]
      .filter((one) => one.device === device && one.until > at)
      .map(({ app, job, until }) => ({ app, job, until }));
  }

  /** Clears the device's failures with this app, at an administrator's request. */
  pardon(device: string, app: string): void {
    for (const [key, one] of this.#failures) if (one.device === device && one.app === app) this.#failures.delete(key);
  }

  #add(of: Pick<Failures, 'device' | 'app' | 'job'>, at: number, work: string): void {
    const key = keyOf(of.device, of.job ?? of.app);
    const before = this.#failures.get(key);
    if (before !== undefined && at < before.until) return;
    const count = (before?.count ?? 0) + 1;
    const longestMs = of.job === null ? MAX_PAUSE_MS.app : MAX_PAUSE_MS.job;
    const pauseMs = count <= FREE_FAILURES ? 0 : backoffMs(count - FREE_FAILURES, { minMs: FIRST_PAUSE_MS, maxMs: longestMs });
    const works = new Set(before?.works);
    if (works.size <= FREE_FAILURES) works.add(work);
    this.#failures.delete(key);
    this.#failures.set(key, { ...of, count, until: at + pauseMs, works });
    evictOldest(this.#failures, MAX_TRACKED_PAIRS);
  }
}

/** Job ids and app hashes cannot collide. */
function keyOf(device: string, jobOrApp: string): string {
  return `${device} ${jobOrApp}`;
}
