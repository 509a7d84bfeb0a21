import type { QuorumRef } from '#actors/quorum/quorum.protocol.ts';
import type { JobInputs } from '#actors/quorum/shard-claims.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import type { JobRecord } from '../job-record.ts';
import type { JobServices } from '../job.store.ts';
import { MergeInput } from '../attempts/merge-input.ts';

/** The number of shards whose results are read at once. */
const WINDOW = 20_000;

/** Applies the outcomes of shards to the job's record, and keeps the input of its merge shard. */
export class JobResults {
  readonly mergeInput: MergeInput;
  /** What the QuorumActor knows of the job's inputs. */
  inputs: JobInputs;
  readonly #job: JobRecord;

  private constructor(job: JobRecord, mergeInput: MergeInput) {
    this.#job = job;
    this.mergeInput = mergeInput;
    this.inputs = { spec: job.row.spec, mergeDigest: mergeInput.digest };
  }

  static async read(services: JobServices, job: JobRecord): Promise<JobResults> {
    const mergeInput = new MergeInput(job.row.spec);
    const count = job.row.spec.merge && job.shards.settled > 0 ? job.shards.states.length : 0;
    for (let from = 0; from < count; from += WINDOW) {
      const shards = await services.retrying(() => services.store.shardsOf(job.row.id, { from, to: from + WINDOW }));
      for (const { index, output } of shards) if (output !== null) mergeInput.accepted(index, output);
    }
    return new JobResults(job, mergeInput);
  }

  accepted(index: number, output: ObjectRef): void {
    this.mergeInput.accepted(index, output);
    this.#close(index, 'provisional');
  }

  failed(index: number): void {
    this.#close(index, 'failed');
  }

  withdrawn(index: number): void {
    this.mergeInput.takenBack(index);
    this.#job.shards.set(index, 'voting');
  }

  /** Tells the QuorumActor if the spec or the input of the merge shard has changed. */
  announce(quorum: QuorumRef): void {
    const { spec } = this.#job.row;
    const mergeDigest = this.mergeInput.digest;
    if (this.inputs.spec === spec && this.inputs.mergeDigest === mergeDigest) return;
    this.inputs = { spec, mergeDigest };
    quorum.inputs(this.inputs);
  }

  #close(index: number, state: 'provisional' | 'failed'): void {
    this.#job.shards.set(index, state);
    this.#job.progress.forget(index);
  }
}
