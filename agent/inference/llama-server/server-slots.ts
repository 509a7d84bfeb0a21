import { commonLength } from '#agent/inference/llama-cpp/sequence.ts';

interface Slot {
  readonly id: number;
  /** The last prompt that the slot has read, and its tenant. Null if there is none or it is unknown. */
  cached: { readonly tenant: string | undefined; readonly prompt: readonly number[] } | null;
}

/** A slot that is reserved for one completion. */
export interface TakenSlot {
  readonly id: number;
  /** The slot's cache belongs to the same tenant, and may be reused. */
  readonly isOwn: boolean;
  /** Call this when the server has read the prompt. A request that is refused or cancelled before then leaves the old prompt cached. */
  read(): void;
  release(): void;
}

/**
 * Assigns the slots of one llama-server, which would otherwise reuse cached prompts across tenants. A prompt gets its tenant's slot with
 * the longest common prefix, if that is at least half of the slot's prompt. Otherwise it gets the least recently used slot.
 */
export class ServerSlots {
  /** Ordered from least to most recently used. */
  readonly #idle: Slot[];
  readonly #waiting: ((slot: Slot) => void)[] = [];

  constructor(count: number) {
    this.#idle = Array.from({ length: count }, (_, id) => ({ id, cached: null }));
  }

  /** Reserves a slot, and waits if all are taken. */
  async take(prompt: readonly number[], tenant: string | undefined): Promise<TakenSlot> {
    const [idle] = this.#idle.splice(this.#best(prompt, tenant), 1);
    const slot = idle ?? (await new Promise<Slot>((resolve) => this.#waiting.push(resolve)));
    const isOwn = slot.cached !== null && slot.cached.tenant === tenant;
    if (!isOwn) slot.cached = null;
    return { id: slot.id, isOwn, read: () => void (slot.cached = { tenant, prompt }), release: () => this.#release(slot) };
  }

  #release(slot: Slot): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#idle.push(slot);
    else next(slot);
  }

  #best(prompt: readonly number[], tenant: string | undefined): number {
    let best = { index: 0, common: 0 };
    for (const [index, { cached }] of this.#idle.entries()) {
      if (cached === null || cached.tenant !== tenant) continue;
      const common = commonLength(cached.prompt, prompt);
      if (common > best.common && common * 2 >= cached.prompt.length) best = { index, common };
    }
    return best.index;
  }
}
