import { mapShardCount, type JobSpec } from '#contract/jobs/job-spec.ts';

import type { SignedContext } from './vote-checks.ts';

/** Pure functions of a job's spec. */
export interface ClaimRules {
  readonly moduleOf: (spec: JobSpec, index: number) => string;
  readonly mapInputDigest: (spec: JobSpec, index: number) => string;
}

/** What the votes on a job's inputs depend on. The JobActor sends it again when it changes. */
export interface JobInputs {
  /** The spec changes once if the job works on the outputs of another job. */
  readonly spec: JobSpec;
  /** The input digest of the merge shard. Undefined while a map shard has no accepted result. */
  readonly mergeDigest: string | undefined;
}

/** What a vote on each shard must sign: the module and the input digest. */
export class ShardClaims {
  inputs: JobInputs;
  /** For a job whose client appends shards: the input digests of the shards that may still get votes. */
  readonly appended = new Map<number, string>();
  readonly #rules: ClaimRules;

  constructor(rules: ClaimRules, inputs: JobInputs) {
    this.#rules = rules;
    this.inputs = inputs;
  }

  of(index: number): SignedContext {
    const { spec, mergeDigest = '' } = this.inputs;
    if (spec.open !== undefined) return { module: this.#rules.moduleOf(spec, index), inputDigest: this.appended.get(index) ?? '' };
    const inputDigest = this.#isMerge(index) ? mergeDigest : this.#rules.mapInputDigest(spec, index);
    return { module: this.#rules.moduleOf(spec, index), inputDigest };
  }

  /** Whether the input digest of one of these shards has to be read from the store first. */
  lacks(indexes: readonly number[]): boolean {
    return this.inputs.spec.open !== undefined && indexes.some((index) => !this.appended.has(index));
  }

  #isMerge(index: number): boolean {
    const { spec } = this.inputs;
    return spec.merge !== undefined && index === mapShardCount(spec);
  }
}
