import type { PullReport } from '#contract/inference/models.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';

import { type DownloadProgress, missingSpace } from './disk-space.ts';

/** The most recent finished pulls remain readable. */
const MAX_FINISHED_PULLS = 50;

/**
 * The running and the recent pulls.
 *
 *   downloading ──▶ checking ──▶ done       a pull of safetensors is also checking before its weights are downloaded
 *   downloading, checking ──▶ failed        its partial files stay, and the next pull of the same source resumes them within a day
 *   downloading, checking ──cancel──▶ failed, and its partial files are deleted
 */
export class Pulls {
  readonly #reports = new Map<string, PullReport>();
  /** The abort controllers of the running pulls. */
  readonly #cancellers = new Map<string, AbortController>();

  get all(): PullReport[] {
    return [...this.#reports.values()];
  }

  get running(): PullReport[] {
    return this.all.filter(isRunning);
  }

  /** The running pull of this source as this name. @throws GridError CONFLICT if another pull occupies the name */
  runningFrom(source: string, name: string): PullReport | undefined {
    const running = this.running.find((pull) => pull.name === name);
    if (running?.cancelled)
      throw new GridError('CONFLICT', `the last pull of ${name} is being cancelled`, { fix: 'try again in a moment' });
    if (running === undefined || running.source === source) return running;
    throw new GridError('CONFLICT', `another source is being pulled as ${name}`, { path: 'name', fix: 'give another name' });
  }

  /**
   * The bytes of disk space that this pull lacks, after what earlier pulls will still write. A pull's copy into the object store counts in
   * full until that pull has finished.
   */
  async missingSpace(id: string, progress: DownloadProgress, freeBytes: () => Promise<number>): Promise<number> {
    const before = this.all.slice(0, [...this.#reports.keys()].indexOf(id));
    return missingSpace(await freeBytes(), [...before.filter(isRunning), { ...this.#reports.get(id), ...progress }]);
  }

  add(report: PullReport): void {
    this.#reports.set(report.id, report);
    this.#trim();
  }

  /** Makes a pull cancellable. Returns the signal that `cancel` aborts. */
  cancellation(id: string): AbortSignal {
    const canceller = new AbortController();
    this.#cancellers.set(id, canceller);
    return canceller.signal;
  }

  update(id: string, change: Partial<PullReport>): PullReport {
    const known = this.#reports.get(id);
    if (known === undefined) throw new Error(`there is no pull ${id}`);
    const next = { ...known, ...change };
    this.#reports.set(id, next);
    return next;
  }

  /** Null if there is no such pull. @throws GridError CONFLICT if it has ended */
  cancel(id: string): PullReport | null {
    const pull = this.#reports.get(id);
    if (pull === undefined || pull.cancelled) return pull ?? null;
    if (!isRunning(pull)) {
      const fix = pull.state === 'done' ? 'remove the model' : 'delete its partial files';
      throw new GridError('CONFLICT', `the pull of ${pull.name} has already ended`, {
        fix: `${fix} with \`corpgrid models rm ${pull.name}\``,
      });
    }
    this.#cancellers.get(id)?.abort(cancelled());
    return this.update(id, { cancelled: true, resumesAt: undefined });
  }

  /** Null if there is no such pull. @throws GridError CONFLICT if it is running */
  dismiss(id: string): PullReport | null {
    const pull = this.#reports.get(id);
    if (pull && isRunning(pull)) throw new GridError('CONFLICT', `the pull of ${pull.name} is running`, { fix: 'cancel it first' });
    return pull ? this.update(id, { dismissed: true }) : null;
  }

  done(id: string, size: number): void {
    this.#cancellers.delete(id);
    // A cancellation that arrives while the model is being registered is too late.
    this.update(id, { state: 'done', cancelled: undefined, received: size, size });
  }

  failed(id: string, error: unknown): void {
    this.#cancellers.delete(id);
    const listed = error instanceof GridError ? error : null;
    const reason = Refusal.is(error) ? error.message : 'the file could not be stored; see the coordinator’s log';
    this.update(id, { state: 'failed', step: undefined, reason, fix: listed?.fix ?? null, ...(listed !== null && { code: listed.code }) });
    this.#trim();
  }

  #trim(): void {
    const finished = this.all.filter((pull) => !isRunning(pull));
    for (const { id } of finished.slice(0, Math.max(0, finished.length - MAX_FINISHED_PULLS))) this.#reports.delete(id);
  }
}

function isRunning({ state }: PullReport): boolean {
  return state === 'downloading' || state === 'checking';
}

/** The error of a cancelled pull. `left` describes what the pull has already stored, and how to complete that. */
export function cancelled(left?: { readonly outcome: string; readonly fix: string }): GridError {
  if (left === undefined) return new GridError('MODEL_FAILED', 'the pull was cancelled');
  return new GridError('MODEL_FAILED', `the pull was cancelled; ${left.outcome}`, { fix: left.fix });
}
