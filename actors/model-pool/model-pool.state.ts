import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { PromptChain } from '#actors/generation/prompt-chain.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

import type { FairQueue } from './fair-queue.ts';
import type { WarmPrompts } from './warm-prompts.ts';

/**
 * Replicas of one model, as far as choosing one goes.
 *
 *   offered ──asked for──▶ loading ──▶ ready ⇄ busy(active > 0) ──▶ unloaded (= offered)
 *   (a device without the file) ──asked for──▶ downloading ──▶ loading
 *   downloading, loading ──▶ failed ──after RETRY_MS──▶ tried again
 */
export interface Replica {
  readonly device: string;
  state: 'offered' | 'downloading' | 'loading' | 'ready' | 'failed';
  memoryBytes: number;
  /** What computes it on GPUs; null: a processor does, or nothing yet. */
  engine: ModelEngine | null;
  active: number;
  failedAt: number;
  /** A failed one is tried again after so many milliseconds. */
  retryMs: number;
  /** Generations at once. */
  capacity: number;
  draining: boolean;
  /** It serves only when no other replica can. */
  avoided: boolean;
  /** There are more replicas than are needed: it goes as soon as nothing runs on it. */
  retiring: boolean;
  reason: string;
}

/** A replica that failed to load is not tried again before this many milliseconds. */
export const RETRY_MS = 30_000;

/** A replica with generations beside it must know so many blocks more of a prompt to be chosen all the same: what waits in a batch costs too. */
const BLOCKS_PER_GENERATION = 2;
/** A processor is so much slower than a GPU that it is asked only once so many blocks wait there. */
const BLOCKS_OF_PROCESSOR = 8 * BLOCKS_PER_GENERATION;
/** More than any prompt can save. */
const LAST_RESORT = 1e9;

/**
 * The ready replica that has least to do for a prompt: what it would have to compute of it, now or again for others later, and what it
 * computes already. Among equals the one with most empty sequences, then the lower device id. Replicas that are full are not asked: a copy elsewhere is better than to wait.
 */
export function bestFor<R extends Replica & { readonly warm: WarmPrompts }>(
  prompt: PromptChain,
  replicas: Iterable<R>,
  exclude: readonly string[],
): R | undefined {
  let best: { readonly replica: R; readonly cost: number } | undefined;
  for (const r of replicas) {
    if (r.state !== 'ready' || r.draining || r.active >= r.capacity || exclude.includes(r.device)) continue;
    const slower = (r.avoided || r.retiring ? LAST_RESORT : 0) + (r.engine === null ? BLOCKS_OF_PROCESSOR : 0);
    const cost = slower + r.active * BLOCKS_PER_GENERATION + r.warm.cost(prompt);
    const equal = best !== undefined && cost === best.cost;
    const colder = best !== undefined && (r.warm.cold - best.replica.warm.cold || (r.device < best.replica.device ? 1 : -1)) > 0;
    if (best === undefined || cost < best.cost || (equal && colder)) best = { replica: r, cost };
  }
  return best?.replica;
}

/** Whether it can be told to load now. */
export function mayLoad(r: Replica, now: number): boolean {
  return !r.draining && (r.state === 'offered' || (r.state === 'failed' && now >= retryAt(r)));
}

/**
 * The replica to load next when none is ready: one that is untried or failed long ago. Prefers a device that accepts load, then one whose
 * GPUs can hold the model.
 */
export function loadable<R extends Replica>(
  replicas: Iterable<R>,
  now: number,
  gpusHold: (device: string) => boolean = () => false,
): R | undefined {
  const may = [...replicas].filter((r) => mayLoad(r, now));
  const last = (r: R): number => (r.avoided ? 2 : 0) + (gpusHold(r.device) ? 0 : 1);
  return may.sort((a, b) => last(a) - last(b) || (a.device < b.device ? -1 : 1))[0];
}

/** The assignable replica to unload first when there are too many: a last-resort replica, then the least busy one. */
export function retired<R extends Replica>(replicas: Iterable<R>): R | undefined {
  const ready = [...replicas].filter((r) => !r.retiring);
  if (ready.length < 2) return undefined;
  return ready.sort((a, b) => Number(b.avoided) - Number(a.avoided) || a.active - b.active || (a.device < b.device ? 1 : -1))[0];
}

/** When a failed replica may be tried again. */
export function retryAt(replica: Replica): number {
  return replica.failedAt + replica.retryMs;
}

/** A device that could be given the file. */
export interface Candidate {
  readonly device: string;
  readonly memoryBytes: number;
  /** Of its GPUs together. */
  readonly gpuBytes: number;
  readonly offloadBytes?: number;
  readonly draining: boolean;
  readonly avoided: boolean;
}

/**
 * The device whose GPUs hold the model, or else a part of it, or else whose main memory does; the one with most of it, the lower id among equals. One that wants
 * quiet only when no other can have it, and none that is drained.
 */
export function bestCandidate<C extends Candidate>(candidates: readonly C[], needsBytes: number): C | undefined {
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
export interface Active {
  readonly owner: GenerationRef;
  readonly key: string;
  readonly device: string;
  /** Any request that cannot wait preempts it. */
  readonly canWait: boolean;
  /** It was asked to give the slot up. */
  leaving: boolean;
  /** It was, and cannot. */
  stays: boolean;
}

/** How many each key runs, of those that can wait or of the others. */
export function runningByKey(active: Iterable<Active>, canWait: boolean): Map<string, number> {
  const counts = new Map<string, number>();
  for (const a of active) if (a.canWait === canWait) counts.set(a.key, (counts.get(a.key) ?? 0) + 1);
  return counts;
}

/**
 * Chooses the slot that a waiting key may preempt. A request that cannot wait takes the slot of the newest generation that can. Among
 * equals it takes the newest generation of the key that runs most, if that key would still run as many as the waiting one afterwards; or,
 * for a key that runs nothing, of a key that has used more tokens and has more waiting. One at a time.
 */
export function victimOf({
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
  readonly active: readonly Active[];
}): Active | undefined {
  if (active.some((a) => a.leaving)) return undefined;
  const mayGo = (a: Active): boolean => !a.stays && !exclude.includes(a.device);
  const yielding = canWait ? undefined : active.findLast((a) => a.canWait && mayGo(a));
  if (yielding !== undefined) return yielding;
  const counts = runningByKey(active, canWait);
  const mine = counts.get(key) ?? 0;
  const [most] = [...counts].sort((a, b) => b[1] - a[1]);
  if (most === undefined || most[0] === key) return undefined;
  const [hog, runs] = most;
  const shares = mine + 1 < runs;
  const turns = mine === 0 && queue.waiting(hog) > 0 && queue.served(key) < queue.served(hog);
  if (!shares && !turns) return undefined;
  return active.findLast((a) => a.canWait === canWait && a.key === hog && mayGo(a));
}
