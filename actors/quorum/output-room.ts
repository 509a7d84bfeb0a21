import type { JobRef } from '#actors/job/job.protocol.ts';
import type { OutputOffer } from '#actors/job/job-events.ts';
import type { Services } from '#actors/services.ts';
import { fenceText, MIB } from '#contract/primitives.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import type { Log } from '#runtime/observe/log.ts';

/** How long an output waits for room in the object store. Meanwhile it keeps its machine from uploading other outputs. */
export const ROOM_WAIT_MS = 3 * 60_000;
const MAX_REMEMBERED = 10_000;

/** Reports the outputs that do not fit the object store, and fails their attempts after a while. Agents repeat an offer every minute. */
export class OutputRoom {
  readonly #owner: Pick<JobRef, 'warn' | 'attempt'>;
  readonly #log: Pick<Log, 'warn'>;
  readonly #unstored: Services['unstoredOutputs'];
  /** When each output first found no room, by fence. */
  readonly #since = new Map<string, number>();

  constructor(owner: Pick<JobRef, 'warn' | 'attempt'>, log: Pick<Log, 'warn'>, unstored?: Services['unstoredOutputs']) {
    this.#unstored = unstored;
    this.#owner = owner;
    this.#log = log;
  }

  /** Returns whether the attempt has failed. `now` is monotonic, in ms. */
  lacking({ job, index, fence, output, from }: OutputOffer, now: number): boolean {
    const key = fenceText(fence);
    const problem = `the coordinator's disk has no room for an output of ${Math.ceil(output.size / MIB)} MiB`;
    if (this.#unstored !== undefined) evictOldest(this.#unstored.set(job, { bytes: output.size, at: now }), MAX_REMEMBERED);
    const since = this.#since.get(key);
    if (since === undefined) {
      this.#since.set(key, now);
      evictOldest(this.#since, MAX_REMEMBERED);
      this.#log.warn({ job, shard: index, bytes: output.size }, `disk full: ${problem}`);
      this.#owner.warn(`shard ${index} had to wait: ${problem}. It fails unless space is freed within ${ROOM_WAIT_MS / 60_000} minutes`);
    }
    if (now - (since ?? now) < ROOM_WAIT_MS) return false;
    this.#since.delete(key);
    const reason = `${problem}: free space in its data folder, for example by deleting old jobs`;
    this.#owner.attempt({ job, index, fence, event: 'failed', reason });
    from.voteSettled({ fence, outcome: 'refused', reason });
    return true;
  }
}
