import type { Acquirer, ModelPoolRef } from './model-pool.protocol.ts';
import {
  acquireAny,
  avoidedOf,
  byAvailability,
  canServe,
  excludedAmong,
  hasFreeSlot,
  type ReportedPool,
  reportsOf,
} from './pool-choice.ts';
import type { PoolParts } from './pool-parts.ts';
import { canWait } from './request-queues.ts';
import type { Slots } from './slots.ts';
import type { MachineWaits } from './machine-waits.ts';

/** Passes requests to the model's pools on other coordinators, which it learns from the requests themselves. */
export class PeerPools {
  readonly #parts: PoolParts;
  readonly #slots: Slots;
  readonly #waits: MachineWaits;
  #known = new Set<ModelPoolRef>();
  #isAsking = false;

  constructor(parts: PoolParts, slots: Slots, waits: MachineWaits) {
    this.#waits = waits;
    this.#parts = parts;
    this.#slots = slots;
  }

  learn({ elsewhere = [], asked = [] }: Acquirer): void {
    for (const pool of [...elsewhere, ...asked]) if (pool !== this.#parts.context.self) this.#known.add(pool);
  }

  /** Sends the request to the first live pool. If there is none, its generation is told why it has no replica. */
  forward({ since, ...request }: Acquirer & { readonly since?: number }, pools: readonly ModelPoolRef[]): void {
    const { context, hosts, replicas, splits, servers } = this.#parts;
    const asked = [...new Set([...(request.asked ?? []), context.self])];
    const splitFailure = splits.failure ?? request.splitFailure;
    const waited = since !== undefined && { waitedMs: context.clock.now() - since };
    if (acquireAny({ ...request, ...waited, asked, splitFailure }, pools) !== undefined) return;
    // An audit, or a completion that looks for a second machine, is not reported as a request that lacks a machine.
    if (request.readyOnly !== true && request.exclude.length === 0) this.#waits.refused(request);
    const outside = hosts.outside([request.scope]);
    if (outside.length > 0) request.owner.outside(outside);
    request.owner.noReplica(servers?.whyNot(request.scope) ?? replicas.whyNot(request, splits.whyNot(splitFailure)));
  }

  /** Moves queued requests to other coordinators that have free slots, or that alone could have the model ready soon. */
  offload(): void {
    const { context, queues } = this.#parts;
    if (queues.size === 0 || this.#known.size === 0 || this.#isAsking) return;
    this.#isAsking = true;
    context.pipe(reportsOf([...this.#known]), (result) => {
      this.#isAsking = false;
      if (!result.ok) return;
      // A pool that did not reply is dropped until a request names it again.
      this.#known = new Set(result.value.map(({ pool }) => pool));
      while (this.#moveOne(result.value));
    });
  }

  #moveOne(others: readonly ReportedPool[]): boolean {
    const { context, queues } = this.#parts;
    for (const next of queues.inOrder(this.#slots.active, true)) {
      const exclude = [...excludedAmong(others, next), ...(next.notAvoided === true ? others.flatMap(avoidedOf) : [])];
      const [best, ...rest] = byAvailability(others, exclude);
      if (best === undefined || !(hasFreeSlot(best, exclude) || (this.#isStuck(next) && canServe(best, exclude)))) continue;
      queues.take(next);
      queues.of(canWait(next)).charge(next.key, 1);
      best.sent += 1;
      this.forward(next, [best.pool, ...rest.map(({ pool }) => pool), context.self]);
      return true;
    }
    return false;
  }

  /** Whether the request is waiting for a machine or its memory, or for a download that is too slow. */
  #isStuck(request: Acquirer): boolean {
    const { replicas } = this.#parts;
    const exclude = replicas.excludedFor(request);
    return request.readyOnly !== true && !replicas.hasAssignable(exclude) && !replicas.comesSoon(exclude);
  }
}
