import type { PromptChain } from '#actors/generation/prompt-chain.ts';

/** The length of the common prefix of two prompts, in blocks of 128 characters. */
export function sharedBlocks(a: PromptChain, b: PromptChain): number {
  const most = Math.min(a.length, b.length);
  for (let i = 0; i < most; i++) if (a[i] !== b[i]) return i;
  return most;
}

/** The sequence that a prompt would use, and how much of its cache the prompt would reuse. */
interface SequenceMatch {
  readonly index: number;
  readonly shared: number;
  /** The cached blocks that would be evicted. */
  readonly lost: number;
}

/**
 * Estimates a replica's prompt cache from the last prompt of each sequence. It mirrors the replica's own sequence pool: a prompt uses the
 * sequence that it continues, else an empty one, else the one with the longest common prefix, and among equals the oldest.
 */
export class WarmPrompts {
  readonly #capacity: number;
  /** Least recently used first. */
  #prompts: PromptChain[] = [];

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** The cost of this prompt here, in blocks: those to compute, plus those that it would evict. */
  cost(chain: PromptChain): number {
    const { shared, lost } = this.#match(chain);
    return chain.length - shared + lost;
  }

  /** The blocks to compute. */
  uncached(chain: PromptChain): number {
    return chain.length - this.#match(chain).shared;
  }

  /** The number of empty sequences. */
  get cold(): number {
    return Math.max(0, this.#capacity - this.#prompts.length);
  }

  used(chain: PromptChain): void {
    const { index } = this.#match(chain);
    if (index >= 0) this.#prompts.splice(index, 1);
    this.#prompts.push(chain);
  }

  forget(): void {
    this.#prompts = [];
  }

  #match(chain: PromptChain): SequenceMatch {
    let best: SequenceMatch = { index: -1, shared: 0, lost: 0 };
    for (const [index, warm] of this.#prompts.entries()) {
      const shared = sharedBlocks(warm, chain);
      if (best.index < 0 || shared > best.shared) best = { index, shared, lost: warm.length - shared };
    }
    // A prompt that drops at most an eighth of the cached one still continues it: the last message may have been edited.
    const continues = best.shared > 0 && best.lost * 7 <= best.shared;
    return continues || this.cold === 0 ? best : { index: -1, shared: 0, lost: 0 };
  }
}
