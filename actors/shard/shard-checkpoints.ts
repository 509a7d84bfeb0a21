import { fenceText } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';

import { type CheckpointRegistry, type CheckpointScope, createCheckpointRegistry } from './checkpoint-registry.ts';
import type { LiveAttempt } from './shard.state.ts';

type Attempt = Pick<LiveAttempt, 'index' | 'fence'>;
type JobScope = Omit<CheckpointScope, 'fence' | 'at'>;

/** The checkpoint state of each attempt. An expired attempt keeps it until its shard is accepted, because its agent may reconnect. */
export class ShardCheckpoints {
  readonly #scope: JobScope;
  readonly #clock: Clock;
  /** By shard and fence. */
  readonly #registries = new Map<number, Map<string, CheckpointRegistry>>();

  constructor(scope: JobScope, clock: Clock) {
    this.#scope = scope;
    this.#clock = clock;
  }

  get size(): number {
    return Array.from(this.#registries.values(), (ofShard) => ofShard.size).reduce((sum, size) => sum + size, 0);
  }

  open(attempts: readonly Attempt[]): void {
    if (this.#scope.job.spec.checkpoint === undefined) return;
    for (const { index, fence } of attempts) {
      const key = fenceText(fence);
      const ofShard = this.#registries.get(index) ?? new Map<string, CheckpointRegistry>();
      if (!ofShard.has(key)) ofShard.set(key, createCheckpointRegistry({ ...this.#scope, fence, at: this.#clock.wall() }));
      this.#registries.set(index, ofShard);
    }
  }

  of({ index, fence }: Attempt): CheckpointRegistry | undefined {
    return this.#registries.get(index)?.get(fenceText(fence));
  }

  forget({ index, fence }: Attempt): void {
    this.#registries.get(index)?.delete(fenceText(fence));
  }

  forgetShard(index: number): void {
    this.#registries.delete(index);
  }
}
