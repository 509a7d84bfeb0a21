import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import type { Store } from '#store/store.ts';

import { KeyMeter, untilNextMonth, type LimitDecision, type LimitCost } from './key-limits.ts';

/** How often limits and usage sums are read again, and so how soon a change takes effect. */
const LIMITS_REFRESH_MS = 5_000;
const USAGE_REFRESH_MS = 60_000;

/** A request that was refused for the limits of its key. */
export class RateLimited extends GridError {
  readonly admission: LimitDecision;

  constructor(message: string, admission: LimitDecision) {
    super('BUSY', message);
    this.admission = admission;
  }
}

export interface Admitted {
  readonly headers: Readonly<Record<string, string>>;
  /** Call once, with the tokens that were actually used. */
  settle(used: number): void;
}

type Limits = Pick<Store, 'keyLimits' | 'usageSums'>;

/** Admits requests within the rate limits and the budget of their keys. */
export class AdmissionControl {
  readonly #store: Limits;
  readonly #clock: Clock;
  readonly #meters = new Map<string, { meter: KeyMeter; readAt: number; summedAt: number; month: number }>();
  /** For each key, the tokens of `reserve` that are not settled yet. */
  readonly #reserved = new Map<string, number>();

  constructor(store: Limits, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /**
   * @param estimate the tokens that the request may use; called only if the key has a token limit. Null leaves that limit to `reserve`
   * @param requests 0 to add tokens to a request that was already admitted
   * @throws RateLimited, or rejects with it
   */
  admit(by: Principal, estimate: (() => number) | null, requests: 0 | 1 = 1): Admitted | Promise<Admitted> {
    const meter = this.#cachedMeter(by.keyId);
    return meter === undefined
      ? this.#read(by.keyId).then((read) => this.#admitTo(read, estimate, requests))
      : this.#admitTo(meter, estimate, requests);
  }

  /**
   * Adds a known number of tokens to a request that was already admitted. They must fit into the budget beside the key's other reservations.
   *
   * @param wait called while the key has too few tokens left in this minute; its rejection ends the attempt
   * @throws RateLimited for the budget
   */
  async reserve(by: Principal, tokens: number, wait: () => Promise<void>): Promise<Admitted> {
    const reserved = (): number => this.#reserved.get(by.keyId) ?? 0;
    for (; ; await wait()) {
      const meter = this.#cachedMeter(by.keyId) ?? (await this.#read(by.keyId));
      try {
        const admitted = this.#take(meter, { requests: 0, tokens, budgeted: reserved() + tokens }, () => {
          this.#reserved.set(by.keyId, reserved() - tokens);
        });
        this.#reserved.set(by.keyId, reserved() + tokens);
        return admitted;
      } catch (error) {
        if (!(error instanceof RateLimited) || error.admission.limit === 'budget') throw error;
      }
    }
  }

  #admitTo(meter: KeyMeter, estimate: (() => number) | null, requests: 0 | 1): Admitted {
    return this.#take(meter, { requests, tokens: meter.limits.tokensPerMinute === null ? 0 : (estimate?.() ?? null) });
  }

  #take(meter: KeyMeter, cost: LimitCost, onSettled?: () => void): Admitted {
    const admission = meter.admit(cost, this.#clock.now(), this.#clock.wall());
    if (!admission.allowed) throw new RateLimited(messageOf(admission, meter, cost), admission);
    let settled = false;
    return {
      headers: admission.headers,
      settle(used) {
        if (settled) return;
        settled = true;
        meter.settle(cost.tokens ?? 0, used);
        onSettled?.();
      },
    };
  }

  #cachedMeter(key: string): KeyMeter | undefined {
    const known = this.#meters.get(key);
    return known !== undefined && this.#clock.now() - known.readAt < LIMITS_REFRESH_MS ? known.meter : undefined;
  }

  async #read(key: string): Promise<KeyMeter> {
    const now = this.#clock.now();
    const known = this.#meters.get(key);
    // Marked as read first, so that requests during the query use the cached limits.
    if (known !== undefined) known.readAt = now;
    const limits = await this.#store.keyLimits(key);
    const wall = this.#clock.wall();
    const month = new Date(wall).getUTCMonth();
    const stale = known === undefined || known.month !== month || now - known.summedAt >= USAGE_REFRESH_MS;
    const used = limits.monthlyTokens !== null && stale ? await this.#usedThisMonth(key, wall) : undefined;
    const entry = this.#meters.get(key) ?? { meter: new KeyMeter(limits, used ?? 0, now), readAt: now, summedAt: now, month };
    this.#meters.set(key, entry);
    if (limits.requestsPerMinute !== entry.meter.limits.requestsPerMinute || limits.tokensPerMinute !== entry.meter.limits.tokensPerMinute)
      entry.meter = new KeyMeter(limits, entry.meter.monthUsed, now);
    entry.meter.limits = limits;
    if (used === undefined) return entry.meter;
    // Local usage may not be in the stored sum yet. Usage of an earlier month is discarded.
    entry.meter.monthUsed = Math.max(entry.month === month ? entry.meter.monthUsed : 0, used);
    Object.assign(entry, { summedAt: now, month });
    return entry.meter;
  }

  async #usedThisMonth(key: string, wall: number): Promise<number> {
    const date = new Date(wall);
    const from = Date.UTC(date.getUTCFullYear(), date.getUTCMonth(), 1);
    const sums = await this.#store.usageSums({ tenant: null, apiKey: key, from, to: wall + untilNextMonth(wall) });
    return sums.reduce((total, { promptTokens, completionTokens }) => total + promptTokens + completionTokens, 0);
  }
}

function messageOf({ limit, retryAfterMs }: LimitDecision, { limits, monthUsed }: KeyMeter, { tokens, budgeted = 0 }: LimitCost): string {
  const wait = `Please try again in ${Math.max(1, Math.ceil(retryAfterMs / 1_000))} s.`;
  if (limit === 'budget' && tokens !== null && budgeted > 0) {
    const left = Math.max(0, (limits.monthlyTokens ?? 0) - monthUsed - (budgeted - tokens));
    return `The request needs ${tokens} tokens, and the budget of this key, ${limits.monthlyTokens} tokens a month, has ${left} left. It resets at the start of the next month.`;
  }
  if (limit === 'budget')
    return `The budget of this key, ${limits.monthlyTokens} tokens a month, is used up. It resets at the start of the next month.`;
  if (limit === 'tokens') return `Rate limit reached: ${limits.tokensPerMinute} tokens a minute. ${wait}`;
  return `Rate limit reached: ${limits.requestsPerMinute} requests a minute. ${wait}`;
}
