import type { Host } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { AccessLogMethods, NewAuditEvent } from '#store/access-log.ts';

import { type AnsweredRequest, auditEntry } from './audit-entry.ts';

const EVENTS_PER_WRITE = 500;
const RETRY_MS = 1_000;
/** The most entries that wait for the database. Further ones go to the process log. */
export const MAX_PENDING = 10_000;
/** Failed requests that are recorded per key and minute, so that a client in a retry loop does not fill the log. */
export const MAX_FAILURES_PER_MINUTE = 60;

/** Writes the audit log without delaying responses, in order, and keeps entries in memory while the database is unavailable. */
export class AuditLog {
  readonly #store: Pick<AccessLogMethods, 'recordAuditEvents'>;
  readonly #host: Pick<Host, 'clock' | 'scheduler'>;
  readonly #log: Pick<Log, 'warn'>;
  readonly #pending: NewAuditEvent[] = [];
  readonly #failures = new Map<string | null, number>();
  #minute = 0;
  #writes = Promise.resolve();
  #retry: { cancel(): void } | undefined;
  #isClosed = false;

  constructor(store: Pick<AccessLogMethods, 'recordAuditEvents'>, host: Pick<Host, 'clock' | 'scheduler'>, log: Pick<Log, 'warn'>) {
    this.#store = store;
    this.#host = host;
    this.#log = log;
  }

  /** Failures of unidentified callers are not recorded, because anyone can cause them. */
  record(answered: AnsweredRequest): void {
    const event = { ...auditEntry(answered), at: this.#host.clock.wall() };
    if (event.status >= 400 && (event.actor === null || !this.#countFailure(event))) return;
    if (this.#isClosed || this.#pending.length >= MAX_PENDING) return this.#spill(event);
    // Only the first pending entry starts a write. For a later one, a write or a retry is already due.
    if (this.#pending.push(event) === 1) void this.flush();
  }

  /** Resolves when the entries so far are stored, or a write has failed. Never rejects. */
  flush(): Promise<void> {
    this.#writes = this.#writes.then(() => this.#write());
    return this.#writes;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#retry?.cancel();
    await this.flush();
    for (const event of this.#pending.splice(0)) this.#spill(event);
  }

  async #write(): Promise<void> {
    const batches = Math.ceil(this.#pending.length / EVENTS_PER_WRITE);
    try {
      for (let n = 0; n < batches && this.#pending.length > 0; n++) {
        const batch = this.#pending.slice(0, EVENTS_PER_WRITE);
        await this.#store.recordAuditEvents(batch);
        this.#pending.splice(0, batch.length);
      }
      if (this.#pending.length > 0) void this.flush();
      this.#retry?.cancel();
      this.#retry = undefined;
    } catch (error) {
      if (this.#retry === undefined) this.#log.warn({ error }, 'the audit log cannot be written; its entries wait in memory');
      this.#retry?.cancel();
      if (!this.#isClosed) this.#retry = this.#host.scheduler.after(RETRY_MS, () => void this.flush());
    }
  }

  #countFailure({ keyId, at }: NewAuditEvent): boolean {
    const minute = Math.floor(at / 60_000);
    if (minute !== this.#minute) this.#failures.clear();
    this.#minute = minute;
    const count = (this.#failures.get(keyId) ?? 0) + 1;
    this.#failures.set(keyId, count);
    return count <= MAX_FAILURES_PER_MINUTE;
  }

  #spill(event: NewAuditEvent): void {
    this.#log.warn({ event }, 'an audit event could not be stored');
  }
}
