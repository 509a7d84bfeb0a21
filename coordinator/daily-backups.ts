import type { BackupStatus } from '#contract/api/upkeep/maintenance.ts';
import type { Host } from '#runtime/actor/host.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { BackupReport } from '#store/dump/back-up-grid.ts';

const CHECK_MS = 60_000;
const HOUR_MS = 3_600_000;
const EVERY_MS = 24 * HOUR_MS;

export interface DailyBackupsOptions {
  readonly host: Host;
  readonly log: Pick<Log, 'info' | 'warn'>;
  /** The time of the newest backup, which another coordinator may have made. */
  readonly readLast: () => Promise<number | null>;
  readonly backUp: (signal: AbortSignal, lastAt: number | null) => Promise<BackupReport | null>;
}

/** Makes a backup when the newest is a day old, or is dated in the future. */
export class DailyBackups {
  status: BackupStatus = { lastAt: null, problem: null };
  readonly #options: DailyBackupsOptions;
  readonly #stopped = new AbortController();
  #timer: { cancel(): void } | undefined;
  #running: Promise<void> | undefined;
  /** No backup starts before this monotonic time, so that a wall clock that keeps jumping cannot replace all backups within minutes. */
  #notBefore = -Infinity;
  /** The failure of this coordinator's last try, until there is a newer backup. */
  #failure: string | null = null;

  constructor(options: DailyBackupsOptions) {
    this.#options = options;
  }

  /** A folder that is only unavailable does not stop the grid. @throws GridError BAD_CONFIGURATION */
  async checkFolder(): Promise<void> {
    await this.#read().catch((error: unknown) => {
      if (error instanceof GridError && error.code === 'BAD_CONFIGURATION') throw error;
    });
  }

  start(): void {
    this.#running = this.#check()
      .catch((error: unknown) => this.#report(messageOf(error)))
      .then(() => void (this.#timer = this.#options.host.scheduler.after(CHECK_MS, () => this.start())));
  }

  async stop(): Promise<void> {
    this.#stopped.abort();
    await this.#running;
    this.#timer?.cancel();
  }

  async #read(): Promise<number | null> {
    const lastAt = await this.#options.readLast();
    if (lastAt === null && this.status.lastAt !== null) throw new Error('the backups have vanished; is their disk mounted?');
    if (lastAt !== this.status.lastAt) this.#failure = null;
    this.status = { lastAt, problem: this.#failure };
    return lastAt;
  }

  async #check(): Promise<void> {
    const { host, log, backUp } = this.#options;
    const lastAt = await this.#read();
    const ageMs = host.clock.wall() - (lastAt ?? -Infinity);
    if ((ageMs > -HOUR_MS && ageMs < EVERY_MS) || host.clock.now() < this.#notBefore) return;
    try {
      const report = await backUp(this.#stopped.signal, lastAt);
      await this.#read();
      if (report === null) return;
      log.info({ file: report.file, copiedBytes: report.copiedBytes }, 'made a backup');
      const lost = report.damaged.length + report.missing.length;
      if (lost > 0) this.#failure = `it lacks ${lost} damaged or missing objects, which \`corpgrid objects verify\` names`;
    } catch (error) {
      // The backup may exist although its last step has failed.
      await this.#read().catch(() => {});
      this.#failure = `the last try failed: ${messageOf(error)}`;
    }
    this.#notBefore = host.clock.now() + HOUR_MS;
    if (this.#failure !== null) this.#report(this.#failure);
  }

  #report(problem: string): void {
    if (problem !== this.status.problem && !this.#stopped.signal.aborted) this.#options.log.warn({ problem }, 'the backup is not complete');
    this.status = { ...this.status, problem };
  }
}
