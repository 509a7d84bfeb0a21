import type { Whole } from '#gateway/inference/http-reply.ts';
import type { Host } from '#runtime/actor/host.ts';

import type { BatchObject } from './batch-object.ts';

/** A batch that this coordinator works on, and what of it is under way. */
export class RunningBatch {
  /** As it is shown. */
  batch: BatchObject;
  /** Until then a model that is not there may still come. */
  readonly fleetBackUntil: number;
  /** Names of models that were there when it began, or have answered in it: they come back. */
  readonly models = new Set<unknown>();
  readonly #host: Host;
  readonly #answers = new Set<Whole>();
  readonly #pauses = new Set<() => void>();
  #cancelled: boolean;
  #left = false;

  constructor(host: Host, batch: BatchObject, fleetBackUntil: number) {
    this.#host = host;
    this.batch = batch;
    this.fleetBackUntil = fleetBackUntil;
    this.#cancelled = batch.status === 'cancelling';
  }

  /** Its owner wants it to end: what is answered is handed out. */
  get cancelled(): boolean {
    return this.#cancelled;
  }

  /** Another coordinator has it, or will: nothing is finished here. */
  get left(): boolean {
    return this.#left;
  }

  /** No more lines are asked. */
  get stopped(): boolean {
    return this.#cancelled || this.#left;
  }

  /** @param at seconds since 1970 */
  cancel(at: number): void {
    if (this.stopped) return;
    this.#cancelled = true;
    this.batch = { ...this.batch, status: 'cancelling', cancelling_at: at };
    this.#breakOff();
  }

  leave(): void {
    this.#left = true;
    this.#breakOff();
  }

  #breakOff(): void {
    for (const answer of this.#answers) answer.cancel();
    for (const end of this.#pauses) end();
  }

  /** What an answer comes to. One of a batch that has stopped is cancelled. */
  async wait(answer: Whole): Promise<Awaited<Whole['over']>> {
    this.#answers.add(answer);
    if (this.stopped) answer.cancel();
    try {
      return await answer.over;
    } finally {
      this.#answers.delete(answer);
    }
  }

  /** Resolves after so many milliseconds, or when the batch has stopped. */
  async pause(ms: number): Promise<void> {
    let timer: { cancel(): void } | undefined;
    await this.until((over) => void (timer = this.#host.scheduler.after(ms, over)));
    timer?.cancel();
  }

  /** Resolves when what `begin` starts calls back, or when the batch has stopped. */
  async until(begin: (over: () => void) => void): Promise<void> {
    if (this.stopped) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#pauses.add(resolve);
    begin(resolve);
    await promise;
    this.#pauses.delete(resolve);
  }
}
