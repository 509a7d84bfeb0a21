import type { Whole } from '#gateway/inference/http-reply.ts';
import type { Host } from '#runtime/actor/host.ts';

import type { BatchObject } from './batch-object.ts';

/** A batch that this coordinator runs, with its requests in flight. */
export class RunningBatch {
  /** The batch as the API returns it. */
  batch: BatchObject;
  /** Until this time, devices may still be reconnecting after a failover, so a missing model may still appear. */
  readonly reconnectDeadline: number;
  /** The models that existed when the batch started, or have responded in it. If one goes missing, it is expected back. */
  readonly models = new Set<unknown>();
  readonly #host: Host;
  readonly #answers = new Set<Whole>();
  readonly #pauses = new Set<() => void>();
  #cancelled: boolean;
  #isHandedOver = false;

  constructor(host: Host, batch: BatchObject, reconnectDeadline: number) {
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

  /** Whether no further lines may be started. */
  get stopped(): boolean {
    return this.#cancelled || this.#isHandedOver;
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

  /** Resolves after `ms`, or when the batch has stopped. */
  async pause(ms: number): Promise<void> {
    let timer: { cancel(): void } | undefined;
    await this.until((over) => void (timer = this.#host.scheduler.after(ms, over)));
    timer?.cancel();
  }

  /** Calls `begin` with a callback. Resolves when that callback is called, or when the batch has stopped. */
  async until(begin: (over: () => void) => void): Promise<void> {
    if (this.stopped) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#pauses.add(resolve);
    begin(resolve);
    await promise;
    this.#pauses.delete(resolve);
  }
}
