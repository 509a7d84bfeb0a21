import { commonLength } from '#agent/inference/llama-cpp/sequence-pool.ts';

interface Slot {
  readonly id: number;
  /** The prompt that it has read last, and whose that was. Null: none, or nobody knows. */
  held: { readonly tenant: string | undefined; readonly prompt: readonly number[] } | null;
}

/** A slot for one answer. */
export interface TakenSlot {
  readonly id: number;
  /** What it holds is the same tenant's, and may be used again. */
  readonly isOwn: boolean;
  /** The server has read the prompt. Until then the slot may still hold the one before: a request that is refused or cancelled leaves it there. */
  read(): void;
  release(): void;
}

/**
 * The slots of one llama-server. By itself it would give a prompt the slot that holds most of it, whichever tenant left it there. Here a prompt
 * goes on in the slot of its tenant that it shares most with, if that is half of what the slot holds; else it takes the one that was used longest ago.
 */
export class ServerSlots {
  /** The one used last at the end. */
  readonly #idle: Slot[];
  readonly #waiting: ((slot: Slot) => void)[] = [];

  constructor(count: number) {
    this.#idle = Array.from({ length: count }, (_, id) => ({ id, held: null }));
  }

  /** Waits while all are taken. */
  async take(prompt: readonly number[], tenant: string | undefined): Promise<TakenSlot> {
    const [idle] = this.#idle.splice(this.#best(prompt, tenant), 1);
    const slot = idle ?? (await new Promise<Slot>((resolve) => this.#waiting.push(resolve)));
    const isOwn = slot.held !== null && slot.held.tenant === tenant;
    if (!isOwn) slot.held = null;
    return { id: slot.id, isOwn, read: () => void (slot.held = { tenant, prompt }), release: () => this.#release(slot) };
  }

  #release(slot: Slot): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#idle.push(slot);
    else next(slot);
  }

  #best(prompt: readonly number[], tenant: string | undefined): number {
    let best = { index: 0, common: 0 };
    for (const [index, { held }] of this.#idle.entries()) {
      if (held === null || held.tenant !== tenant) continue;
      const common = commonLength(held.prompt, prompt);
      if (common > best.common && common * 2 >= held.prompt.length) best = { index, common };
    }
    return best.index;
  }
}
