import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import { keyOfScope } from '#contract/pools/pool-rules.ts';
import type { MemoryClaimant } from '#actors/services/scheduling/memory-rule.ts';

import { FairQueue } from './fair-queue.ts';
import type { Acquirer } from './model-pool.protocol.ts';
import { type SlotHolder, runningByBatch, runningByKey } from './model-pool.state.ts';

/** The capacity of each queue. When it is full, the key with the most queued requests gets BUSY. */
const MAX_WAITING = 4_096;
/** A later piece of a request lets its key's new requests go first for this long. Without a limit, they could starve it. */
const LATER_PIECE_DELAY_MS = 10_000;

export type QueuedRequest = Acquirer & { readonly since: number; readonly kind: string };

/** True for batches and other low-priority requests. */
export const canWait = ({ priority = 0 }: Pick<Acquirer, 'priority'>): boolean => priority < 0;

export const claimantOf = (request: Acquirer): MemoryClaimant => (canWait(request) ? 'batch' : 'request');

/** Requests of one kind may use the same devices. */
export function kindOf(request: Acquirer): string {
  const { exclude, notAvoided = false, images = false, scope, piece } = request;
  return `${exclude.join()} ${notAvoided} ${images} ${canWait(request)} ${!piece} ${keyOfScope(scope)} ${JSON.stringify(scope.limits)}`;
}

/** The batch with the fewest slots goes first, and among equals the shortest, such as a trial. */
function byBatch(requests: Iterable<QueuedRequest>, runs: ReturnType<typeof runningByBatch>): QueuedRequest[] {
  return [...requests].sort(
    ({ lane: a }, { lane: b }) => runs(a?.batch.id) - runs(b?.batch.id) || (a?.batch.lines ?? 0) - (b?.batch.lines ?? 0),
  );
}

/**
 * The requests that wait for a slot. Low-priority requests have a second queue, which is served after the first. Each queue is fair between
 * API keys and counts usage separately, so a night of batches does not delay a key's interactive requests in the morning.
 * Tasks that need only the vocabulary have slots and a queue of their own.
 */
export class RequestQueues {
  readonly #normal = new FairQueue<QueuedRequest>();
  readonly #lowPriority = new FairQueue<QueuedRequest>();
  readonly #vocabulary = new FairQueue<QueuedRequest>();
  readonly #all = [this.#vocabulary, this.#normal, this.#lowPriority];

  get size(): number {
    return this.#all.reduce((sum, { size }) => sum + size, 0);
  }

  get items(): QueuedRequest[] {
    return this.#all.flatMap(({ items }) => items);
  }

  of(isLowPriority: boolean): FairQueue<QueuedRequest> {
    return isLowPriority ? this.#lowPriority : this.#normal;
  }

  queueFor(request: Acquirer): FairQueue<QueuedRequest> {
    return request.usesVocabulary === true ? this.#vocabulary : this.of(canWait(request));
  }

  /** Returns the request that a full queue drops, which may be the given one. */
  push(request: QueuedRequest): QueuedRequest | undefined {
    const queue = this.queueFor(request);
    const dropped = queue.size < MAX_WAITING ? undefined : (queue.dropFor(request.key) ?? request);
    const at = request.since + (request.piece?.isFirst === false ? LATER_PIECE_DELAY_MS : 0);
    if (dropped !== request) queue.push(request.key, request, request.priority, at);
    return dropped;
  }

  take(request: QueuedRequest): void {
    this.queueFor(request).take(request.key, request);
  }

  /** False if the generation has no request here. */
  remove(owner: GenerationRef): boolean {
    return this.#all.some((queue) => queue.remove((request) => request.owner === owner));
  }

  drain(): QueuedRequest[] {
    return this.#all.flatMap((queue) => queue.drain());
  }

  /** Yields each key's first request and, with `withOthers`, its later requests that exclude different devices. */
  *inOrder(running: ReadonlyMap<GenerationRef, SlotHolder>, withOthers: boolean): Generator<QueuedRequest> {
    for (const queue of this.#all.filter(({ size }) => size > 0)) {
      for (const key of queue.keys(runningByKey(running.values(), queue === this.#lowPriority))) {
        const tried = new Set<string>();
        const items = queue.itemsOf(key);
        for (const next of queue === this.#lowPriority ? byBatch(items, runningByBatch(running.values(), key)) : items) {
          if (!tried.has(next.kind)) yield next;
          if (!withOthers) break;
          tried.add(next.kind);
        }
      }
    }
  }
}
