import type { Acquirer, RequestScope, ServingDevice, Unserved } from './model-pool.protocol.ts';
import type { PoolParts } from './pool-parts.ts';
import { type ReplicaEntry, isLoadPending } from './replica-entry.ts';
import { canWait, claimantOf, type QueuedRequest } from './request-queues.ts';

/**
 * How long a request waits for a machine that could serve it later. The longest wait ends before the generation's own timeout and that of
 * Node's `fetch`, so that the client gets the reason. The wait for a machine's user to leave is short, because that rarely happens soon.
 */
const WAITS_MS = { memory: 290_000, heat: 290_000, user: 30_000 };
type WaitReason = keyof typeof WAITS_MS;

/** A load that waits for memory interrupts other work, so it is started on one more machine only after this time. */
const NEXT_MACHINE_MS = 5_000;
/** A request that is queued for this long counts as overflow: autoscale.ts would have added a replica by then if a machine had room. */
const OVERFLOW_MS = 10_000;
const REFUSAL_REPORT_WINDOW_MS = 60_000;
const MAX_RECORDED_REFUSALS = 4_096;

/**
 * The requests for which no machine has the model or can load it now. Such a request waits for memory, for a machine to cool down, or for
 * a machine's user. These fields say what it waits for:
 *
 *   `claimant` of a replica   the work that its load is for: a request, or a batch, which displaces less
 *   `hold` of a replica       what occupies its memory: `turn` is another model that will be unloaded soon, and `other` anything else
 *   `bar` of a device         the limit of its user that forbids loading a model now, such as `--metered`
 */
export class MachineWaits {
  readonly #parts: PoolParts;
  readonly #refused: { readonly scope: RequestScope; readonly at: number }[] = [];

  constructor(parts: PoolParts) {
    this.#parts = parts;
  }

  /** What the request can wait for. Null if there is nothing, or if its time is up. */
  waitReasonOf(request: QueuedRequest, exclude: readonly string[], splitLacksMemory: boolean): WaitReason | null {
    const { context, hosts, replicas } = this.#parts;
    const { scope, since, notAvoided = false } = request;
    const isPausedOrLimited = (one: ServingDevice): boolean =>
      (one.isPaused === true || one.bar !== undefined) &&
      !exclude.includes(one.device) &&
      hosts.permits(one.device) &&
      hosts.mayHave(one.device, scope) &&
      (replicas.wholeAt(one.device)?.hasFile === true || hosts.canHold({ ...one, draining: false }));
    // A completion that only prefers another machine displaces nothing.
    const lackingMemory = notAvoided ? [] : replicas.lackingMemory(exclude);
    const waitReason = lackingMemory.length > 0 || splitLacksMemory ? 'memory' : replicas.coolsDown(exclude, scope) ? 'heat' : 'user';
    if (waitReason === 'user' && ![...hosts.serving.values()].some(isPausedOrLimited)) return null;
    // Until its model's residency ended, the request was waiting for a slot.
    return context.clock.now() - Math.max(since, ...lackingMemory.map(({ usedAt }) => usedAt)) < WAITS_MS[waitReason] ? waitReason : null;
  }

  /** Repeats the load on a machine that has refused it for lack of memory. This time the load waits there until the memory is free. */
  claimMemory(request: Acquirer, exclude: readonly string[]): void {
    const { context, replicas } = this.#parts;
    const lackingMemory = replicas.lackingMemory(exclude);
    const waiting = lackingMemory.filter(isLoadPending);
    const urgency = { claimant: claimantOf(request), waits: true };
    for (const entry of waiting) if (entry.claimant === 'batch' && !canWait(request)) replicas.load(entry, urgency);
    if (waiting.some(({ loadingAt }) => context.clock.now() - loadingAt < NEXT_MACHINE_MS)) return;
    // A machine whose other model will be unloaded soon comes first.
    const rank = ({ hold, avoided }: ReplicaEntry): number => (hold === 'turn' ? 0 : 2) + Number(avoided);
    const [next] = lackingMemory.filter(({ state }) => state === 'failed').sort((a, b) => rank(a) - rank(b));
    if (next !== undefined) replicas.load(next, urgency);
  }

  lacksMemory(device: string, why: Pick<ReplicaEntry, 'reason' | 'hold'>): void {
    const entry = this.#parts.replicas.wholeAt(device);
    if (entry?.state === 'loading') Object.assign(entry, why);
  }

  /** Cancels the waiting loads whose requests have left, or have found another machine. */
  dropClaims(): void {
    const { replicas } = this.#parts;
    const waiting = replicas.all.filter((entry) => entry.hold !== undefined && isLoadPending(entry));
    const lacking = waiting.length === 0 ? [] : this.#unservedGroups();
    for (const entry of waiting)
      if (!lacking.some(({ first, exclude }) => claimantOf(first) === entry.claimant && !exclude.includes(entry.device)))
        replicas.release(entry);
  }

  refused({ scope }: Acquirer): void {
    if (this.#refused.push({ scope, at: this.#parts.context.clock.now() }) > MAX_RECORDED_REFUSALS) this.#refused.shift();
  }

  get report(): Unserved[] {
    const { context, replicas, splits, servers } = this.#parts;
    const counts = [
      ...this.#unservedGroups().map(({ first: { scope }, count }) => ({ scope, waiting: count })),
      ...this.#refused.flatMap(({ scope, at }) => (context.clock.now() - at < REFUSAL_REPORT_WINDOW_MS ? { scope, waiting: 0 } : [])),
    ];
    const byScope = new Map<string, Unserved>();
    for (const { scope, waiting } of counts) {
      const key = JSON.stringify(scope);
      const sum = byScope.get(key) ?? {
        scope,
        waiting: 0,
        refused: 0,
        reason: (servers?.whyNot(scope) ?? replicas.whyNot({ scope }, splits.whyNot())).message,
      };
      byScope.set(key, { ...sum, waiting: sum.waiting + waiting, refused: sum.refused + Number(waiting === 0) });
    }
    return [...byScope.values()];
  }

  get overflow(): Pick<Unserved, 'scope' | 'waiting'>[] {
    const { context, replicas, queues } = this.#parts;
    const late = queues.items.filter(({ since, readyOnly }) => readyOnly !== true && context.clock.now() - since >= OVERFLOW_MS);
    return [...Map.groupBy(late, ({ kind }) => kind).values()].flatMap(({ 0: first, length: waiting }) =>
      first && replicas.awaited.length === 0 && replicas.hasAssignable(replicas.excludedFor(first)) ? { scope: first.scope, waiting } : [],
    );
  }

  /** The queued requests that no replica serves or will serve soon, in groups of equal ones. */
  #unservedGroups(): { readonly first: QueuedRequest; readonly exclude: readonly string[]; readonly count: number }[] {
    const { replicas, queues } = this.#parts;
    return [...Map.groupBy(queues.items, ({ kind }) => kind).values()].flatMap(({ 0: first, length: count }) => {
      if (first === undefined) return [];
      const exclude = replicas.excludedFor(first);
      // A load that the device has not confirmed may still be refused.
      const isLoading = replicas.all.some((r) => r.isStarted === true && isLoadPending(r) && !exclude.includes(r.device));
      return isLoading || replicas.hasAssignable(exclude) ? [] : { first, exclude, count };
    });
  }
}
