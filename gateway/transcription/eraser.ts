import { isFinal } from '#actors/job/job.state.ts';
import { deleteAll } from '#actors/retention/sweep.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { storedInputsOf } from '#store/appended-shards.ts';

import type { GatewayArgs } from '../context.ts';

const CHECK_MS = 15_000;
const MAX_JOBS_PER_PASS = 1_000;
const SHARDS_AT_ONCE = 1_000;

/**
 * Deletes the private jobs (the hidden jobs of transcriptions) that have ended, with their objects and rows; the deletion orders their
 * machines to erase them. Every coordinator looks for such jobs regularly, because the one that started a job may have crashed. Passes run
 * one at a time, since each scans all references to objects.
 */
export class Eraser {
  readonly #args: Pick<GatewayArgs, 'services' | 'host'>;
  /** Hashes of objects that are to be deleted. */
  readonly #objects = new Set<string>();
  /** Ids of jobs whose rows are to be cleared. The store no longer lists a job once it is deleted. */
  readonly #jobs = new Set<string>();
  #last: Promise<void> = Promise.resolve();
  #isQueued = false;
  #timer: Cancellable | undefined;

  constructor(args: Pick<GatewayArgs, 'services' | 'host'>) {
    this.#args = args;
  }

  start(): void {
    this.#timer = this.#args.host.scheduler.after(CHECK_MS, () => {
      this.erase([]);
      this.start();
    });
  }

  /** @param objects the hashes of what a request has stored, since its job may not name all of it */
  erase(objects: readonly string[]): void {
    for (const sha256 of objects) this.#objects.add(sha256);
    if (this.#isQueued) return;
    this.#isQueued = true;
    this.#last = this.#last
      .then(() => this.#pass())
      .catch((error: unknown) => this.#args.services.log.warn({ error }, 'transcriptions were not erased; the next check tries again'));
  }

  close(): Promise<void> {
    this.#timer?.cancel();
    return this.#last;
  }

  async #pass(): Promise<void> {
    this.#isQueued = false;
    const { services, host } = this.#args;
    const { store, objects } = services;
    const jobs = await store.listJobs({ tenant: null, limit: MAX_JOBS_PER_PASS, arePrivate: true }, host.clock.wall());
    const ids = jobs.flatMap(({ id, state }) => (isFinal(state) ? id : []));
    for (const id of ids) {
      const shards = await store.shardsOf(id);
      const inputs = await store.appendedShards(
        id,
        shards.map(({ index }) => index),
      );
      for (const sha256 of [...inputs.flatMap(storedInputsOf), ...shards.flatMap(({ output }) => output?.sha256 ?? [])])
        this.#objects.add(sha256);
      this.#jobs.add(id);
    }
    if (ids.length > 0) await store.deleteJobs({ ids }, host.clock.wall());
    while (this.#jobs.size > 0 && (await store.clearDeleted(SHARDS_AT_ONCE, [...this.#jobs])));
    this.#jobs.clear();
    const among = [...this.#objects];
    if (among.length > 0) await store.sweepObjects({ before: host.clock.wall() + 1, among }, (gone) => deleteAll(objects, gone));
    for (const sha256 of among) this.#objects.delete(sha256);
  }
}
