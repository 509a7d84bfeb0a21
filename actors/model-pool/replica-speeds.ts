import type { Acquirer, AttemptTiming } from './model-pool.protocol.ts';
import type { Replica } from './model-pool.state.ts';
import type { WarmPrompts } from './warm-prompts.ts';

/** The decaying sums of one replica's measurements. `blocks` counts the prompt blocks that it has computed. */
interface TimingSums extends AttemptTiming {
  readonly blocks: number;
  /** The pool's total number of measurements, and the time, at this replica's last measurement. */
  readonly count: number;
  readonly at: number;
}

type RequestSize = Pick<Acquirer, 'prompt' | 'maxTokens' | 'taskTokens'>;
type ReplicaWithCache = Replica & { readonly warm: WarmPrompts };

const TOKENS_PER_BLOCK = 32;
/** Replicas within this factor of the fastest count as equally fast, so that noise does not separate a chat from its cache. */
const NOISE_FACTOR = 1.25;
/** How many times slower than a GPU an unmeasured CPU is assumed to be. */
const CPU_SLOWDOWN = 8;
/** A replica that takes n times as long is tried again after 10 n requests, which adds a tenth to their mean time. */
const REQUESTS_PER_RETRY = 10;
const MAX_REQUESTS_UNTIL_RETRY = 100;
const RECENT_MS = 15 * 60_000;

/** How much longer a completion takes beside others. A GPU computes a batch almost as quickly as one token. */
export function concurrencySlowdown({ engine }: Pick<Replica, 'engine'>, others: number): number {
  return 1 + others * (engine === null ? 0.5 : 0.1);
}

/** The prompt blocks to compute on a replica. The last, partial block is never cached. */
export function blocksOf({ taskTokens = 0 }: RequestSize, uncached: number): number {
  return 1 + uncached + taskTokens / TOKENS_PER_BLOCK;
}

/** Predicts the time of a request on each replica from the coordinator's own measurements. */
export class ReplicaSpeeds {
  readonly #sums = new WeakMap<Replica, TimingSums>();
  #usual = { blocks: 1, tokens: 0 };
  #count = 0;

  /** @param others the number of other completions on the replica meanwhile */
  add(replica: Replica, { readMs, writeMs, tokens }: AttemptTiming, blocks: number, others: number, at: number): void {
    const known = this.#sums.get(replica);
    const decayed = (key: keyof TimingSums): number =>
      known === undefined || this.#count - known.count >= REQUESTS_PER_RETRY ? 0 : known[key] / 2;
    const slowdown = concurrencySlowdown(replica, others);
    const times = { readMs: decayed('readMs') + readMs / slowdown, writeMs: decayed('writeMs') + writeMs / slowdown };
    this.#sums.set(replica, { ...times, blocks: decayed('blocks') + blocks, tokens: decayed('tokens') + tokens, count: ++this.#count, at });
    const mean = (before: number, next: number): number => before + (next - before) / Math.min(this.#count, 10);
    this.#usual = { blocks: mean(this.#usual.blocks, blocks), tokens: mean(this.#usual.tokens, tokens) };
  }

  /** The time of a usual request that runs alone. Undefined if the replica was not measured. */
  usualMs(replica: Replica): number | undefined {
    const sums = this.#sums.get(replica);
    return sums && timeOf(sums, this.#usual.blocks, this.#usual.tokens);
  }

  /** The time of a standard request (4 blocks, 100 tokens) by device, for other coordinators. They retry a replica that is not listed. */
  recent(replicas: readonly Replica[], now: number): Map<string, number> {
    const times = new Map<string, number>();
    for (const replica of replicas) {
      const sums = this.#sums.get(replica);
      if (sums !== undefined && now - sums.at < RECENT_MS) times.set(replica.device, timeOf(sums, 4, 100));
    }
    return times;
  }

  isFaster(one: Replica, other: Replica): boolean {
    return (this.usualMs(one) ?? Infinity) * NOISE_FACTOR < (this.usualMs(other) ?? 0);
  }

  /** Returns the request's expected ms on a replica, beside a number of others. Undefined until one of the replicas is measured. */
  forecast(
    request: RequestSize,
    replicas: readonly ReplicaWithCache[],
  ): ((replica: ReplicaWithCache, others?: number) => number) | undefined {
    const leastMs = Math.min(...replicas.map((replica) => this.usualMs(replica) ?? Infinity));
    const fastest = replicas.find((replica) => this.usualMs(replica) === leastMs);
    const best = fastest && this.#sums.get(fastest);
    if (fastest === undefined || best === undefined || leastMs === 0) return undefined;
    const tokens = Math.min(request.maxTokens ?? 0, this.#usual.tokens);
    return (replica, others = replica.active) => {
      const own = this.#sums.get(replica);
      const assumed = replica.engine === null && fastest.engine !== null ? CPU_SLOWDOWN : 1;
      const ratio = (this.usualMs(replica) ?? assumed * leastMs) / leastMs;
      const blocks = blocksOf(request, replica.warm.cost(request.prompt ?? []));
      const onFastest = timeOf(best, blocks, tokens);
      const needsMeasuring =
        ratio > NOISE_FACTOR
          ? this.#count - (own?.count ?? 0) >= Math.min(REQUESTS_PER_RETRY * ratio, MAX_REQUESTS_UNTIL_RETRY)
          : own === undefined;
      // Only a request can show that a replica has become faster, so a low forecast sends it one.
      if (needsMeasuring && others === 0) return onFastest / 2;
      return (
        concurrencySlowdown(replica, others) * (ratio <= NOISE_FACTOR ? onFastest : own ? timeOf(own, blocks, tokens) : ratio * onFastest)
      );
    };
  }
}

function timeOf(sums: TimingSums, blocks: number, tokens: number): number {
  return (blocks * sums.readMs) / sums.blocks + (sums.tokens === 0 ? 0 : (tokens * sums.writeMs) / sums.tokens);
}
