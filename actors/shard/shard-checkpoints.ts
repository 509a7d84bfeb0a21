import type { CheckpointEvent } from '#actors/job/job-events.protocol.ts';
import { type Fence, fenceText } from '#contract/primitives.ts';
import type { Context } from '#runtime/actor/actor.ts';
import { isStaleEpoch } from '#store/stale-epoch.ts';

import { type CheckpointRegistry, type CheckpointScope, createCheckpointRegistry, MAX_REFUSALS } from './checkpoint-registry.ts';
import type { LiveAttempts } from './live-attempts.ts';
import type { ShardProtocol } from './shard.protocol.ts';

type JobScope = Omit<CheckpointScope, 'fence' | 'at'>;

/** The checkpoint state of each attempt. An expired attempt keeps it until its shard is accepted, because its agent may reconnect. */
export class ShardCheckpoints {
  readonly #context: Context<typeof ShardProtocol>;
  readonly #scope: JobScope;
  readonly #attempts: Pick<LiveAttempts, 'get'>;
  /** By shard and fence. */
  readonly #registries = new Map<number, Map<string, CheckpointRegistry>>();

  constructor(context: Context<typeof ShardProtocol>, scope: JobScope, attempts: Pick<LiveAttempts, 'get'>) {
    this.#context = context;
    this.#scope = scope;
    this.#attempts = attempts;
  }

  get size(): number {
    return Array.from(this.#registries.values(), (ofShard) => ofShard.size).reduce((sum, size) => sum + size, 0);
  }

  open(attempts: readonly { readonly index: number; readonly fence: Fence }[]): void {
    if (this.#scope.job.spec.checkpoint === undefined) return;
    for (const { index, fence } of attempts) {
      const key = fenceText(fence);
      const ofShard = this.#registries.get(index) ?? new Map<string, CheckpointRegistry>();
      if (!ofShard.has(key)) ofShard.set(key, createCheckpointRegistry({ ...this.#scope, fence, at: this.#context.clock.wall() }));
      this.#registries.set(index, ofShard);
    }
  }

  /** Undefined unless the attempt is live. */
  of(fence: Fence): CheckpointRegistry | undefined {
    const attempt = this.#attempts.get(fence);
    return attempt && this.#registries.get(attempt.index)?.get(fenceText(fence));
  }

  /** Calls `fail` after it has stopped an attempt that sent too many checkpoints that were refused. */
  take(event: CheckpointEvent, fail: (reason: string) => void): void {
    const { services, job, epoch } = this.#scope;
    const { index, message } = event;
    const { fence } = message;
    const registry = this.of(fence);
    if (registry === undefined) return;
    this.#context.pipe(registry.take(event, this.#context.clock.wall()), (result) => {
      if (!result.ok) {
        if (isStaleEpoch(result.error)) return this.#context.stop();
        // The attempt continues, and will send another checkpoint.
        return services.log.warn({ job: job.id, shard: index, error: result.error }, 'a checkpoint could not be stored');
      }
      if (result.value === null || this.#attempts.get(fence) === undefined) return;
      services.log.warn({ job: job.id, shard: index, device: event.device, reason: result.value }, 'a checkpoint was refused');
      if (registry.refusals < MAX_REFUSALS) return;
      event.from.stopAttempt({ partition: job.partition, epoch, fence, reason: 'superseded', failed: true });
      fail(`its agent sent ${registry.refusals} checkpoints that were refused, the last one because ${result.value}`);
    });
  }

  forget(fence: Fence): void {
    const attempt = this.#attempts.get(fence);
    if (attempt !== undefined) this.#registries.get(attempt.index)?.delete(fenceText(fence));
  }

  forgetShard(index: number): void {
    this.#registries.delete(index);
  }
}
