import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { PromptChain } from '#actors/generation/prompt-chain.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

import type { FairQueue } from './fair-queue.ts';
import type { ServingDevice } from './model-pool.protocol.ts';
import type { WarmPrompts } from './warm-prompts.ts';

/**
 * The state of a replica, as needed to choose among the replicas of a model.
 *
 *   offered ──asked for──▶ loading ──▶ ready ⇄ busy(active > 0) ──▶ unloaded (= offered)
 *   (a device without the file) ──asked for──▶ downloading ──▶ loading
 *   downloading, loading ──▶ failed ──after RETRY_MS──▶ tried again
 */
export interface Replica {
  readonly device: string;
  state: 'offered' | 'downloading' | 'loading' | 'ready' | 'failed';
  memoryBytes: number;
  /** The GPU engine that runs the replica. Null if it runs on the CPU or is not loaded. */
  engine: ModelEngine | null;
  active: number;
  failedAt: number;
  /** The delay before a failed replica is tried again. */
  retryMs: number;
  /** The number of concurrent completions. */
  capacity: number;
  draining: boolean;
  /** Its machine is in use, hot or on battery, so the replica serves only when no other replica can. */
  avoided: boolean;
  /** The replica is surplus, and is unloaded as soon as it is idle. */
  retiring: boolean;
  /** The replica gives way to other work: it takes no request, and is unloaded after its last one. */
  isYielding?: boolean;
  isDisconnected?: boolean;
  reason: string;
}

/** The measured time of a usual request. */
export type UsualMs = (replica: Replica) => number | undefined;

/** A replica that failed to load is not tried again before this many milliseconds. */
export const RETRY_MS = 30_000;

/** The cost of each completion that already runs on a replica, in prompt blocks (128 characters): sharing a batch slows a request too. */
const BLOCKS_PER_GENERATION = 2;
/** The extra cost of a CPU replica, in prompt blocks: it is chosen only when the GPU replicas have this much more to do. */
const CPU_PENALTY_BLOCKS = 8 * BLOCKS_PER_GENERATION;
/** A cost that exceeds any saving from a cached prompt. */
const LAST_RESORT_COST = 1e9;

/**
 * The ready replica with the lowest cost for a prompt: the blocks to compute, the cached blocks to evict, and its running completions. Ties
 * go to the most empty sequences, then the lower device id. Full replicas are skipped.
 *
 * @param expectedMs replaces that cost once speeds are measured
 */
export function bestFor<R extends Replica & { readonly warm: WarmPrompts }>(
  prompt: PromptChain,
  replicas: Iterable<R>,
  exclude: readonly string[],
  expectedMs?: (replica: R) => number,
): R | undefined {
  let best: { readonly replica: R; readonly cost: number } | undefined;
  for (const r of replicas) {
    if (r.state !== 'ready' || r.draining || r.isYielding === true || r.active >= r.capacity || exclude.includes(r.device)) continue;
    const time = expectedMs?.(r) ?? (r.engine === null ? CPU_PENALTY_BLOCKS : 0) + r.active * BLOCKS_PER_GENERATION + r.warm.cost(prompt);
    const cost = (isLastResort(r) ? LAST_RESORT_COST : 0) + time;
    const equal = best !== undefined && cost === best.cost;
    const winsTie = best !== undefined && (r.warm.cold - best.replica.warm.cold || (r.device < best.replica.device ? 1 : -1)) > 0;
    if (best === undefined || cost < best.cost || (equal && winsTie)) best = { replica: r, cost };
  }
  return best?.replica;
}

export function isLastResort({ avoided, retiring, isDisconnected = false }: Replica): boolean {
  return avoided || retiring || isDisconnected;
}

/** Whether the replica may be loaded now. */
export function mayLoad(r: Replica, now: number): boolean {
  return !r.draining && (r.state === 'offered' || (r.state === 'failed' && now >= retryAt(r)));
}

/**
 * The replica to load next when none is ready: one that is untried or failed long ago. Prefers a device that accepts load, then one whose
 * GPUs can hold the model, then the one that was fastest.
 */
export function loadable<R extends Replica>(
  replicas: Iterable<R>,
  now: number,
  gpusHold: (device: string) => boolean = () => false,
  usualMs: UsualMs = () => undefined,
): R | undefined {
  const candidates = [...replicas].filter((r) => mayLoad(r, now));
  const rank = (r: R): number => (r.avoided ? 2 : 0) + (gpusHold(r.device) ? 0 : 1);
  return candidates.sort((a, b) => rank(a) - rank(b) || (usualMs(a) ?? 0) - (usualMs(b) ?? 0) || (a.device < b.device ? -1 : 1))[0];
}

/** The assignable replica to unload first when there are too many: a last-resort replica, then the slowest, then the least busy. */
export function retired<R extends Replica>(replicas: Iterable<R>, usualMs: UsualMs): R | undefined {
  const ready = [...replicas].filter((r) => !r.retiring);
  if (ready.length < 2) return undefined;
  const slowness = (r: R): number => usualMs(r) ?? (r.engine === null ? LAST_RESORT_COST : 0);
  return ready.sort(
    (a, b) => Number(b.avoided) - Number(a.avoided) || slowness(b) - slowness(a) || a.active - b.active || (a.device < b.device ? 1 : -1),
  )[0];
}

/** When a failed replica may be tried again. */
export function retryAt(replica: Replica): number {
  return replica.failedAt + replica.retryMs;
}

/** A device that could be given the file. */
export type CandidateDevice = Pick<ServingDevice, 'device' | 'memoryBytes' | 'gpuBytes' | 'offloadBytes' | 'draining' | 'avoided'>;

/**
 * Prefers a device whose GPUs hold the model, then one whose GPUs hold a part, then one whose main memory does. Within a group, the most
 * memory wins, then the lower id. Avoided devices are a last resort, and draining devices are never chosen.
 */
export function bestCandidate<C extends CandidateDevice>(candidates: readonly C[], needsBytes: number): C | undefined {
  for (const avoided of [false, true]) {
    for (const memory of ['gpuBytes', 'offloadBytes', 'memoryBytes'] as const) {
      const holding = candidates.filter((c) => !c.draining && c.avoided === avoided && (c[memory] ?? -1) >= needsBytes);
      const [best] = holding.sort((a, b) => (b[memory] ?? 0) - (a[memory] ?? 0) || (a.device < b.device ? -1 : 1));
      if (best !== undefined) return best;
    }
  }
  return undefined;
}

/** A generation that holds a slot. */
export interface SlotHolder {
  readonly owner: GenerationRef;
  readonly key: string;
  readonly batch?: string | undefined;
  readonly device: string;
  /** The request has low priority, so any normal request preempts it. */
  readonly canWait: boolean;
  /** The request is a piece of a large task. */
  readonly isPiece?: boolean;
  /** The request was asked to give the slot up. */
  leaving: boolean;
  /** The request was asked to give the slot up, but cannot move. */
  stays: boolean;
}

/** The running completions per key, counting either the low-priority ones (`canWait`) or the normal ones. */
export function runningByKey(active: Iterable<SlotHolder>, canWait: boolean): Map<string, number> {
  const counts = new Map<string, number>();
  for (const a of active) if (a.canWait === canWait) counts.set(a.key, (counts.get(a.key) ?? 0) + 1);
  return counts;
}

/** A key's running low-priority completions per batch. Those of no batch count as one more batch. */
export function runningByBatch(active: Iterable<SlotHolder>, key: string): (batch: string | undefined) => number {
  const counts = new Map<string | undefined, number>();
  for (const a of active) if (a.canWait && a.key === key) counts.set(a.batch, (counts.get(a.batch) ?? 0) + 1);
  return (batch) => counts.get(batch) ?? 0;
}

/**
 * Chooses the slot that a waiting key may preempt, one at a time. A normal request takes the slot of the newest low-priority generation. At
 * equal priority it takes the newest generation of the key that runs most, if that key would still run as many as the waiting key
 * afterwards; or if the waiting key runs nothing, and the other key has used more tokens and has requests queued.
 */
export function slotToPreempt({
  key,
  canWait,
  exclude,
  queue,
  active,
}: {
  readonly key: string;
  readonly canWait: boolean;
  readonly exclude: readonly string[];
  readonly queue: Pick<FairQueue<unknown>, 'served' | 'waiting'>;
  readonly active: readonly SlotHolder[];
}): SlotHolder | undefined {
  if (active.some((a) => a.leaving)) return undefined;
  const isPreemptible = (a: SlotHolder): boolean => !a.stays && !exclude.includes(a.device);
  const yielding = canWait ? undefined : active.findLast((a) => a.canWait && isPreemptible(a));
  if (yielding !== undefined) return yielding;
  const counts = runningByKey(active, canWait);
  const ownRunning = counts.get(key) ?? 0;
  const [heaviest] = [...counts].sort((a, b) => b[1] - a[1]);
  if (heaviest === undefined || heaviest[0] === key) return undefined;
  const [heaviestKey, runs] = heaviest;
  const evensOut = ownRunning + 1 < runs;
  const isOwed = ownRunning === 0 && queue.waiting(heaviestKey) > 0 && queue.served(key) < queue.served(heaviestKey);
  if (!evensOut && !isOwed) return undefined;
  return active.findLast((a) => a.canWait === canWait && a.key === heaviestKey && isPreemptible(a));
}
