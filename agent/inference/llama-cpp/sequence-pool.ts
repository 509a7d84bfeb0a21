import type { Token } from 'node-llama-cpp';

import type { Sequence } from './sequence.ts';

/** A shorter common prefix is not worth evicting a cached prompt for, because nearly all prompts share their first few tokens. */
const MIN_PREFIX_TOKENS = 16;
/** Rereading this many tokens costs about as much as a few dozen steps lose when their rows are not computed together. */
const CHEAP_TOKENS = 128;
/** A prompt that repeats this share of the previous one continues its chat. */
const MIN_CONTINUED_SHARE = 7 / 8;

interface Slot {
  sequence: Sequence;
  /** A logical timestamp of the last use. */
  used: number;
}

/** An idle sequence that shares a prefix with a prompt. */
interface Match {
  readonly index: number;
  readonly continues: boolean;
}

/** A sequence that may already hold a prefix of the prompt. */
export interface Acquired {
  readonly sequence: Sequence;
  /** The number of cached prompt tokens. The last token is never among them, because its logits are needed. */
  readonly cached: number;
  /** The length of the common prefix. It exceeds `cached` if the sequence had to return to a checkpoint. */
  readonly shared: number;
}

/** The prompt that a sequence was last acquired for. */
interface LastPrompt {
  readonly tenant: string | undefined;
  readonly length: number;
  /** Where the reply to the user's latest message begins; Infinity if that is unknown. */
  readonly replyAt: number;
}

/**
 * The sequences of one context, as a prefix cache. A released sequence keeps its tokens, so a later prompt with the same prefix, such as
 * the next request of a chat, computes only the rest. A prompt takes the sequence that it continues, else an empty one, else the one with the
 * longest common prefix, else the least recently used. Cached tokens are never shared between tenants.
 *
 * llama.cpp computes the rows of streams together only if their sequence ids are consecutive, and each gap costs another pass through the
 * weights. A neighbour of a running sequence is therefore preferred to the least recently used one, if it holds few tokens.
 */
export class SequencePool {
  readonly #open: () => Sequence;
  readonly #idle: Slot[] = [];
  readonly #lastPrompts = new WeakMap<Sequence, LastPrompt>();
  /** The sequence ids, which the engine does not expose. It reuses freed ids in order, and otherwise counts up from 0. */
  readonly #ids = new Map<Sequence, number>();
  readonly #freedIds: number[] = [];
  /** Sequences whose completions have all their tokens, each with a promise that resolves when it is released or has failed. */
  readonly #finishing = new Map<Sequence, Promise<unknown>>();
  readonly #sequences: number;
  #clock = 0;

  constructor(open: () => Sequence, sequences: number) {
    this.#open = open;
    this.#sequences = sequences;
  }

  /**
   * @param fresh reuses no cached tokens, because their rounding depends on how they were batched
   * @param replyAt where the reply begins, if the prompt ends with a message of the user
   */
  async acquire(prompt: readonly Token[], tenant: string | undefined, fresh: boolean, replyAt?: number): Promise<Acquired> {
    // The next request of a chat may arrive before the sequence that it continues is released.
    for (const [sequence, released] of fresh ? [] : this.#finishing)
      if (this.#lastPrompts.get(sequence)?.tenant === tenant && this.#continues(sequence, commonLength(sequence.tokens, prompt)))
        await released;
    const { sequence } = this.#choose(fresh ? undefined : this.#bestMatch(prompt, tenant));
    const lastPrompt = this.#lastPrompts.get(sequence);
    const shared = fresh || lastPrompt?.tenant !== tenant ? 0 : Math.min(commonLength(sequence.tokens, prompt), prompt.length - 1);
    const earlierReplyAt = lastPrompt !== undefined && lastPrompt.replyAt <= shared ? lastPrompt.replyAt : Infinity;
    this.#lastPrompts.set(sequence, { tenant, length: prompt.length, replyAt: replyAt ?? earlierReplyAt });
    try {
      await sequence.truncateTo(shared);
    } catch (error) {
      await this.discard(sequence);
      throw error;
    }
    return { sequence, cached: sequence.length, shared };
  }

  /** Returns a sequence to the pool with its cached tokens. */
  release(sequence: Sequence): void {
    this.#idle.push({ sequence, used: ++this.#clock });
  }

  /** Releases a sequence when its last work has succeeded. A prompt that continues it waits for that. */
  async releaseAfter<T>(sequence: Sequence, work: Promise<T>): Promise<T> {
    const released = work.then(() => this.release(sequence));
    this.#finishing.set(sequence, Promise.allSettled([released]));
    await released.finally(() => this.#finishing.delete(sequence));
    return work;
  }

  /** Disposes of a sequence after a failure, because its cache may be corrupt. */
  async discard(sequence: Sequence): Promise<void> {
    await sequence.dispose();
    this.#freedIds.push(this.#ids.get(sequence) ?? 0);
    this.#ids.delete(sequence);
  }

  #choose(best: Match | undefined): Slot {
    // A prompt that shares only a prefix with another chat, such as the system message, takes an empty sequence and keeps that chat cached.
    if ((best === undefined || !best.continues) && this.#ids.size < this.#sequences) {
      const sequence = this.#open();
      this.#ids.set(sequence, this.#freedIds.shift() ?? this.#ids.size);
      return { sequence, used: 0 };
    }
    const [slot] = this.#idle.splice(best?.index ?? this.#indexToEvict(), 1);
    if (slot === undefined) throw new Error('no sequence is free');
    return slot;
  }

  /** The idle sequence with the longest common prefix. Among about equal ones, it is the least recently used. */
  #bestMatch(prompt: readonly Token[], tenant: string | undefined): Match | undefined {
    let best: { index: number; steps: number; used: number; continues: boolean } | undefined;
    for (const [index, { sequence, used }] of this.#idle.entries()) {
      if (this.#lastPrompts.get(sequence)?.tenant !== tenant) continue;
      const common = commonLength(sequence.tokens, prompt);
      const steps = Math.floor(common / MIN_PREFIX_TOKENS);
      if (steps === 0) continue;
      const better = best === undefined || steps > best.steps || (steps === best.steps && used < best.used);
      if (better) best = { index, steps, used, continues: this.#continues(sequence, common) };
    }
    return best;
  }

  /**
   * Whether a prompt with this many tokens in common belongs to the sequence's chat: it contains nearly all of the last prompt, or the
   * user's latest message. Replies do not count, because clients regenerate them and templates drop their reasoning.
   */
  #continues(sequence: Sequence, common: number): boolean {
    const { length = 0, replyAt = Infinity } = this.#lastPrompts.get(sequence) ?? {};
    return common >= Math.min(length, sequence.length) * MIN_CONTINUED_SHARE || common >= Math.max(replyAt, MIN_PREFIX_TOKENS);
  }

  /** The index of the idle sequence to evict. `#idle` is ordered from least to most recently used. */
  #indexToEvict(): number {
    const idle = new Set(this.#idle.map(({ sequence }) => sequence));
    const running = new Set([...this.#ids].flatMap(([sequence, id]) => (idle.has(sequence) ? [] : [id])));
    const neighbour = this.#idle.findIndex(({ sequence }) => {
      const id = this.#ids.get(sequence) ?? 0;
      return sequence.length <= CHEAP_TOKENS && (running.has(id - 1) || running.has(id + 1));
    });
    return Math.max(0, neighbour);
  }
}

export function commonLength(a: readonly number[], b: readonly number[]): number {
  const max = Math.min(a.length, b.length);
  for (let i = 0; i < max; i++) if (a[i] !== b[i]) return i;
  return max;
}
