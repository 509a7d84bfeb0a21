import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import { isVocabularyTask } from '#contract/inference/model-task.ts';
import type { AnyRef } from '#runtime/actor/ref.ts';

import type { GenerationArgs } from './generation-args.ts';
import type { GenerationRef } from './generation.protocol.ts';
import { promptChain } from './prompt-chain.ts';
import { estimateTokenCount } from './generation-work.ts';

type Acquire = Parameters<ModelPoolRef['acquire']>[0];

/** A generation's place in the queue of a model pool. */
export class ReplicaRequest {
  readonly #pool: ModelPoolRef;
  readonly #request: Omit<Acquire, 'exclude' | 'notAvoided'>;
  readonly #watch: (ref: AnyRef) => () => void;
  #queued: { readonly pool: ModelPoolRef; readonly unwatch: () => void } | null = null;
  #isForIdle = false;

  /** @param watch reports the end of a pool to the generation, and returns a function that cancels the watch */
  constructor(owner: GenerationRef, args: GenerationArgs, watch: (ref: AnyRef) => () => void) {
    const { work, usage, tenant = usage.tenant, pools, deviceLimits: limits, isProbe, job, readyOnly = false, priority = 0 } = args;
    const request = 'request' in work ? work.request : undefined;
    const prompt = request && promptChain(request, tenant);
    this.#pool = args.pool;
    const images = request && hasImages(request) && { images: true };
    const size =
      'task' in work
        ? { taskTokens: estimateTokenCount(work.task), usesVocabulary: isVocabularyTask(work.task) }
        : { maxTokens: work.request.sampling.maxTokens };
    // A request that only checks the model's availability has a queue key of its own, so it does not wait behind its API key's requests.
    const key = isProbe === true ? `probe ${usage.apiKey}` : usage.apiKey;
    const lane = args.lane && { id: args.lane.id, batch: args.lane.batch, pool: args.lane.pool };
    const place = { priority, piece: args.piece, lane, waitedMs: args.waitedMs ?? 0 };
    this.#request = { owner, key, scope: { tenant, pools, limits }, prompt, readyOnly, isProbe, job, ...place, ...size, ...images };
    this.#watch = watch;
  }

  /** The pool in whose queue the request waits, which may be on another coordinator. */
  get pool(): ModelPoolRef | undefined {
    return this.#queued?.pool;
  }

  /** Queues the request, unless it is queued already. `isForIdle` excludes machines that their users need. */
  send(exclude: string[], isForIdle: boolean, isTentative: boolean): ReturnType<ModelPoolRef['acquire']> {
    if (this.#queued !== null && this.#isForIdle === isForIdle) return 'accepted';
    this.withdraw();
    this.#isForIdle = isForIdle;
    const admission = this.#pool.acquire({ ...this.#request, exclude, notAvoided: isForIdle, ...(isTentative && { isTentative }) });
    if (admission === 'accepted') this.queuedIn(this.#pool);
    return admission;
  }

  /** Records and watches the pool in whose queue the request waits. Null: the pool has answered, or is gone. */
  queuedIn(pool: ModelPoolRef | null): void {
    this.#queued?.unwatch();
    this.#queued = pool && { pool, unwatch: this.#watch(pool) };
  }

  withdraw(): void {
    this.#queued?.pool.abandon(this.#request.owner);
    this.queuedIn(null);
  }
}
