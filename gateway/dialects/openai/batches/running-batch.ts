import type { Whole } from '#gateway/inference/http-reply.ts';
import type { Host } from '#runtime/actor/host.ts';

import { type BatchObject, WINDOW_SECONDS } from './batch-object.ts';
import type { CrashGuard } from './crash-guard.ts';

/** A batch that this coordinator runs, with its requests in flight. */
export class RunningBatch {
  /** The batch as the API returns it. */
  batch: BatchObject;
  /** Until this time, devices may still be reconnecting after a failover, so a missing model may still appear. */
  readonly reconnectDeadline: number;
  /** The models that existed when the batch started, or have responded in it. If one goes missing, it is expected back. */
  readonly models = new Set<unknown>();
  readonly guard: CrashGuard;
  readonly #host: Host;
  readonly #answers = new Set<Whole>();
  readonly #pauses = new Set<() => void>();
  #cancelled: boolean;
  #isHandedOver = false;

  constructor(host: Host, batch: BatchObject, reconnectDeadline: number, guard: CrashGuard) {
    this.guard = guard;
    this.#host = host;
    this.batch = batch;
    this.reconnectDeadline = reconnectDeadline;
    this.#cancelled = batch.status === 'cancelling';
  }

  /** Whether a client has cancelled the batch. The responses so far are still delivered. */
  get cancelled(): boolean {
    return this.#cancelled;
  }

  /** Whether another coordinator has taken it over or will, so it must not be finalized here. */
  get isHandedOver(): boolean {
    return this.#isHandedOver;
  }

  /** Whether its requests are cancelled. */
  get stopped(): boolean {
    return this.#cancelled || this.#isHandedOver;
  }

  /** The time left in the completion window. */
  get remainingMs(): number {
    const { created_at: createdAt, expires_at: expiresAt } = this.batch;
    return (expiresAt ?? createdAt + WINDOW_SECONDS) * 1_000 - this.#host.clock.wall();
  }

  /** False once it has stopped or expired. */
  get takesLines(): boolean {
    return !this.stopped && this.remainingMs > 0;
  }

  /** @param at seconds since 1970 */
  cancel(at: number): void {
    if (this.stopped) return;
    this.#cancelled = true;
    this.batch = { ...this.batch, status: 'cancelling', cancelling_at: at };
    this.#interrupt();
  }

  handOver(): void {
    this.#isHandedOver = true;
    this.#interrupt();
  }

  #interrupt(): void {
    for (const answer of this.#answers) answer.cancel();
    for (const end of this.#pauses) end();
  }

  /** Waits for a response. The request is cancelled if the batch stops. */
  async wait(answer: Whole): Promise<Awaited<Whole['over']>> {
    this.#answers.add(answer);
    if (this.stopped) answer.cancel();
    try {
      return await answer.over;
    } finally {
      this.#answers.delete(answer);
    }
  }

  /** Resolves after `ms`, or when the batch has stopped. `begin` gets a function that ends the pause early. */
  async pause(ms: number, begin?: (end: () => void) => void): Promise<void> {
    if (!this.takesLines) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#host.scheduler.after(ms, resolve);
    this.#pauses.add(resolve);
    begin?.(resolve);
    await promise;
    this.#pauses.delete(resolve);
    timer.cancel();
  }
}
