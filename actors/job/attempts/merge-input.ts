import { mapShardCount, type JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import { inputDigest } from './attempt-spec.ts';

/**
 * The input of a job's merge shard: references to the accepted results of all map shards. It stays empty for a job without a merge step.
 */
export class MergeInput {
  readonly #spec: JobSpec;
  readonly #shards: number;
  readonly #outputs: (ObjectRef | undefined)[] = [];
  #accepted = 0;
  #digest: string | undefined;

  constructor(spec: JobSpec) {
    this.#spec = spec;
    this.#shards = spec.merge === undefined ? 0 : mapShardCount(spec);
  }

  accepted(index: number, output: ObjectRef): void {
    if (index >= this.#shards) return;
    if (this.#outputs[index] === undefined) this.#accepted += 1;
    this.#outputs[index] = output;
    this.#digest = undefined;
  }

  takenBack(index: number): void {
    if (this.#outputs[index] === undefined) return;
    this.#outputs[index] = undefined;
    this.#accepted -= 1;
    this.#digest = undefined;
  }

  /**
   * The outputs in shard order.
   *
   * @throws if one is missing, because a partial merge would pass as complete
   */
  get outputs(): readonly ObjectRef[] {
    if (!this.#isComplete) throw new Error(`the merge shard has ${this.#accepted} of the ${this.#shards} results that it reads`);
    return this.#outputs.filter((output) => output !== undefined);
  }

  /**
   * The input digest of a vote on the merge shard; undefined until it is known. It is cached, because it covers the results of all other
   * shards and any vote may name this shard.
   */
  get digest(): string | undefined {
    return this.#shards > 0 && this.#isComplete ? (this.#digest ??= inputDigest(this.#spec, this.#shards, this.outputs)) : undefined;
  }

  get #isComplete(): boolean {
    return this.#accepted === this.#shards;
  }
}
