import type { JobRef } from '#actors/job/job.protocol.ts';
import type { OutputOffer } from '#actors/job/job-events.protocol.ts';
import type { Services } from '#actors/services.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';

const MAX_TRACKED_JOBS = 10_000;

/** Reports the outputs of a job that do not fit the object store. They wait on their agents, which repeat the offer every minute. */
export class OutputRoom {
  readonly #owner: Pick<JobRef, 'warn' | 'attempt' | 'outputWaits'>;
  readonly #services: Pick<Services, 'log' | 'unstoredOutputs'>;
  #hasWarned = false;

  constructor(owner: Pick<JobRef, 'warn' | 'attempt' | 'outputWaits'>, services: Pick<Services, 'log' | 'unstoredOutputs'>) {
    this.#owner = owner;
    this.#services = services;
  }

  /** Fails an attempt with an output that no deletion could make room for. */
  refuse({ job, index, fence, output, from }: OutputOffer): void {
    const reason = `its output of ${sizeText(output.size)} exceeds the coordinator's whole disk: write less, or enlarge that disk`;
    this.#owner.attempt({ job, index, fence, event: 'failed', reason });
    from.voteSettled({ fence, outcome: 'refused', reason });
  }

  /** Reports that an output has to wait for room. `now` is monotonic, in ms. */
  lacking({ job, index, fence, output }: OutputOffer, now: number): void {
    const { log, unstoredOutputs } = this.#services;
    if (unstoredOutputs !== undefined) evictOldest(unstoredOutputs.set(job, { bytes: output.size, at: now }), MAX_TRACKED_JOBS);
    this.#owner.outputWaits(fence);
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const problem = `the coordinator's disk has no room for an output of ${sizeText(output.size)}`;
    log.warn({ job, shard: index, bytes: output.size }, `disk full: ${problem}`);
    this.#owner.warn(`shard ${index} had to wait: ${problem}. Its device keeps the output until an admin frees space`);
  }
}
